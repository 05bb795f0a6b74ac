using System.Text;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>Reverting an unfound object must keep its newest surviving version, whichever OSD has it.</summary>
public sealed class RevertUnfoundTests
{
    private const string Text = "The quick brown fox jumps over the lazy dog";

    /// <summary>With these options, <see cref="Text"/> is transferred in several chunks.</summary>
    private static readonly PgOptions SmallChunks = new() { RecoveryChunkBytes = 16 };

    /// <summary>
    /// Peering keeps the newest log, so the only copy of the newest version is the corrupt one on OSD 0. In the last
    /// case, the acknowledged version survives only on strays.
    /// </summary>
    [Theory]
    [InlineData(0, 1, 3)]
    [InlineData(1, 0, 2)]
    [InlineData(0, 3, 4)]
    public void An_interrupted_write_to_a_corrupt_copy_does_not_cost_the_acknowledged_version(
        int first,
        int second,
        int third
    )
    {
        int[] up = [first, second, third];
        TestCluster cluster = new(5, 2, SmallChunks, [0, 1, 2]);
        cluster.Run();
        cluster.Write("a", Text);
        AppendOnlyOnCorruptPrimary(cluster, ["a"]);
        cluster.AdvanceMap(up);

        Revert(cluster);

        Assert.Contains("active+clean", cluster.Primary.LastStats!.State);
        Assert.All(up, osd => Assert.Equal($"a={Text}", cluster.GetContent(osd)));
    }

    [Fact]
    public void The_snapshots_of_the_surviving_version_are_kept()
    {
        TestCluster cluster = new(4, 2, SmallChunks, [0, 1, 2]);
        cluster.Run();
        cluster.Write("a", "in the snapshot");
        ulong snapshot = cluster.CreateSnapshot();
        cluster.Write("a", Text);
        AppendOnlyOnCorruptPrimary(cluster, ["a"]);
        cluster.AdvanceMap([0, 1, 3]);

        Revert(cluster);

        Assert.Equal(Text, cluster.Read("a"));
        cluster.Snapshot = snapshot;
        Assert.Equal("in the snapshot", cluster.Read("a"));
    }

    [Fact]
    public void Only_a_few_objects_are_pulled_at_a_time()
    {
        string[] names = [.. Enumerable.Range(0, 10).Select(static i => $"o{i}")];
        TestCluster cluster = new(4, 0, 1, 2);
        cluster.Run();
        foreach (string name in names)
        {
            cluster.Write(name, Text);
        }

        AppendOnlyOnCorruptPrimary(cluster, names);
        cluster.AdvanceMap([0, 1, 3]);
        cluster.RunFor(30_000);
        HashSet<ObjectId> requested = [];
        cluster.MessageFilter = (_, _, message) =>
        {
            if (message is Pull pull)
            {
                requested.Add(pull.Object);
            }

            return message is not Pull;
        };

        Revert(cluster);
        Assert.Equal(cluster.Options.RecoveryMaxActive, requested.Count);

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(30_000);
        Assert.All(names, name => Assert.Equal(Text, cluster.Read(name)));
    }

    [Fact]
    public void A_newer_version_on_a_replica_is_preferred_to_that_of_the_primary()
    {
        TestCluster cluster = CreateClusterWithTwoOlderVersions();

        Revert(cluster);

        Assert.All([1, 2], osd => Assert.Equal("a=newer", cluster.GetContent(osd)));
    }

    [Fact]
    public void A_corrupt_version_on_a_replica_is_passed_over()
    {
        TestCluster cluster = CreateClusterWithTwoOlderVersions();
        Assert.True(cluster.Osds[2].Store.Corrupt(cluster.Pg, cluster.GetObjectId("a")));

        Revert(cluster);

        Assert.All([1, 2], osd => Assert.Equal("a=old", cluster.GetContent(osd)));
    }

    [Fact]
    public void A_corrupt_version_on_the_primary_is_passed_over()
    {
        TestCluster cluster = MissingLocatorTests.CreateClusterWithUnfound(new PgOptions(), existed: true);
        cluster.Up(2, 2, 1);
        cluster.RunFor(3000);
        Assert.True(cluster.Osds[2].Store.Corrupt(cluster.Pg, cluster.GetObjectId("a")));

        Revert(cluster);

        Assert.All([1, 2], osd => Assert.Equal("a=old", cluster.GetContent(osd)));
    }

    /// <summary>The clone on OSD 2 is intact, so a transfer of its copy fails only after the first chunk.</summary>
    [Fact]
    public void The_copy_of_the_primary_is_not_overwritten_by_one_that_is_only_partly_readable()
    {
        TestCluster cluster = new(3, 1, new PgOptions(), [0, 1, 2]);
        cluster.Run();
        cluster.Write("a", "old");
        cluster.Down(1, 0, 2);
        cluster.CreateSnapshot();
        cluster.Write("a", "newer");
        cluster.Down(2, 0);
        cluster.Run();
        cluster.Write("a", "only on 0");
        cluster.MessageFilter = static (_, _, message) => message is not Push;
        cluster.Up(1, 0, 1);
        cluster.RunFor(1500);
        cluster.Down(0, 1);
        cluster.Up(2, 1, 2);
        cluster.RunFor(1500);
        cluster.MessageFilter = static (_, _, _) => true;
        Assert.True(cluster.Osds[2].Store.Corrupt(cluster.Pg, cluster.GetObjectId("a")));

        Revert(cluster);

        Assert.Equal("old", cluster.Read("a"));
    }

    [Fact]
    public void The_acknowledged_version_survives_the_loss_of_the_primary_while_it_pushes_an_interrupted_write()
    {
        TestCluster cluster = new(3, 2, SmallChunks, [0, 1, 2]);
        cluster.Run();
        cluster.Write("a", Text);
        cluster.MessageFilter = static (_, _, message) => message is not (RepOp or PushReply);
        cluster.Submit("a", new WriteFullOp(Encoding.UTF8.GetBytes(Text.ToUpperInvariant())));
        cluster.Run();
        cluster.AdvanceMap([0, 2, 1]);
        cluster.RunFor(2000);

        cluster.Down(0, 1, 2);
        cluster.MessageFilter = static (_, _, _) => true;
        Revert(cluster);

        Assert.All([1, 2], osd => Assert.Equal($"a={Text}", cluster.GetContent(osd)));
    }

    [Fact]
    public void A_revert_waits_for_the_strays_to_report_their_versions()
    {
        TestCluster cluster = CreateClusterWithOlderVersionOnStrays();
        cluster.MessageFilter = static (_, _, message) => message is not PgLogReply;
        Revert(cluster);

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(30_000);

        Assert.Equal(Text, cluster.Read("a"));
    }

    [Fact]
    public void A_revert_is_canceled_if_the_strays_with_the_older_version_go_down()
    {
        TestCluster cluster = CreateClusterWithOlderVersionOnStrays();
        cluster.MessageFilter = static (_, _, message) => message is not Pull;
        Revert(cluster);

        cluster.Down([1, 2], [0, 3, 4]);
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(30_000);
        cluster.Up(1, 0, 3, 4);
        Revert(cluster);

        Assert.Equal(Text, cluster.Read("a"));
    }

    [Fact]
    public void A_revert_is_canceled_if_a_stray_that_started_later_goes_down()
    {
        TestCluster cluster = CreateClusterWithOlderVersionOnStrays();
        cluster.Down(2, 0, 3, 4);
        cluster.MessageFilter = static (_, _, message) => message is not Pull;
        Revert(cluster);
        cluster.Up(2, 0, 3, 4);
        cluster.RunFor(10_000);
        Assert.True(cluster.Osds[1].Store.Corrupt(cluster.Pg, cluster.GetObjectId("a")));
        cluster.MessageFilter = static (_, to, message) => message is not Pull || to.Value != 2;
        cluster.RunFor(10_000);

        cluster.Down(2, 0, 3, 4);
        cluster.RunFor(10_000);
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.Up(2, 0, 3, 4);
        Revert(cluster);

        Assert.Equal(Text, cluster.Read("a"));
    }

    [Fact]
    public void An_object_whose_older_copies_are_all_corrupt_is_not_deleted()
    {
        TestCluster cluster = CreateClusterWithOlderVersionOnStrays();
        Assert.True(cluster.Osds[1].Store.Corrupt(cluster.Pg, cluster.GetObjectId("a")));
        Assert.True(cluster.Osds[2].Store.Corrupt(cluster.Pg, cluster.GetObjectId("a")));

        Revert(cluster);

        Assert.Contains("recovery_unfound", cluster.Primary.LastStats!.State);
    }

    /// <summary>Reading an omap does not wait for the disk, so nothing else would end the input.</summary>
    [Fact]
    public void A_large_omap_on_the_primary_is_not_checked_in_one_input()
    {
        TestCluster cluster = new(3, 1, new PgOptions { RecoveryOmapEntries = 1 }, [0, 1]);
        cluster.Run();
        KeyValuePair<string, ReadOnlyMemory<byte>>[] entries =
        [
            new("x", default),
            new("y", default),
            new("z", default),
        ];
        cluster.Execute("a", new OmapSetOp(entries));
        cluster.Down(1, 0);
        cluster.Run();
        cluster.Write("a", "only on 0");
        cluster.MessageFilter = static (_, _, message) => message is not Push;
        cluster.Up(1, 0, 1);
        cluster.RunFor(1500);
        cluster.Down(0, 1);
        cluster.RunFor(1500);

        cluster.Primary.Handle(cluster.Pg, new MarkUnfoundLost(Delete: false));
        Assert.NotEmpty(cluster.Primary[cluster.Pg].Unfound);

        cluster.RunFor(3000);
        Assert.Empty(cluster.Primary[cluster.Pg].Unfound);
        Assert.Equal("", cluster.Read("a"));
    }

    [Fact]
    public void An_object_that_is_found_during_the_revert_keeps_its_newest_version()
    {
        TestCluster cluster = CreateClusterWithTwoOlderVersions();
        cluster.MessageFilter = static (_, _, message) => message is not Pull;
        Revert(cluster);

        cluster.Up(0, 1, 2);
        cluster.RunFor(3000);
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(30_000);

        Assert.Equal("only on 0", cluster.Read("a"));
    }

    /// <summary>
    /// The primary, OSD 1, has the version "old", and OSD 2 has "newer". The newest version is on OSD 0, which is down.
    /// </summary>
    private static TestCluster CreateClusterWithTwoOlderVersions()
    {
        TestCluster cluster = MissingLocatorTests.CreateClusterWithUnfound(new PgOptions(), existed: true);
        cluster.Up(2, 1, 2);
        cluster.RunFor(3000);
        return cluster;
    }

    private static TestCluster CreateClusterWithOlderVersionOnStrays()
    {
        TestCluster cluster = new(5, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", Text);
        AppendOnlyOnCorruptPrimary(cluster, ["a"]);
        cluster.AdvanceMap([0, 3, 4]);
        cluster.RunFor(3000);
        return cluster;
    }

    private static void AppendOnlyOnCorruptPrimary(TestCluster cluster, string[] names)
    {
        cluster.MessageFilter = static (_, _, message) => message is not RepOp;
        foreach (string name in names)
        {
            cluster.Submit(name, new AppendOp("."u8.ToArray()));
            cluster.Run();
            Assert.True(cluster.Osds[0].Store.Corrupt(cluster.Pg, cluster.GetObjectId(name)));
        }

        cluster.MessageFilter = static (_, _, _) => true;
    }

    private static void Revert(TestCluster cluster)
    {
        cluster.RunFor(30_000);
        Assert.Contains("recovery_unfound", cluster.Primary.LastStats!.State);
        cluster.Primary.Handle(cluster.Pg, new MarkUnfoundLost(Delete: false));
        cluster.RunFor(30_000);
    }
}
