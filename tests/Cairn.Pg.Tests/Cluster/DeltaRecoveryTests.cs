using System.Buffers;
using System.Text;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>A replica that was down is sent only what changed in the meantime, without blocking writes.</summary>
public sealed class DeltaRecoveryTests
{
    private const int Size = 1000;
    private const int OmapKeys = 3000;

    [Theory]
    [InlineData(2)]
    [InlineData(0)]
    public void A_replica_that_was_down_receives_only_the_changes(int downOsd)
    {
        TestCluster cluster = CreateClusterWithOsdDown(downOsd);
        cluster.Execute("a", new WriteOp(10, "one"u8.ToArray()));
        cluster.Execute("a", new WriteOp(700, "two"u8.ToArray()), new SetXattrOp("x", "y"u8.ToArray()));
        cluster.Execute("a", new WriteOp(11, "n"u8.ToArray()));
        long copied = RestartAndRecover(cluster, downOsd);
        Assert.Equal(6, copied);
        AssertEqualCopies(cluster);
        Assert.Equal("y"u8.ToArray(), cluster.Osds[downOsd].Store.GetXattr(cluster.Pg, cluster.GetObjectId("a"), "x"));
    }

    [Fact]
    public void Truncation_extension_and_zeroing_are_recovered_to_a_replica_that_was_down()
    {
        TestCluster cluster = CreateClusterWithOsdDown(2);
        cluster.Execute("a", new TruncateOp(500));
        cluster.Execute("a", new WriteOp(800, "end"u8.ToArray()));
        cluster.Execute("a", new ZeroOp(100, 50));
        cluster.Execute("a", new OmapSetOp([new("k", "v"u8.ToArray())]));
        Assert.Equal(353, RestartAndRecover(cluster, 2));
        AssertEqualCopies(cluster);
        Assert.Equal("v"u8.ToArray(), cluster.Osds[2].Store.GetOmap(cluster.Pg, cluster.GetObjectId("a"), "k"));
    }

    /// <summary>The source is restarted first, so the keys come from its stored log.</summary>
    [Theory]
    [InlineData(2, 1)]
    [InlineData(0, 1)]
    [InlineData(2, 600)]
    [InlineData(0, 600)]
    public void A_replica_that_was_down_receives_only_the_changed_omap_keys(int downOsd, int writes)
    {
        TestCluster cluster = CreateClusterWithOmapChanges(downOsd, writes);
        int source = downOsd == 0 ? 1 : 0;
        cluster.Down(source, 3 - source - downOsd);
        cluster.Up(source, [.. Enumerable.Range(0, 3).Where(o => o != downOsd)]);
        cluster.Run();

        Assert.Equal(
            2 * writes,
            RestartAndRecover(cluster, downOsd, static p => (p.Omap?.Count + p.RemovedOmapKeys?.Count) ?? OmapKeys)
        );
        AssertEqualCopies(cluster);
    }

    /// <summary>Otherwise each clone would take as much space on the receiver as the whole omap.</summary>
    [Theory]
    [InlineData(2)]
    [InlineData(0)]
    public void A_clone_is_sent_as_the_difference_to_the_previous_one_if_the_log_lacks_the_omap_keys(int downOsd)
    {
        const int Clones = 5,
            Changed = 100;
        TestCluster cluster = CreateClusterWithOmapChanges(downOsd, writes: 0);
        List<ulong> states = [ObjectId.Head];
        for (int i = 0; i < Clones; i++)
        {
            states.Add(cluster.CreateSnapshot());
            byte[] value = [(byte)(i + 1)];
            OmapSetOp added = new([
                .. Enumerable
                    .Range(0, Changed)
                    .Select(k =>
                        KeyValuePair.Create($"k{(Changed * i) + k}{new string('x', 100)}", (ReadOnlyMemory<byte>)value)
                    ),
            ]);
            OmapRemoveKeysOp removed = new([
                .. Enumerable.Range(0, Changed).Select(k => $"k{999 - (Changed * i) - k}"),
            ]);
            Assert.Equal(OpStatus.Ok, cluster.Execute("a", added, removed, new OmapSetOp([new("k7", value)])).Status);
        }

        long sent = RestartAndRecover(cluster, downOsd, static p =>
            (p.Omap?.Count ?? 0) + (p.RemovedOmapKeys?.Count ?? 0)
        );
        Assert.Equal(Clones * ((2 * Changed) + 1), sent);
        Assert.All(states, state =>
            Assert.Single(
                cluster
                    .Osds.Select(o =>
                        string.Join(
                            ' ',
                            o.Store.GetOmapRange(
                                    cluster.Pg,
                                    cluster.GetObjectId("a").AtSnapshot(state),
                                    null,
                                    int.MaxValue
                                )
                                .Select(static e => $"{e.Key}={e.Value[0]}")
                        )
                    )
                    .Distinct()
            )
        );
    }

    [Fact]
    public void An_omap_that_was_cleared_is_pushed_in_full()
    {
        TestCluster cluster = CreateClusterWithOmapChanges(2, writes: 1);
        cluster.Execute("a", new OmapClearOp(), CreateOmapSet(0, 600));
        Assert.Equal(600, RestartAndRecover(cluster, 2, static p => p.Omap!.Count));
        AssertEqualCopies(cluster);
    }

    [Fact]
    public void A_removed_and_recreated_object_is_pushed_in_full()
    {
        TestCluster cluster = CreateClusterWithOsdDown(2);
        cluster.Execute("a", new RemoveOp());
        cluster.Execute("a", new WriteOp(5, "new"u8.ToArray()));
        cluster.Execute("a", new WriteOp(5, "N"u8.ToArray()));
        Assert.Equal(8, RestartAndRecover(cluster, 2));
        AssertEqualCopies(cluster);
    }

    /// <summary>Its content does not match any version, so applying a delta would not repair it.</summary>
    [Fact]
    public void A_replica_with_an_unexpected_version_eventually_receives_the_entire_object()
    {
        TestCluster cluster = CreateClusterWithOsdDown(2);
        cluster.Execute("a", new WriteOp(10, "one"u8.ToArray()));
        var other = new Objects.Transactions.StoreTransaction();
        other.Add(new Objects.Transactions.WriteData(cluster.GetObjectId("a"), 0, "bad"u8.ToArray()));
        other.Add(new Objects.Transactions.SetVersion(cluster.GetObjectId("a"), new Eversion(new Epoch(1), 77), 0));
        cluster.Osds[2].Store.Flush(cluster.Osds[2].Store.Submit(cluster.Pg, other));
        RestartAndRecover(cluster, 2);
        AssertEqualCopies(cluster);
    }

    [Fact]
    public void A_write_does_not_wait_for_a_replica_that_is_missing_the_object()
    {
        TestCluster cluster = CreateClusterWithOsdDown(2);
        cluster.Execute("a", new WriteOp(10, "one"u8.ToArray()));
        cluster.Write("new", "made meanwhile");
        cluster.MessageFilter = static (_, _, message) => message is not ReserveGrant;
        cluster.Up(2, 0, 1, 2);
        cluster.Run();
        Assert.Equal(OpStatus.Ok, cluster.Execute("a", new WriteOp(20, "two"u8.ToArray())).Status);
        Assert.Equal(OpStatus.Ok, cluster.Execute("new", new AppendOp("!"u8.ToArray())).Status);
        Assert.Equal(OpStatus.Ok, cluster.Execute("new", new RemoveOp()).Status);

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(10 * cluster.Options.ResendMs);
        AssertEqualCopies(cluster);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
    }

    /// <summary>
    /// The replica that is missing the object has logged the write. Those that have the object lost the write in a
    /// power failure. It was never acknowledged.
    /// </summary>
    [Fact]
    public void A_write_that_survives_only_in_the_log_of_a_replica_missing_the_object_is_rolled_back()
    {
        TestCluster cluster = CreateClusterWithOsdDown(2);
        cluster.Execute("a", new WriteOp(10, "one"u8.ToArray()));
        cluster.MessageFilter = static (_, _, message) => message is not ReserveGrant;
        cluster.Up(2, 0, 1, 2);
        cluster.Run();
        cluster.Osds[0].DiskStalled = cluster.Osds[1].DiskStalled = true;
        ulong write = cluster.Submit("a", new WriteOp(20, "two"u8.ToArray()));
        cluster.Run();
        Assert.Null(cluster.FindReply(write));
        cluster.Down([0, 1, 2], []);

        cluster.Osds[0].DiskStalled = cluster.Osds[1].DiskStalled = false;
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.AdvanceMap([0, 1, 2], static m =>
            m with
            {
                Osds = [.. m.Osds.Select(o => o! with { Up = true, UpFrom = m.Epoch })],
            }
        );
        foreach (TestOsd osd in cluster.Osds)
        {
            osd.Start();
        }

        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.StartsWith("..........one.......", cluster.Read("a"), StringComparison.Ordinal);
        AssertEqualCopies(cluster);
    }

    /// <summary>
    /// The only replica that is up is missing the object and has not received its removal. If it continued alone, the
    /// others would have to roll back the removal, but they no longer have the data.
    /// </summary>
    [Fact]
    public void A_replica_that_is_missing_an_object_does_not_go_active_without_the_replicas_that_had_it()
    {
        TestCluster cluster = CreateClusterWithOsdDown(2);
        cluster.Execute("a", new WriteOp(10, "one"u8.ToArray()));
        cluster.MessageFilter = static (_, _, message) => message is not ReserveGrant;
        cluster.Up(2, 0, 1, 2);
        cluster.Run();
        Assert.Equal(OpStatus.Ok, cluster.Execute("a", new WriteOp(20, "two"u8.ToArray())).Status);
        cluster.MessageFilter = static (_, to, message) =>
            message is not ReserveGrant && !(message is RepOp && to == new OsdId(2));
        cluster.Submit("a", new RemoveOp());
        cluster.Run();
        cluster.Down([0, 1], [2]);
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.Contains("down", cluster.Primary.LastStats!.State, StringComparison.Ordinal);

        cluster.Up(0, 0, 2);
        cluster.Up(1, 0, 1, 2);
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        AssertEqualCopies(cluster);
    }

    /// <summary>A peer that receives a longer message closes the connection, every time it is resent.</summary>
    [Fact]
    public void The_log_never_exceeds_one_message_regardless_of_the_memory_budget()
    {
        var cluster = new TestCluster(3, 1, new PgOptions { MaxLogBytes = long.MaxValue }, [0, 1, 2]);
        cluster.Run();
        cluster.Down(2, 0, 1);
        cluster.Run();
        string name = new('n', ObjectLimits.MaxNameBytes);
        for (int i = 0; i < (ObjectLimits.MaxMessageHeaderBytes / ObjectLimits.MaxNameBytes) + 200; i++)
        {
            cluster.Execute(name, new WriteOp(0, "x"u8.ToArray()));
        }

        int largest = 0;
        cluster.MessageFilter = (_, _, message) =>
        {
            var header = new ArrayBufferWriter<byte>();
            PgMessageCodec.Encode(message, header, []);
            largest = Math.Max(largest, header.WrittenCount);
            return true;
        };
        cluster.Up(2, 0, 1, 2);
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.InRange(largest, ObjectLimits.MaxMessageHeaderBytes / 4, ObjectLimits.MaxMessageHeaderBytes);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
    }

    /// <summary>
    /// The only other replica is down, so a write that the returning one merely logs would be on a single disk.
    /// </summary>
    [Fact]
    public void A_write_waits_for_recovery_if_too_few_replicas_have_the_object()
    {
        TestCluster cluster = CreateClusterWithOsdDown(2);
        cluster.Execute("a", new WriteOp(10, "one"u8.ToArray()));
        cluster.MessageFilter = static (_, _, message) => message is not Push;
        cluster.Down(1, 0);
        cluster.Up(2, 0, 2);
        cluster.Run();
        ulong write = cluster.Submit("a", new WriteOp(20, "two"u8.ToArray()));
        cluster.RunFor(2 * cluster.Options.ResendMs);
        Assert.Null(cluster.FindReply(write));

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.Equal(OpStatus.Ok, cluster.FindReply(write)?.Status);
        Assert.Equal(cluster.GetContent(0), cluster.GetContent(2));
    }

    /// <summary>
    /// The removal may still be rolled back, and then the stray would be the one that has the object.
    /// </summary>
    [Fact]
    public void A_stray_with_an_object_that_others_are_missing_is_kept_until_the_removal_is_committed()
    {
        var cluster = new TestCluster(4, 1, new PgOptions(), [0, 1, 2]);
        cluster.Run();
        cluster.Write("a", "text");
        bool isRemoveSent = false;
        cluster.MessageFilter = (_, _, message) =>
        {
            isRemoveSent |= message is PgRemove;
            return message is not (ReserveGrant or RepOp);
        };
        cluster.AdvanceMap([0, 1, 3]);
        cluster.Run();
        cluster.Submit("a", new RemoveOp());
        cluster.RunFor(2 * cluster.Options.ResendMs);
        Assert.False(isRemoveSent);

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(5 * cluster.Options.ResendMs);
        Assert.False(cluster.Osds[2].Pgs.ContainsKey(cluster.Pg));
    }

    /// <summary>There is always a write to it in flight.</summary>
    [Fact]
    public void A_continuously_written_object_is_recovered()
    {
        TestCluster cluster = CreateClusterWithOsdDown(2);
        cluster.Execute("a", new WriteOp(10, "one"u8.ToArray()));
        bool isCopied = false;
        int writes = 0;
        cluster.MessageFilter = (from, _, message) =>
        {
            isCopied |= message is Push;
            if (message is RepOpReply && from == new OsdId(1) && !isCopied && writes < 1000)
            {
                writes++;
                cluster.Defer(() => cluster.Submit("a", new WriteOp(20, "two"u8.ToArray())));
            }

            return true;
        };
        cluster.Up(2, 0, 1, 2);
        cluster.Submit("a", new WriteOp(20, "two"u8.ToArray()));
        cluster.Submit("a", new WriteOp(20, "two"u8.ToArray()));
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.InRange(writes, 1, 999);
        AssertEqualCopies(cluster);
    }

    /// <summary>Data that is written in the meantime is read again and sent with the rest.</summary>
    [Fact]
    public void Writes_continue_while_the_delta_for_a_replica_is_read()
    {
        TestCluster cluster = CreateClusterWithOsdDown(2);
        cluster.Execute("a", new WriteOp(10, "one"u8.ToArray()));
        cluster.Execute("a", new WriteOp(500, "two"u8.ToArray()));
        cluster.Osds[0].ReadLatencyMs = 400;
        cluster.Up(2, 0, 1, 2);
        cluster.Run();
        Assert.Equal(OpStatus.Ok, cluster.Execute("a", new WriteOp(11, "X"u8.ToArray())).Status);
        Assert.Equal(OpStatus.Ok, cluster.Execute("a", new TruncateOp(501)).Status);

        cluster.RunFor(10 * cluster.Options.ResendMs);
        AssertEqualCopies(cluster);
        Assert.StartsWith("a=..........oXe.", cluster.GetContent(2), StringComparison.Ordinal);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
    }

    /// <summary>
    /// The replica has stale data where nothing was written, because the object was truncated while it was down.
    /// </summary>
    [Fact]
    public void An_object_that_grows_while_its_delta_is_read_has_zeroes_in_the_unwritten_range()
    {
        TestCluster cluster = CreateClusterWithOsdDown(2);
        cluster.Execute("a", new WriteOp(10, "one"u8.ToArray()));
        cluster.Execute("a", new TruncateOp(500));
        cluster.Osds[0].ReadLatencyMs = 400;
        cluster.Up(2, 0, 1, 2);
        cluster.Run();
        Assert.Equal(OpStatus.Ok, cluster.Execute("a", new WriteOp(800, "end"u8.ToArray())).Status);

        cluster.RunFor(10 * cluster.Options.ResendMs);
        AssertEqualCopies(cluster);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
    }

    [Fact]
    public void An_OSD_that_is_far_behind_does_not_become_primary_until_it_has_recovered()
    {
        TestCluster cluster = CreateClusterWithOsdDown(0);
        for (int i = 0; i <= cluster.Options.MaxPrimaryBehind; i++)
        {
            cluster.Execute($"b{i}", new WriteFullOp("text"u8.ToArray()));
        }

        OsdId? firstPrimary = null;
        cluster.MessageFilter = (_, _, message) =>
        {
            firstPrimary ??= message is Push ? cluster.Primary.Id : null;
            return true;
        };
        cluster.Up(0, 0, 1, 2);
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.Equal(new OsdId(1), firstPrimary);
        Assert.Equal(new OsdId(0), cluster.Primary.Id);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        AssertEqualCopies(cluster);
    }

    private static TestCluster CreateClusterWithOsdDown(int osd)
    {
        var cluster = new TestCluster(3, 1, new PgOptions(), [0, 1, 2]);
        cluster.Run();
        cluster.Execute("a", new WriteFullOp(Encoding.ASCII.GetBytes(new string('.', Size))));
        cluster.Down(osd, [.. new[] { 0, 1, 2 }.Where(o => o != osd)]);
        cluster.Run();
        return cluster;
    }

    /// <summary>Each write adds one key and removes another.</summary>
    private static TestCluster CreateClusterWithOmapChanges(int downOsd, int writes)
    {
        var cluster = new TestCluster(3, 1, new PgOptions(), [0, 1, 2]);
        cluster.Run();
        for (int i = 0; i < OmapKeys / 500; i++)
        {
            cluster.Execute("a", CreateOmapSet(500 * i, 500));
        }

        cluster.Down(downOsd, [.. Enumerable.Range(0, 3).Where(o => o != downOsd)]);
        cluster.Run();
        for (int i = 0; i < writes; i++)
        {
            cluster.Execute("a", CreateOmapSet(OmapKeys + i, 1), new OmapRemoveKeysOp([$"k{3 * i}"]));
        }

        return cluster;
    }

    private static OmapSetOp CreateOmapSet(int first, int count) =>
        new([
            .. Enumerable
                .Range(first, count)
                .Select(static i => new KeyValuePair<string, ReadOnlyMemory<byte>>($"k{i}", new byte[1])),
        ]);

    /// <returns>The number of data bytes, or the total of another measure, pushed until the PG is clean.</returns>
    private static long RestartAndRecover(TestCluster cluster, int osd, Func<Push, long>? measure = null)
    {
        long copied = 0;
        cluster.MessageFilter = (_, _, message) =>
        {
            copied += message is Push push ? measure?.Invoke(push) ?? push.DataBytes : 0;
            return true;
        };
        cluster.Up(osd, 0, 1, 2);
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        return copied;
    }

    private static void AssertEqualCopies(TestCluster cluster)
    {
        Assert.Equal(cluster.GetContent(0), cluster.GetContent(1));
        Assert.Equal(cluster.GetContent(0), cluster.GetContent(2));
        Assert.Single(
            cluster
                .Osds.Select(o =>
                    string.Join(
                        ' ',
                        o.Store.GetOmapRange(cluster.Pg, cluster.GetObjectId("a"), null, int.MaxValue)
                            .Select(static e => e.Key)
                    )
                )
                .Distinct()
        );
    }
}
