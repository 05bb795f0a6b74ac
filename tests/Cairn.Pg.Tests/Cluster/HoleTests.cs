using System.Text;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>
/// Holes take no space, and snapshot diffs are derived from what is allocated, so all replicas must have the same
/// holes.
/// </summary>
public sealed class HoleTests
{
    private readonly TestCluster _cluster = new(4, 0, 1, 2);

    public HoleTests()
    {
        _cluster.Run();
        _cluster.Execute("a", new WriteFullOp(Encoding.ASCII.GetBytes(new string('.', 1000))));
    }

    [Theory]
    [InlineData(2)]
    [InlineData(0)]
    public void A_recovered_replica_has_the_same_holes_as_the_others(int downOsd)
    {
        _cluster.Down(downOsd, [.. new[] { 0, 1, 2 }.Where(osd => osd != downOsd)]);
        ModifyObject();
        _cluster.Up(downOsd, 0, 1, 2);
        _cluster.RunFor(10 * _cluster.Options.ResendMs);
        AssertSameData(downOsd);
    }

    [Fact]
    public void A_new_replica_has_the_same_holes_as_the_others()
    {
        ModifyObject();
        _cluster.AdvanceMap([0, 1, 3]);
        _cluster.RunFor(10 * _cluster.Options.ResendMs);
        AssertSameData(3);
    }

    [Fact]
    public void An_object_that_is_written_during_recovery_ends_up_with_the_same_holes()
    {
        _cluster.Down(2, 0, 1);
        ModifyObject();
        _cluster.Osds[0].ReadLatencyMs = 400;
        _cluster.Up(2, 0, 1, 2);
        _cluster.Run();
        Assert.Equal(OpStatus.Ok, _cluster.Execute("a", new ZeroOp(610, 10), new WriteOp(210, "x"u8.ToArray())).Status);
        _cluster.RunFor(10 * _cluster.Options.ResendMs);
        Assert.Equal(ListData(0), ListData(2));
        Assert.Equal(_cluster.GetContent(0), _cluster.GetContent(2));
    }

    /// <summary>A store accepts only so many writes in one transaction, and frees only entire blocks.</summary>
    [Fact]
    public void Holes_smaller_than_a_block_are_reported_only_if_there_are_few()
    {
        _cluster.Down(2, 0, 1);
        _cluster.Execute("a", new TruncateOp(0), new TruncateOp(20_000));
        for (ulong at = 0; at < 9000; at += 3)
        {
            _cluster.Submit("a", new WriteOp(at, "x"u8.ToArray()));
        }

        int most = 0;
        _cluster.MessageFilter = (_, _, message) =>
        {
            most = Math.Max(most, message is Push push ? push.Extents.Count : 0);
            return true;
        };
        _cluster.Up(2, 0, 1, 2);
        _cluster.RunFor(10 * _cluster.Options.ResendMs);
        Assert.Equal(1, most);
        Assert.Equal([new StoredRange(0, 8998)], ListData(2));
        Assert.Equal(_cluster.GetContent(0), _cluster.GetContent(2));
    }

    private void ModifyObject()
    {
        _cluster.Execute("a", new ZeroOp(100, 800));
        _cluster.Execute("a", new WriteOp(200, "one"u8.ToArray()));
        _cluster.Execute("a", new WriteOp(600, new byte[50])); // Explicit zeroes, written to reserve space.
    }

    private void AssertSameData(int osd)
    {
        Assert.Equal([new StoredRange(0, 100), new(200, 3), new(600, 50), new(900, 100)], ListData(0));
        Assert.Equal(ListData(1), ListData(osd));
        Assert.Equal(ListData(0), ListData(osd));
        Assert.Equal(_cluster.GetContent(1), _cluster.GetContent(osd));
    }

    private IReadOnlyList<StoredRange> ListData(int osd) =>
        _cluster.Osds[osd].Store.ListAllocatedRanges(_cluster.Pg, _cluster.GetObjectId("a"), 0, ulong.MaxValue);
}
