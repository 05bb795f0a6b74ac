using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

public sealed class AdminTests
{
    [Theory]
    [InlineData(false, "NotFound")]
    [InlineData(true, "NotFound")]
    public void Unfound_objects_block_until_they_are_marked_lost(bool delete, string expected)
    {
        TestCluster cluster = MissingLocatorTests.CreateClusterWithUnfound(new PgOptions());
        ulong read = cluster.Submit("a", new ReadOp(0, 0));
        cluster.RunFor(3000);
        Assert.Null(cluster.FindReply(read));
        Assert.Contains("recovery_unfound", cluster.Primary.LastStats!.State);
        cluster.Primary.Handle(cluster.Pg, new MarkUnfoundLost(delete));
        cluster.RunFor(3000);
        Assert.Equal(expected, cluster.FindReply(read)!.Status.ToString());
        Assert.DoesNotContain("unfound", cluster.Primary.LastStats!.State);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_resent_write_is_not_acknowledged_after_its_data_was_marked_lost(bool delete)
    {
        TestCluster cluster = MissingLocatorTests.CreateClusterWithUnfound(new PgOptions(), existed: true);
        cluster.Up(2, 2, 1);
        ulong lostWrite = (ulong)cluster.Replies[^1].ConnectionToken;
        cluster.Replies.Clear();
        cluster.RunFor(3000);
        cluster.Resend(lostWrite, "a", new WriteFullOp("only on 0"u8.ToArray()));
        cluster.RunFor(3000);
        Assert.Null(cluster.FindReply(lostWrite));

        cluster.Primary.Handle(cluster.Pg, new MarkUnfoundLost(delete));
        cluster.RunFor(3000);

        Assert.Equal(OpStatus.OutcomeUnknown, cluster.FindReply(lostWrite)!.Status);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Objects_marked_lost_are_not_counted_once_the_PG_is_clean(bool delete)
    {
        TestCluster cluster = MissingLocatorTests.CreateClusterWithUnfound(new PgOptions());
        cluster.Primary.Handle(cluster.Pg, new MarkUnfoundLost(delete));
        cluster.RunFor(3000);
        cluster.Up(2, 1, 2);
        cluster.Up(0, 1, 2, 0);
        cluster.RunFor(10_000);
        Assert.Contains("active+clean", cluster.Primary.LastStats!.State);
        Assert.All([0, 1, 2], osd =>
        {
            Assert.Equal("", cluster.GetContent(osd));
            Assert.Equal(
                (0, 0),
                (cluster.Osds[osd][cluster.Pg].Info.ObjectCount, cluster.Osds[osd][cluster.Pg].Info.Bytes)
            );
        });
    }

    /// <summary>
    /// The replicas have different old versions. One of them is chosen, and only the copy that has it may be given the
    /// new version number.
    /// </summary>
    [Fact]
    public void A_reverted_version_is_recovered_to_all_replicas()
    {
        TestCluster cluster = MissingLocatorTests.CreateClusterWithUnfound(new PgOptions(), existed: true);
        cluster.MessageFilter = static (_, _, message) => message is not Push;
        cluster.Up(2, 2, 1);
        cluster.RunFor(3000);
        Assert.Contains("recovery_unfound", cluster.Primary.LastStats!.State);

        cluster.Primary.Handle(cluster.Pg, new MarkUnfoundLost(Delete: false));
        cluster.RunFor(3000);
        Assert.True(cluster.Osds[2].Store.TryStat(cluster.Pg, cluster.GetObjectId("a"), out ObjectStat kept));
        Assert.True(cluster.Osds[1].Store.TryStat(cluster.Pg, cluster.GetObjectId("a"), out ObjectStat other));
        Assert.NotEqual(kept.Version, other.Version);

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.All([1, 2], osd => Assert.Equal("a=newer", cluster.GetContent(osd)));
    }

    /// <summary>The command records the loss in a new map first, upon which each stray repeats its info.</summary>
    [Fact]
    public void An_object_that_is_corrupt_on_a_stray_too_stays_unfound_in_a_new_epoch_and_can_be_deleted()
    {
        TestCluster cluster = new(4, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "old");
        ObjectId id = cluster.GetObjectId("a");
        Assert.All([0, 1, 2], osd => Assert.True(cluster.Osds[osd].Store.Corrupt(cluster.Pg, id)));
        cluster.AdvanceMap([0, 1, 3]);
        cluster.RunFor(10_000);
        Assert.Contains("recovery_unfound", cluster.Primary.LastStats!.State);

        cluster.MessageFilter = static (_, _, message) => message is not PullRefused;
        cluster.AdvanceMap();
        cluster.Run();
        cluster.Primary.Handle(cluster.Pg, new MarkUnfoundLost(Delete: true));
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(30_000);

        Assert.Empty(cluster.Primary[cluster.Pg].Unfound);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
    }

    /// <summary>If the entries that mark the objects lost are rolled back, the strays are needed again.</summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Strays_are_kept_until_marking_objects_lost_is_committed(bool delete)
    {
        TestCluster cluster = MissingLocatorTests.CreateClusterWithUnfound(new PgOptions(), osds: 5);
        cluster.Up(2, 1, 3, 4);
        cluster.RunFor(10_000);
        Assert.Contains("recovery_unfound", cluster.Primary.LastStats!.State);

        cluster.Osds[3].DiskStalled = true;
        cluster.Primary.Handle(cluster.Pg, new MarkUnfoundLost(delete));
        cluster.RunFor(3000);
        Assert.Contains(cluster.Pg, cluster.Osds[2].Pgs.Keys);

        cluster.Osds[3].DiskStalled = false;
        cluster.RunFor(3000);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.DoesNotContain(cluster.Pg, cluster.Osds[2].Pgs.Keys);
    }
}
