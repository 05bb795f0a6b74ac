using System.Text;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>
/// Operations on different ranges of an object do not wait for each other, unless one depends on more than its own
/// range.
/// </summary>
public sealed class RangeTests
{
    [Fact]
    public void A_read_waits_only_for_overlapping_writes()
    {
        TestCluster cluster = CreateClusterWithObject();
        cluster.MessageFilter = static (_, _, message) => message is not RepOp; // The write is not committed.
        ulong write = cluster.Submit("a", new WriteOp(10, "XY"u8.ToArray()));
        ulong before = cluster.Submit("a", new ReadOp(0, 10));
        ulong after = cluster.Submit("a", new ReadOp(12, 0));
        ulong part = cluster.Submit("a", new ReadOp(11, 3));
        ulong entire = cluster.Submit("a", new ReadOp(0, 0));
        ulong size = cluster.Submit("a", new StatOp());
        cluster.Run();
        Assert.Equal("0123456789", GetText(cluster, before));
        Assert.Equal("cdefghij", GetText(cluster, after));
        Assert.All([write, part, entire, size], op => Assert.Null(cluster.FindReply(op)));

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(2 * cluster.Options.ResendMs);
        Assert.Equal("Ycd", GetText(cluster, part));
        Assert.Equal("0123456789XYcdefghij", GetText(cluster, entire));
    }

    /// <summary>
    /// Once the write is committed, there are zeroes after the old end, so a read of the last bytes returns more data.
    /// </summary>
    [Fact]
    public void A_write_past_the_end_blocks_reads_that_cross_the_old_end()
    {
        TestCluster cluster = CreateClusterWithObject();
        cluster.MessageFilter = static (_, _, message) => message is not RepOp;
        cluster.Submit("a", new WriteOp(30, "end"u8.ToArray()));
        ulong inside = cluster.Submit("a", new ReadOp(15, 5));
        ulong across = cluster.Submit("a", new ReadOp(15, 10));
        cluster.Run();
        Assert.Equal("fghij", GetText(cluster, inside));
        Assert.Null(cluster.FindReply(across));
    }

    /// <summary>If the write were rolled back, its version would never have existed.</summary>
    [Fact]
    public void A_read_that_does_not_overlap_a_pending_write_returns_the_previous_version()
    {
        TestCluster cluster = CreateClusterWithObject();
        Eversion before = cluster.Execute("a", new StatOp()).Version;
        cluster.MessageFilter = static (_, _, message) => message is not RepOp;
        cluster.Submit("a", new WriteOp(10, "XY"u8.ToArray()));
        ulong read = cluster.Submit("a", new ReadOp(0, 5));
        cluster.Run();
        Assert.Equal(before, cluster.FindReply(read)?.Version);
    }

    [Fact]
    public void A_write_waits_for_overlapping_reads_and_is_not_overtaken_in_its_range()
    {
        TestCluster cluster = CreateClusterWithObject();
        cluster.Osds[0].ReadLatencyMs = 500;
        ulong slow = cluster.Submit("a", new ReadOp(0, 5));
        ulong write = cluster.Submit("a", new WriteOp(4, "X"u8.ToArray()));
        ulong late = cluster.Submit("a", new ReadOp(3, 3));
        ulong elsewhere = cluster.Submit("a", new WriteOp(10, "Y"u8.ToArray()));
        cluster.Run();
        Assert.Equal(OpStatus.Ok, cluster.FindReply(elsewhere)?.Status);
        Assert.All([slow, write, late], op => Assert.Null(cluster.FindReply(op)));

        cluster.RunFor(3000);
        Assert.Equal("01234", GetText(cluster, slow));
        Assert.Equal("3X5", GetText(cluster, late));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void An_operation_on_the_entire_object_keeps_its_order(bool isRemoval)
    {
        TestCluster cluster = CreateClusterWithObject();
        cluster.Osds[0].ReadLatencyMs = 500;
        cluster.Submit("a", new ReadOp(0, 5));
        ulong all = cluster.Submit("a", isRemoval ? new RemoveOp() : new TruncateOp(12));
        ulong last = cluster.Submit("a", new WriteOp(15, "Z"u8.ToArray()));
        cluster.Run();
        Assert.All([all, last], op => Assert.Null(cluster.FindReply(op)));

        cluster.RunFor(3000);
        cluster.Osds[0].ReadLatencyMs = 0;
        Assert.Equal(isRemoval ? new string('\0', 15) + "Z" : "0123456789ab\0\0\0Z", cluster.Read("a"));
    }

    /// <summary>
    /// No other replica is known to have a write that is in flight, but that does not make them unusable.
    /// </summary>
    [Fact]
    public void A_corrupt_copy_is_repaired_while_another_range_of_the_object_is_being_written()
    {
        TestCluster cluster = CreateClusterWithObject();
        cluster.MessageFilter = static (_, _, message) => message is not RepOp;
        ulong write = cluster.Submit("a", new WriteOp(10, "XY"u8.ToArray()));
        cluster.Run();
        Assert.True(cluster.Osds[0].Store.Corrupt(cluster.Pg, cluster.GetObjectId("a")));
        ulong read = cluster.Submit("a", new ReadOp(0, 5));
        cluster.Run();
        Assert.Null(cluster.FindReply(read));

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(3 * cluster.Options.ResendMs);
        Assert.Equal(OpStatus.Ok, cluster.FindReply(write)?.Status);
        Assert.Equal("01234", GetText(cluster, read));
        Assert.Equal("a=0123456789XYcdefghij", cluster.GetContent(0));
    }

    /// <summary>A clone is part of its object, and a write in flight may be creating it.</summary>
    [Fact]
    public void A_snapshot_read_waits_for_writes_to_its_object()
    {
        TestCluster cluster = CreateClusterWithObject();
        cluster.AdvanceMap(null, static m =>
            m with
            {
                Snapshots = m.Snapshots.Add(new NamespaceId(1, ""), SnapshotSet.Empty.With(new Snapshot(5, 0))),
                NewestSnapshot = 5,
            }
        );
        cluster.Run();
        cluster.MessageFilter = static (_, _, message) => message is not RepOp;
        cluster.Submit("a", new WriteOp(10, "XY"u8.ToArray()));
        var snapshot = new ObjectId(1, "", "a", snapshot: 5);
        var read = new OsdOp(new RequestId(9, 1), cluster.Pg, snapshot, cluster.Map.Epoch, [new ReadOp(0, 0)]);
        cluster.Primary.Handle(cluster.Pg, new ClientOp(read, 1000, cluster.Client));
        cluster.Run();
        Assert.Null(cluster.FindReply(1000));

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(2 * cluster.Options.ResendMs);
        Assert.Equal("0123456789abcdefghij"u8, cluster.FindReply(1000)!.Results[0].Data.Span);
    }

    private static TestCluster CreateClusterWithObject()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "0123456789abcdefghij");
        cluster.Read("a");
        return cluster;
    }

    private static string GetText(TestCluster cluster, ulong read) =>
        Encoding.UTF8.GetString(cluster.FindReply(read)!.Results[0].Data.Span);
}
