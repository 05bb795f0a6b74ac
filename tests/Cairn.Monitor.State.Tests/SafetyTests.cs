using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using CsCheck;

namespace Cairn.Monitor.State.Tests;

/// <summary>Tests the ok-to-stop and safe-to-destroy checks against the resulting map.</summary>
public sealed class SafetyTests
{
    private readonly ClusterStats _stats = new();

    /// <summary>A host that simulates several CRUSH hosts does not contribute its own name.</summary>
    [Fact]
    public void A_host_is_identified_by_its_CRUSH_name_and_by_its_own_name_unless_it_simulates_several_hosts()
    {
        OsdMap map = World.WithOsds(6, perHost: 2).Map;
        Maps.Stats.OsdStat[] reports =
        [
            .. Enumerable
                .Range(0, 6)
                .Select(static osd => new Maps.Stats.OsdStat { Osd = osd, Host = osd < 2 ? "alpha" : "laptop" }),
        ];
        Assert.Equal(
            ["host0", "host1", "alpha"],
            OsdHostResolver.GetHostNames(map, [new OsdId(0), new OsdId(2)], reports)
        );
    }

    [Fact]
    public void OSDs_can_stop_if_and_only_if_every_PG_keeps_min_size()
    {
        (
            from count in Gen.Int[2, 9]
            from perHost in Gen.Int[1, 3]
            from size in Gen.Int[1, 4]
            from minSize in Gen.Int[1, 4]
            from stopping in Gen.Int[0, 8].Array[0, 4]
            select (count, perHost, size, minSize: Math.Min(size, minSize), stopping)
        ).Sample(
            c =>
            {
                SafetyTests test = new();
                World world = World.WithOsds(c.count, c.perHost);
                world.CreatePool("p", c.size, pgNum: 16);
                world.Command(
                    new Command
                    {
                        PoolSet = new PoolSet
                        {
                            Pool = "p",
                            Variable = "min_size",
                            Value = $"{c.minSize}",
                        },
                    }
                );
                int[] stopping = [.. c.stopping.Where(o => o < c.count).Distinct()];
                test.ReportAll(world);
                PgView[] pgs = test.GetViews(world);
                if (Array.Exists(pgs, v => v.Mapping.Acting.Count(o => o.IsValid) < c.minSize))
                {
                    return; // A PG is already inactive.
                }

                bool isOk =
                    OkToStopChecker.Check(world.Map, [.. stopping.Select(o => new OsdId(o))], pgs).Reason is null;
                foreach (int osd in stopping)
                {
                    world.MarkDown(osd);
                }

                bool serves = world.Map.Pools.Values.All(pool =>
                    Enumerable
                        .Range(0, (int)pool.PgNum)
                        .All(seed =>
                            world.Map.MapPg(new PgId(pool.Id, (uint)seed)).Acting.Count(o => o.IsValid) >= pool.MinSize
                        )
                );
                Assert.Equal(serves, isOk);
            },
            iter: 300
        );
    }

    [Fact]
    public void An_incomplete_replica_cannot_substitute_for_one_that_stops()
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        ReportAll(world, "active+recovering+degraded", complete: [0, 1]);
        Assert.Null(GetStopRefusal(world, 2));
        Assert.Contains(
            "would have 1 complete replica left",
            string.Join('\n', CheckStop(world, 1).Detail),
            StringComparison.Ordinal
        );
        ErrorAssert.Is(ErrorCode.UnsafeToStop, CheckStop(world, 1).Code, GetStopRefusal(world, 1), "8");
    }

    [Fact]
    public void The_OSDs_that_a_PG_is_moving_to_cannot_stop_together()
    {
        World world = World.WithOsds(6);
        world.CreatePool("p", pgNum: 1);
        ReportAll(world);
        PgView view = Assert.Single(GetViews(world));
        OsdId[] targets = [.. Enumerable.Range(0, 6).Select(static o => new OsdId(o)).Except(view.Mapping.Acting)];
        PgView moving = view with { Mapping = view.Mapping with { Up = [.. targets] } };

        Assert.Null(OkToStopChecker.Check(world.Map, targets[..1], [moving]).Reason);
        Assert.Equal(ErrorCode.UnsafeToStop, OkToStopChecker.Check(world.Map, targets[..2], [moving]).Code);
    }

    [Fact]
    public void No_up_OSD_can_stop_while_a_PG_is_inactive()
    {
        World world = World.WithOsds(4);
        world.CreatePool("p");
        ReportAll(world, "down");
        ErrorAssert.Is(ErrorCode.PgUnavailable, CheckStop(world, 3).Code, GetStopRefusal(world, 3), "8");
        world.MarkDown(3);
        Assert.Null(GetStopRefusal(world, 3)); // It is already down.
    }

    [Fact]
    public void An_OSD_that_stores_a_replica_or_may_store_the_only_one_is_not_safe_to_destroy()
    {
        World world = World.WithOsds(4);
        world.CreatePool("p");
        ReportAll(world);
        ErrorAssert.Is(
            ErrorCode.OsdHasPgs,
            DestroyVerdict(world, 3).Code,
            GetDestroyRefusal(world, 3),
            "cairn osd out 3"
        );
        world.Command(new Command { OsdOut = new OsdOut { Osds = { 3 } } });
        ReportAll(world, "active+remapped+backfilling", sequence: 2);
        ErrorAssert.Is(ErrorCode.UnsafeToDestroy, DestroyVerdict(world, 3).Code, GetDestroyRefusal(world, 3), "osd.3");
        ReportAll(world, sequence: 3);
        Assert.Null(GetDestroyRefusal(world, 3));
    }

    [Theory]
    [InlineData("active+undersized+degraded", new[] { 1, 2 }, true)]
    [InlineData("active+undersized+degraded+recovering", new[] { 1 }, false)]
    [InlineData("undersized+degraded+peered", new[] { 1, 2 }, false)]
    public void A_stopped_OSD_can_discard_writes_once_the_PGs_are_active_and_complete_without_it(
        string state,
        int[] complete,
        bool isSafe
    )
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        ReportAll(world);
        Assert.False(CanDiscard(world, 0));
        world.MarkDown(0);
        Assert.False(CanDiscard(world, 0));
        ReportAll(world, state, sequence: 2, complete);
        Assert.Equal(isSafe, CanDiscard(world, 0));
    }

    [Fact]
    public void A_stopped_OSD_cannot_discard_writes_while_objects_are_unfound()
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        world.MarkDown(0);
        ReportAll(world, "active+undersized+degraded", unfound: 1);
        Assert.False(CanDiscard(world, 0));
        ReportAll(world, "active+undersized+degraded", sequence: 2);
        Assert.True(CanDiscard(world, 0));
    }

    [Fact]
    public void A_stopped_OSD_cannot_discard_writes_while_a_PG_is_stale()
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        world.MarkDown(0);
        ReportAll(world, "active+undersized+degraded");
        Assert.True(CanDiscard(world, 0));
        world.NowMs += 60_001;
        Assert.False(CanDiscard(world, 0));
    }

    [Fact]
    public void A_stopped_OSD_cannot_discard_writes_until_the_children_of_a_split_are_active()
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        world.MarkDown(0);
        ReportAll(world, "active+undersized+degraded");
        world.Command(
            new Command
            {
                PoolSet = new PoolSet
                {
                    Pool = "p",
                    Variable = "pg_num",
                    Value = "16",
                },
            }
        );
        Assert.False(CanDiscard(world, 0));
        ReportAll(world, "active+undersized+degraded", sequence: 2);
        Assert.True(CanDiscard(world, 0));
    }

    [Theory]
    [InlineData("a,b,c", "a,b,c", "a", true)]
    [InlineData("a,b,c", "a,b,c", "a,b", false)]
    [InlineData("a,b,c", "a,b", "b", false)]
    [InlineData("a,b,c", "a,b", "c", true)]
    [InlineData("a,b,c,d", "a,b,c,d", "c,d", false)]
    [InlineData("a,b,c,d,e", "a,b,c,d,e", "c,d", true)]
    [InlineData("a", "a", "a", false)]
    public void Monitors_can_stop_if_a_majority_remains(string members, string inQuorum, string stopping, bool isOk) =>
        Assert.Equal(
            isOk,
            QuorumSafetyChecker.Check(members.Split(','), inQuorum.Split(','), stopping.Split(',')).Reason is null
        );

    private string? GetStopRefusal(World world, int osd) => CheckStop(world, osd).Reason;

    private SafetyVerdict CheckStop(World world, int osd) =>
        OkToStopChecker.Check(world.Map, [new OsdId(osd)], GetViews(world));

    private bool CanDiscard(World world, int osd) =>
        SafeToDestroyChecker.CheckOfflineDiscard(world.Map, [new OsdId(osd)], GetViews(world)).Reason is null;

    private string? GetDestroyRefusal(World world, int osd) => DestroyVerdict(world, osd).Reason;

    private SafetyVerdict DestroyVerdict(World world, int osd) =>
        SafeToDestroyChecker.Check(world.Map, [new OsdId(osd)], GetViews(world));

    private PgView[] GetViews(World world) =>
        [.. _stats.GetPgViews(ClusterMapping.Compute(world.Map, previous: null), world.NowMs, staleAfterMs: 60_000)];

    private void ReportAll(
        World world,
        string state = "active+clean",
        ulong sequence = 1,
        int[]? complete = null,
        uint unfound = 0
    )
    {
        foreach (PgView view in GetViews(world))
        {
            PgStat stat = (view with { Stat = null }).ToStat();
            stat.State = state;
            stat.ReportedEpoch = world.Map.Epoch.Value;
            stat.ReportedSequence = sequence;
            stat.ObjectsUnfound = unfound;
            stat.CompleteReplicas.Clear();
            stat.CompleteReplicas.AddRange(complete ?? [.. view.Mapping.Acting.Select(o => o.Value)]);
            int primary = view.Mapping.ActingPrimary.Value;
            if (primary >= 0)
            {
                _stats.Record(
                    world.Map,
                    new OsdStat { Osd = primary, UpFrom = world.Osd(primary).UpFrom.Value },
                    [stat],
                    world.NowMs
                );
            }
        }
    }
}
