using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>Messages and actions that must wait until an earlier transaction is durable.</summary>
public sealed class DurabilityTests
{
    [Fact]
    public void A_replica_does_not_report_state_that_a_crash_could_lose()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Osds[0].DiskStalled = true;
        ulong write = cluster.Submit("a", new WriteFullOp(new byte[] { 1 }));
        cluster.Run();
        bool isSent = false;
        cluster.MessageFilter = (from, _, message) =>
        {
            isSent |= from == new OsdId(0) && message is PgQuery or PgNotify or PgActivate;
            return true;
        };

        cluster.AdvanceMap([0, 1]);
        cluster.RunFor(3000);
        Assert.False(isSent);

        cluster.Osds[0].DiskStalled = false;
        cluster.RunFor(3000);
        Assert.True(isSent);
        Assert.Equal(OpStatus.Ok, cluster.FindReply(write)!.Status);
    }

    [Fact]
    public void A_split_child_reports_nothing_until_the_split_is_durable()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Osds[1].DiskStalled = true; // What it is sent now is not durable before the split.
        foreach (int i in Enumerable.Range(0, 8))
        {
            cluster.Submit($"object-{i}", new WriteFullOp(new byte[] { 1 }));
        }

        cluster.Run();
        bool isSent = false;
        cluster.MessageFilter = (from, _, message) =>
        {
            isSent |= from == new OsdId(1) && message is PgNotify or PgLogReply;
            return true;
        };
        cluster.AdvanceMap(change: static m => m with { Pools = m.Pools.SetItem(1, m.Pools[1] with { PgNum = 2 }) });
        cluster.RunFor(3000);
        Assert.Equal(2, cluster.Osds[1].Pgs.Count);
        Assert.False(isSent);

        cluster.Osds[1].DiskStalled = false;
        cluster.RunFor(3000);
        Assert.True(isSent);
    }

    [Fact]
    public void Transaction_callbacks_do_not_run_after_the_PG_is_removed()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.AdvanceMap([0, 1]);
        cluster.Osds[0].DiskStalled = true; // Its activation is stored, but not yet durable.
        cluster.Run();
        cluster.AdvanceMap(change: static m => m with { Pools = m.Pools.Clear(), MaxPoolId = 1 });
        cluster.Osds[0].DiskStalled = false;
        cluster.Run();
        Assert.All(cluster.Osds, o => Assert.False(o.Store.CollectionExists(cluster.Pg)));
    }

    /// <summary>
    /// Otherwise an OSD that is fuller than the others would keep receiving writes until its store fails.
    /// </summary>
    [Fact]
    public void The_primary_rejects_writes_while_a_replica_is_full()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        OpStatus Write()
        {
            ulong write = cluster.Submit("a", new WriteFullOp(new byte[] { 1 }));
            cluster.Run();
            return cluster.FindReply(write)!.Status;
        }

        Assert.Equal(OpStatus.Ok, Write());
        cluster.Osds[2].Handle(cluster.Pg, new Inputs.StoreFullnessChanged(Inputs.StoreFullness.Full));
        cluster.Run();
        Assert.Equal(OpStatus.NoSpace, Write());
        cluster.AdvanceMap([0, 2, 1]); // The state survives a new interval.
        cluster.Run();
        Assert.Equal(OpStatus.NoSpace, Write());
        ulong removal = cluster.Submit("a", new RemoveOp());
        cluster.Run();
        Assert.Equal(OpStatus.Ok, cluster.FindReply(removal)!.Status);
        cluster.Osds[2].Handle(cluster.Pg, new Inputs.StoreFullnessChanged(Inputs.StoreFullness.BackfillFull));
        cluster.Run();
        Assert.Equal(OpStatus.Ok, Write());
    }

    /// <summary>
    /// The other replicas are still recovered, and a write that cannot be done is rejected instead of blocking.
    /// </summary>
    [Fact]
    public void A_full_replica_with_missing_objects_does_not_block_the_others()
    {
        var cluster = new TestCluster(3, 1, new PgOptions(), [0, 1, 2]);
        cluster.Run();
        cluster.Down(1, 0, 2);
        cluster.Down(2, 0);
        cluster.Run();
        cluster.Write("a", "text");
        cluster.Write("b", "text");
        cluster.MessageFilter = static (_, _, message) => message is not Push;
        cluster.Up(1, 0, 1);
        cluster.Up(2, 0, 1, 2);
        cluster.Osds[2].Handle(cluster.Pg, new Inputs.StoreFullnessChanged(Inputs.StoreFullness.Full));
        cluster.Run();
        cluster.MessageFilter = static (_, to, message) => message is not Push || to != new OsdId(2);
        cluster.RunFor(30 * cluster.Options.ResendMs);
        Assert.Equal(("a=text b=text", ""), (cluster.GetContent(1), cluster.GetContent(2)));
        Assert.Contains("recovery_toofull", cluster.Primary.LastStats!.State);
        Assert.Equal(OpStatus.NoSpace, cluster.Write("a", "more").Status);
        Assert.Equal(OpStatus.NoSpace, cluster.Execute("a", new TruncateOp(1)).Status);

        cluster.MessageFilter = static (_, _, _) => true;
        ulong removal = cluster.Submit("a", new RemoveOp());
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.Equal(OpStatus.Ok, cluster.FindReply(removal)!.Status);
        cluster.Osds[2].Handle(cluster.Pg, new Inputs.StoreFullnessChanged(Inputs.StoreFullness.Normal));
        cluster.RunFor(cluster.Options.BackfillRetryMs + 5000);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.Equal("b=text", cluster.GetContent(2));
    }

    /// <summary>A full primary must recover before it can backfill. Any other full OSD gets no more data.</summary>
    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    public void A_PG_moves_away_from_a_full_OSD_that_lacks_objects(int full)
    {
        int[] Replace(int replacement) => [.. Enumerable.Range(0, 3).Select(osd => osd == full ? replacement : osd)];
        var cluster = new TestCluster(4, 2, new PgOptions(), [0, 1, 2], dataShards: 2);
        cluster.Run();
        cluster.Write("a", "old text");
        cluster.Down(full, Replace(OsdId.None.Value));
        cluster.Run();
        cluster.Write("b", "new text");
        cluster.MessageFilter = static (_, _, message) => message is not Push;
        cluster.Up(full, 0, 1, 2);
        Inputs.StoreFullnessChanged becameFull = new(Inputs.StoreFullness.Full);
        cluster.Osds[full].Handle(cluster.GetCopy(cluster.Pg, full), becameFull);
        cluster.RunFor(30 * cluster.Options.ResendMs);
        Assert.Contains("recovery_toofull", cluster.Primary.LastStats!.State);

        cluster.AdvanceMap(Replace(3));
        cluster.MessageFilter = (_, to, message) => message is not Push || to.Value != full || to == cluster.Primary.Id;
        cluster.RunFor(cluster.Options.BackfillRetryMs + 5000);

        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.Down(1, [.. Replace(3).Select(static osd => osd == 1 ? OsdId.None.Value : osd)]);
        cluster.Run();
        Assert.Equal(("old text", "new text"), (cluster.Read("a"), cluster.Read("b")));
    }

    [Fact]
    public void A_resent_write_is_not_acknowledged_while_a_full_replica_lacks_it()
    {
        var cluster = new TestCluster(2, 1, new PgOptions(), [0, 1]);
        cluster.Run();
        cluster.Down(1, 0);
        cluster.Run();
        WriteFullOp step = new("text"u8.ToArray());
        ulong write = cluster.Submit("a", step);
        cluster.Run();
        cluster.Replies.Clear();
        cluster.MessageFilter = static (_, _, message) => message is not Push;
        cluster.Up(1, 0, 1);
        cluster.Osds[1].Handle(cluster.Pg, new Inputs.StoreFullnessChanged(Inputs.StoreFullness.Full));
        cluster.RunFor(3000);

        cluster.Resend(write, "a", step);
        cluster.RunFor(3000);
        Assert.Null(cluster.FindReply(write));

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.Osds[1].Handle(cluster.Pg, new Inputs.StoreFullnessChanged(Inputs.StoreFullness.Normal));
        cluster.RunFor(cluster.Options.BackfillRetryMs + 5000);
        Assert.Equal(OpStatus.Ok, cluster.FindReply(write)!.Status);
    }

    /// <summary>
    /// The removal of a snapshot or volume is first recorded in an omap. Otherwise a full cluster could not free space
    /// that way.
    /// </summary>
    [Fact]
    public void Omap_writes_that_free_space_are_allowed_on_a_full_OSD()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "text");
        cluster.Osds[1].Handle(cluster.Pg, new Inputs.StoreFullnessChanged(Inputs.StoreFullness.Full));
        cluster.Run();
        OmapSetOp SetOmap(int bytes, bool isForReclaim) =>
            new([new("k", new byte[bytes])]) { IsForReclaim = isForReclaim };
        Assert.Equal(OpStatus.NoSpace, cluster.Execute("a", SetOmap(10, isForReclaim: false)).Status);
        Assert.Equal(OpStatus.NoSpace, cluster.Execute("a", SetOmap(5000, isForReclaim: true)).Status);
        Assert.Equal(
            OpStatus.NoSpace,
            cluster.Execute("a", SetOmap(10, isForReclaim: true), new AppendOp(new byte[1])).Status
        );
        Assert.Equal(OpStatus.Ok, cluster.Execute("a", SetOmap(10, isForReclaim: true)).Status);
        Assert.Equal(OpStatus.Ok, cluster.Execute("a", new OmapRemoveKeysOp(["k"])).Status);
    }

    [Fact]
    public void Omap_writes_that_claim_to_free_space_cannot_fill_a_pool_beyond_its_quota()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Execute("a", new OmapSetOp([new("k", new byte[100])]));
        ExceedQuota(cluster);
        cluster.Run();

        const int StepsPerOperation = 50;
        const int ValueBytes = 4000;
        OpStatus SetLargeEntries(int round)
        {
            OmapSetOp Set(int step) => new([new($"{round}.{step}", new byte[ValueBytes])]) { IsForReclaim = true };
            return cluster.Execute("a", [.. Enumerable.Range(0, StepsPerOperation).Select(Set)]).Status;
        }

        OpStatus[] results = [.. Enumerable.Range(0, 30).Select(SetLargeEntries)];
        long storedBytes = results.Count(static status => status == OpStatus.Ok) * StepsPerOperation * ValueBytes;
        Assert.InRange(storedBytes, 4_000_000, 4_400_000);
        Assert.Equal(OpStatus.QuotaExceeded, results[^1]);

        OmapCompareOp isOld = new("k", Comparison.Equal, new byte[100]);
        OmapSetOp shrink = new([new("k", new byte[8])]);
        OmapSetOp addEntry = new([new("new", new byte[8])]);
        Assert.Equal(OpStatus.QuotaExceeded, cluster.Execute("a", isOld, shrink, new OmapAddOp("new", 1)).Status);
        Assert.Equal(OpStatus.QuotaExceeded, cluster.Execute("a", isOld, shrink, addEntry).Status);
        Assert.Equal(OpStatus.Ok, cluster.Execute("a", isOld, new OmapRemoveKeysOp(["k"]), addEntry).Status);
    }

    [Fact]
    public void An_omap_entry_can_be_replaced_with_a_smaller_one_on_a_full_OSD()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        OmapSetOp Set(string key, int bytes) => new([new(key, new byte[bytes])]);
        OmapCompareOp isOld = new("k", Comparison.Equal, new byte[100]);
        cluster.Execute("a", Set("k", 100));
        cluster.Osds[1].Handle(cluster.Pg, new Inputs.StoreFullnessChanged(Inputs.StoreFullness.Full));
        cluster.Run();
        Assert.Equal(OpStatus.NoSpace, cluster.Execute("a", isOld, isOld, Set("k", 101)).Status);
        Assert.Equal(OpStatus.NoSpace, cluster.Execute("a", isOld, Set("g", 10)).Status);
        Assert.Equal(
            OpStatus.NoSpace,
            cluster.Execute("a", isOld with { Comparison = Comparison.NotEqual }, Set("k", 10)).Status
        );
        Assert.Equal(OpStatus.NoSpace, cluster.Execute("a", Set("k", 100), isOld, Set("k", 0)).Status);
        Assert.Equal(OpStatus.Ok, cluster.Execute("a", isOld, new OmapRemoveKeysOp(["k"]), Set("g", 99)).Status);
    }

    [Theory]
    [InlineData(OpStatus.QuotaExceeded)]
    [InlineData(OpStatus.NoSpace)]
    public void An_object_can_shrink_but_not_grow_without_space(OpStatus full)
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", new string('x', 20_000));
        if (full == OpStatus.NoSpace)
        {
            cluster.Osds[1].Handle(cluster.Pg, new Inputs.StoreFullnessChanged(Inputs.StoreFullness.Full));
        }
        else
        {
            ExceedQuota(cluster);
        }

        cluster.Run();
        Assert.Equal(full, cluster.Execute("a", new TruncateOp(20_001)).Status);
        Assert.Equal(full, cluster.Execute("a", new TruncateOp(5), new AppendOp(new byte[1])).Status);
        Assert.Equal(full, cluster.Execute("b", new WriteFullOp(default)).Status);
        Assert.Equal(full, cluster.Execute("b", new OmapSetOp([]) { IsForReclaim = true }, new TruncateOp(9)).Status);
        Assert.Equal(full == OpStatus.NoSpace ? full : OpStatus.Ok, cluster.Execute("a", new ZeroOp(100, 512)).Status);
        Assert.Equal(OpStatus.Ok, cluster.Execute("b", new TruncateOp(9)).Status);
        Assert.Equal(OpStatus.Ok, cluster.Execute("a", new ZeroOp(4096, 4096)).Status);
        Assert.Equal(OpStatus.Ok, cluster.Execute("a", new ZeroOp(19_990, 512)).Status);
        Assert.Equal(OpStatus.Ok, cluster.Execute("a", new TruncateOp(2)).Status);
        Assert.Equal("a=xx", cluster.GetContent(1));
        Assert.Equal(OpStatus.Ok, cluster.Execute("a", new WriteFullOp(default)).Status);
        Assert.Equal(OpStatus.Ok, cluster.Execute("a", new RemoveOp()).Status);

        cluster.Client = new Maps.Auth.ClientPermissions("mon.a");
        Assert.Equal(full == OpStatus.NoSpace ? full : OpStatus.Ok, cluster.Write("volumes", "catalog").Status);
    }

    [Theory]
    [InlineData(5, OpStatus.Ok)]
    [InlineData(9, OpStatus.QuotaExceeded)]
    public void Over_the_quota_a_truncation_is_judged_by_the_size_of_the_recovered_object(ulong size, OpStatus expected)
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "old");
        cluster.Down(0, 1, 2);
        cluster.Run();
        cluster.Write("a", "new text");
        ExceedQuota(cluster);
        cluster.MessageFilter = static (_, _, message) => message is not Pull;
        cluster.Up(0, 0, 1, 2);
        cluster.Run();
        ulong truncation = cluster.Submit("a", new TruncateOp(size));
        cluster.Run();
        Assert.Null(cluster.FindReply(truncation));
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(30 * cluster.Options.ResendMs);
        Assert.Equal(expected, cluster.FindReply(truncation)!.Status);
    }

    private static void ExceedQuota(TestCluster cluster) =>
        cluster.AdvanceMap(null, static m =>
            m with
            {
                Pools = m.Pools.SetItem(1, m.Pools[1] with { Flags = PoolFlags.Full, QuotaMaxBytes = 1 }),
            }
        );

    [Fact]
    public void A_rejected_write_is_rejected_again_when_it_is_resent()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Osds[0].Handle(cluster.Pg, new Inputs.StoreFullnessChanged(Inputs.StoreFullness.Full));
        ulong write = cluster.Submit("a", new WriteFullOp(new byte[] { 1 }));
        cluster.Run();
        Assert.Equal(OpStatus.NoSpace, cluster.FindReply(write)!.Status);

        cluster.Osds[0].Handle(cluster.Pg, new Inputs.StoreFullnessChanged(Inputs.StoreFullness.Normal));
        cluster.Resend(write, "a", new WriteFullOp(new byte[] { 1 }));
        cluster.Run();
        Assert.Equal(OpStatus.NoSpace, cluster.FindReply(write)!.Status);
        Assert.Equal("NotFound", cluster.Read("a"));
    }

    /// <summary>
    /// The PG ignores inputs while its pool is unknown, but must see the current fullness when it resumes.
    /// </summary>
    [Fact]
    public void Space_freed_while_the_pool_is_unknown_is_usable_when_the_pool_returns()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        Pool pool = cluster.Map.Pools[1];
        cluster.Osds[0].Handle(cluster.Pg, new Inputs.StoreFullnessChanged(Inputs.StoreFullness.Full));
        Assert.Equal(OpStatus.NoSpace, cluster.Write("a", "one").Status);

        cluster.AdvanceMap(null, static m => m with { Pools = m.Pools.Remove(1), MaxPoolId = 0 });
        cluster.Run();
        cluster.Osds[0].Handle(cluster.Pg, new Inputs.StoreFullnessChanged(Inputs.StoreFullness.Normal));
        cluster.AdvanceMap(null, m => m with { Pools = m.Pools.Add(1, pool) });
        cluster.Run();
        Assert.Equal(OpStatus.Ok, cluster.Write("a", "two").Status);
    }
}
