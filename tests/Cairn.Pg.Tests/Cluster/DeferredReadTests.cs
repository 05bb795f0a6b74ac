using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Effects;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>
/// For a client on its host, an OSD leaves data in the page cache. A bad block then throws in the code that touches it.
/// </summary>
public sealed class DeferredReadTests
{
    private readonly TestCluster _cluster = new(3, 0, 1, 2);

    public DeferredReadTests()
    {
        _cluster.Run();
        _cluster.Write("a", "data");
        _cluster.Primary.DefersReads = true;
    }

    [Fact]
    public void A_checksum_of_a_bad_block_repairs_it()
    {
        ChecksumOp checksum = new(ChecksumKind.Crc32C, Offset: 0, Length: 0, ChunkBytes: 0, Seed: 0);
        byte[] expected = _cluster.Execute("a", checksum).Results[0].Data.ToArray();
        _cluster.Primary.BadOffset = 0;

        Assert.Equal(expected, _cluster.Execute("a", checksum).Results[0].Data.ToArray());
        Assert.Null(_cluster.Primary.BadOffset);
    }

    [Fact]
    public void A_comparison_with_a_bad_block_repairs_it()
    {
        _cluster.Primary.BadOffset = 0;

        Assert.Equal(
            OpStatus.Ok,
            _cluster.Execute("a", new StatOp(), new CompareExtentOp(0, "data"u8.ToArray())).Status
        );
        Assert.Null(_cluster.Primary.BadOffset);
    }

    [Fact]
    public void Data_that_is_only_returned_may_stay_in_the_page_cache()
    {
        _cluster.Execute("a", new StatOp(), new ReadOp(0, 0));

        Assert.Equal(ReadPurpose.ClientReply, _cluster.Primary.LastReadPurpose);
    }
}
