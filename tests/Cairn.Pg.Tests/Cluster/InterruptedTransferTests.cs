using System.Text;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>
/// When an interrupted write has reached only one OSD, the other copies are the only ones of the acknowledged version.
/// They must survive if that OSD fails while it transfers the object.
/// </summary>
public sealed class InterruptedTransferTests
{
    private const string Text = "The quick brown fox jumps over the lazy dog";

    /// <summary>With these options, <see cref="Text"/> is transferred in several chunks.</summary>
    private static readonly PgOptions SmallChunks = new() { RecoveryChunkBytes = 16 };

    /// <summary>
    /// The arguments of <see cref="InterruptTransfer"/>. Without snapshots the entire object is sent. One snapshot
    /// would make the transfer a delta of two chunks, and with four the clones would be pushed ahead of the head.
    /// </summary>
    public static MatrixTheoryData<int, int, bool> Transfers => new([0, 1, 4], [1, 2], [false, true]);

    [Theory]
    [MemberData(nameof(Transfers))]
    public void The_acknowledged_version_survives_the_loss_of_the_source(int snapshots, int minSize, bool isPull)
    {
        TestCluster cluster = InterruptTransfer(snapshots, minSize, isPull);

        cluster.Down(0, 1, 2);
        cluster.MessageFilter = static (_, _, _) => true;
        Revert(cluster);

        Assert.Equal(Text, cluster.Read("a"));
        AssertNoTempCopies(cluster);
    }

    [Theory]
    [MemberData(nameof(Transfers))]
    public void A_repeated_transfer_replaces_the_object_and_its_clones(int snapshots, int minSize, bool isPull)
    {
        TestCluster cluster = InterruptTransfer(snapshots, minSize, isPull);

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(60_000);

        Assert.NotEqual(Text, cluster.Read("a"));
        Assert.Equal(cluster.GetContent(0), cluster.GetContent(1));
        Assert.Equal(ListVersions(cluster, osd: 0), ListVersions(cluster, osd: 1));
        AssertNoTempCopies(cluster);
    }

    [Fact]
    public void A_temporary_copy_is_discarded_after_a_crash()
    {
        TestCluster cluster = InterruptTransfer(snapshots: 1, minSize: 1, isPull: false);
        Assert.Contains(cluster.Osds[1].Store.Content[cluster.Pg].Objects.Keys, static id => id.IsTemp);

        cluster.Down(1, 0);
        cluster.Down(0);
        cluster.Up(1, 1);
        cluster.RunFor(3000);

        AssertNoTempCopies(cluster);
    }

    /// <summary>Sending the entire object would make recovery much slower in pools of two replicas.</summary>
    [Fact]
    public void A_write_that_was_meant_for_one_OSD_is_recovered_as_a_delta()
    {
        TestCluster cluster = new(2, 1, SmallChunks, [0, 1]);
        SetSizeToTwo(cluster);
        cluster.Write("a", Text);
        cluster.Down(1, 0);
        cluster.CreateSnapshot();
        cluster.Execute("a", new WriteOp(0, "t"u8.ToArray()));
        List<Push> pushes = RecordPushes(cluster, isDelivered: static _ => true);

        cluster.Up(1, 0, 1);
        cluster.RunFor(30_000);

        Assert.Equal(1, pushes.Sum(static push => push.DataBytes));
        Assert.Equal(cluster.GetContent(0), cluster.GetContent(1));
    }

    /// <summary>OSD 1 has all acknowledged writes, although it has not committed the newest one.</summary>
    [Fact]
    public void A_write_in_flight_does_not_prevent_a_delta()
    {
        TestCluster cluster = new(3, 2, SmallChunks, [0, 1, 2]);
        cluster.Run();
        cluster.Write("a", Text);
        cluster.Down(2, 0, 1);
        cluster.CreateSnapshot();
        cluster.Execute("a", new WriteOp(0, "t"u8.ToArray()));
        cluster.MessageFilter = static (_, _, message) => message is not ReserveGrant;
        cluster.Up(2, 0, 1, 2);
        cluster.RunFor(1000);
        List<Push> pushes = RecordPushes(cluster, isDelivered: static message => message is not RepOpReply);

        cluster.Submit("a", new WriteOp(1, "H"u8.ToArray()));
        cluster.RunFor(10_000);
        List<Push> laterPushes = RecordPushes(cluster, isDelivered: static _ => true);
        cluster.RunFor(30_000);

        Assert.NotEmpty(laterPushes);
        Assert.All(pushes.Concat(laterPushes), static push => Assert.NotEqual(Eversion.Zero, push.Since));
    }

    /// <summary>The primary no longer knows that the replicas have the version that it has reverted to.</summary>
    [Fact]
    public void A_reverted_object_survives_the_loss_of_the_primary_while_it_is_pushed()
    {
        TestCluster cluster = new(4, 2, SmallChunks, [0, 1, 2]);
        cluster.Run();
        for (int i = 0; i < 4; i++)
        {
            cluster.Write("a", $"version {i}");
            cluster.CreateSnapshot();
        }

        cluster.Write("a", Text);
        cluster.MessageFilter = static (_, _, message) => message is not RepOp;
        cluster.Submit("a", new AppendOp("."u8.ToArray()));
        cluster.Run();
        cluster.MessageFilter = static (_, _, message) => message is not Push;
        cluster.AdvanceMap([0, 2, 1]);
        cluster.RunFor(2000);
        cluster.Down(0, 1, 2);
        RecordPushes(cluster, isDelivered: static message => message is not Push push || IsFirstChunk(push));
        Revert(cluster);

        cluster.Down(1, 2, 3);
        cluster.MessageFilter = static (_, _, _) => true;
        Revert(cluster);

        Assert.Equal(Text, cluster.Read("a"));
    }

    /// <summary>Losing a stray does not end the interval.</summary>
    [Fact]
    public void The_temporary_copy_of_an_abandoned_pull_is_discarded_when_the_PG_is_clean()
    {
        TestCluster cluster = InterruptTransfer(snapshots: 0, minSize: 2, isPull: true);
        cluster.AdvanceMap([1, 2, 3]);
        cluster.RunFor(2000);
        cluster.Down(0, 1, 2, 3);
        Assert.Contains(cluster.Osds[1].Store.Content[cluster.Pg].Objects.Keys, static id => id.IsTemp);

        cluster.MessageFilter = static (_, _, _) => true;
        Revert(cluster);

        Assert.Contains("active+clean", cluster.Primary.LastStats!.State);
        AssertNoTempCopies(cluster);
    }

    /// <summary>An update with a newer clean epoch is possible if the replica has missed the earlier ones.</summary>
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void A_history_update_before_the_last_chunk_does_not_leave_a_repair_incomplete(uint missedCleanEpochs)
    {
        TestCluster cluster = new(2, 1, SmallChunks, [0, 1]);
        SetSizeToTwo(cluster);
        cluster.Write("a", Text);
        Assert.True(cluster.Osds[1].Store.Corrupt(cluster.Pg, cluster.GetObjectId("a")));
        PgHistoryUpdate? update = null;
        cluster.MessageFilter = (_, _, message) =>
        {
            update = message as PgHistoryUpdate ?? update;
            return message is not Push { Next: null };
        };
        cluster.Primary.Handle(cluster.Pg, new ScrubCommand(Deep: true, Repair: false));
        cluster.RunFor(2000);
        cluster.Primary.Handle(cluster.Pg, new ScrubCommand(Deep: true, Repair: true));
        cluster.RunFor(1000);
        Assert.Contains(cluster.Osds[1].Store.Content[cluster.Pg].Objects.Keys, static id => id.IsTemp);

        var lastClean = new Epoch(update!.History.LastEpochClean.Value + missedCleanEpochs);
        PgHistoryUpdate late = update with { History = update.History with { LastEpochClean = lastClean } };
        cluster.Osds[1].Receive(cluster.Primary.Id, late);
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(30_000);

        Assert.False(cluster.Osds[1].Store.Content[cluster.Pg].Objects[cluster.GetObjectId("a")].Corrupt);
    }

    /// <summary>Each byte of these names takes three characters in a key.</summary>
    [Fact]
    public void The_metadata_keys_of_the_longest_names_fit_in_the_store()
    {
        const int StoreKeyLimit = 5440;
        string stem = new('#', ObjectLimits.MaxNameBytes - 1);
        string nspace = new('#', ObjectLimits.MaxNamespaceBytes);
        ObjectId[] ids = [new(1, nspace, stem + "a"), new(1, nspace, stem + "b")];

        string[] keys = [.. ids.Select(MetaKeys.GetMissingKey), .. ids.Select(MetaKeys.GetTempKey)];

        Assert.Distinct(keys);
        Assert.All(keys, static key => Assert.InRange(key.Length, 1, StoreKeyLimit));
    }

    private static void SetSizeToTwo(TestCluster cluster)
    {
        cluster.AdvanceMap(change: static map =>
            map with
            {
                Pools = map.Pools.SetItem(1, map.Pools[1] with { Size = 2 }),
            }
        );
        cluster.Run();
    }

    private static bool IsFirstChunk(Push push) => push.From == TransferCursor.Start;

    /// <summary>Replaces the message filter, and returns a list that collects the pushes from now on.</summary>
    private static List<Push> RecordPushes(TestCluster cluster, Func<PgMessage, bool> isDelivered)
    {
        List<Push> pushes = [];
        cluster.MessageFilter = (_, _, message) =>
        {
            if (message is Push push)
            {
                pushes.Add(push);
            }

            return isDelivered(message);
        };
        return pushes;
    }

    private static void Revert(TestCluster cluster)
    {
        cluster.RunFor(30_000);
        cluster.Primary.Handle(cluster.Pg, new MarkUnfoundLost(Delete: false));
        cluster.RunFor(30_000);
    }

    /// <summary>
    /// Creates a PG of size 3 with two acting OSDs. OSD 1 has the acknowledged version, and has received only the first
    /// chunk of the newer version on OSD 0.
    /// </summary>
    /// <param name="snapshots">How many snapshots precede the unacknowledged writes, one for each write.</param>
    /// <param name="minSize">The min_size of the pool.</param>
    /// <param name="isPull">Whether OSD 1 is the primary.</param>
    private static TestCluster InterruptTransfer(int snapshots, int minSize, bool isPull)
    {
        TestCluster cluster = new(4, minSize, SmallChunks, [0, 1]);
        cluster.Run();
        cluster.Write("a", Text);

        cluster.MessageFilter = static (_, _, message) => message is not RepOp;
        if (snapshots == 0)
        {
            cluster.Submit("a", new WriteFullOp(Encoding.UTF8.GetBytes(Text.ToUpperInvariant())));
            cluster.Run();
        }

        for (int i = 0; i < snapshots; i++)
        {
            cluster.CreateSnapshot();
            cluster.Submit("a", new WriteOp((ulong)i, "#"u8.ToArray()));
            cluster.Run();
        }

        List<Push> pushes = RecordPushes(cluster, static message => message is not Push push || IsFirstChunk(push));

        // The new interval makes the OSDs compare their logs.
        cluster.AdvanceMap([1, 0]);
        if (!isPull)
        {
            cluster.AdvanceMap([0, 1]);
        }

        cluster.RunFor(2000);
        Assert.NotEmpty(pushes);
        return cluster;
    }

    private static (ObjectId, Eversion)[] ListVersions(TestCluster cluster, int osd) =>
        [.. cluster.Osds[osd].Store.Content[cluster.Pg].Objects.Select(static o => (o.Key, o.Value.Version))];

    private static void AssertNoTempCopies(TestCluster cluster)
    {
        foreach (TestOsd osd in cluster.Osds)
        {
            var collections = osd.Store.Content.Values;
            Assert.DoesNotContain(collections.SelectMany(static c => c.Objects.Keys), static id => id.IsTemp);
            Assert.Empty(osd.Store.ListMeta(cluster.Pg, "temp.", "temp/"));
        }
    }
}
