using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using CsCheck;

namespace Cairn.Monitor.State.Tests;

/// <summary>What may be stopped or destroyed, held against what the map then says.</summary>
public sealed class SafetyTests
{
    private readonly ClusterStats _stats = new();

    /// <summary>
    /// The judge says yes exactly if the map without those OSDs gives every PG at least min_size of the copies that it has.
    /// </summary>
    [Fact]
    public void A_host_is_known_by_its_name_in_CRUSH_and_by_its_own_unless_its_machine_plays_others_too()
    {
        OsdMap map = World.WithOsds(6, perHost: 2).Map;
        Maps.Stats.OsdStat[] reports = [.. Enumerable.Range(0, 6).Select(
            static osd => new Maps.Stats.OsdStat { Osd = osd, Host = osd < 2 ? "alpha" : "laptop" })];
        Assert.Equal(["host0", "host1", "alpha"], HostNames.Of(map, [new OsdId(0), new OsdId(2)], reports));
    }

    [Fact]
    public void OSDs_may_stop_exactly_if_every_PG_keeps_min_size()
    {
        (from count in Gen.Int[2, 9]
         from perHost in Gen.Int[1, 3]
         from size in Gen.Int[1, 4]
         from minSize in Gen.Int[1, 4]
         from stopping in Gen.Int[0, 8].Array[0, 4]
         select (count, perHost, size, minSize: Math.Min(size, minSize), stopping)).Sample(
            c =>
            {
                SafetyTests test = new();
                World world = World.WithOsds(c.count, c.perHost);
                world.CreatePool("p", c.size, pgNum: 16);
                world.Command(new Command { PoolSet = new PoolSet { Pool = "p", Variable = "min_size", Value = $"{c.minSize}" } });
                int[] stopping = [.. c.stopping.Where(o => o < c.count).Distinct()];
                test.ReportAll(world);
                PgView[] pgs = test.Views(world);
                if (Array.Exists(pgs, v => v.Mapping.Acting.Count(o => o.IsReal) < c.minSize))
                {
                    return; // It does not serve as it is.
                }

                bool isOk = StopJudge.Judge(world.Map, [.. stopping.Select(o => new OsdId(o))], pgs).Objection is null;
                Array.ForEach(stopping, o => world.MarkDown(o));
                bool serves = world.Map.Pools.Values.All(pool => Enumerable.Range(0, (int)pool.PgNum).All(
                    seed => world.Map.MapPg(new PgId(pool.Id, (uint)seed)).Acting.Count(o => o.IsReal) >= pool.MinSize));
                Assert.Equal(serves, isOk);
            },
            iter: 300);
    }

    [Fact]
    public void A_copy_that_lacks_objects_does_not_stand_in_for_one_that_stops()
    {
        World world = World.WithOsds(3);
        world.CreatePool("p");
        ReportAll(world, "active+recovering+degraded", whole: [0, 1]);
        Assert.Null(Stop(world, 2));
        Assert.Contains("would have 1 whole copy left", string.Join('\n', StopVerdict(world, 1).Detail), StringComparison.Ordinal);
        ErrorAssert.Is(ErrorCode.UnsafeToStop, StopVerdict(world, 1).Code, Stop(world, 1), "8");
    }

    [Fact]
    public void While_a_PG_does_not_serve_any_OSD_may_be_what_it_waits_for()
    {
        World world = World.WithOsds(4);
        world.CreatePool("p");
        ReportAll(world, "down");
        ErrorAssert.Is(ErrorCode.PgUnavailable, StopVerdict(world, 3).Code, Stop(world, 3), "8");
        world.MarkDown(3);
        Assert.Null(Stop(world, 3)); // It serves nothing.
    }

    [Fact]
    public void What_holds_a_copy_or_may_hold_the_only_one_is_not_destroyed()
    {
        World world = World.WithOsds(4);
        world.CreatePool("p");
        ReportAll(world);
        ErrorAssert.Is(ErrorCode.OsdHasPgs, DestroyVerdict(world, 3).Code, Destroy(world, 3), "cairn osd out 3");
        world.Command(new Command { OsdOut = new OsdOut { Osds = { 3 } } });
        ReportAll(world, "active+remapped+backfilling", sequence: 2);
        ErrorAssert.Is(ErrorCode.UnsafeToDestroy, DestroyVerdict(world, 3).Code, Destroy(world, 3), "osd.3");
        ReportAll(world, sequence: 3);
        Assert.Null(Destroy(world, 3));
    }

    [Theory]
    [InlineData("a,b,c", "a,b,c", "a", true)]
    [InlineData("a,b,c", "a,b,c", "a,b", false)]
    [InlineData("a,b,c", "a,b", "b", false)]
    [InlineData("a,b,c", "a,b", "c", true)]
    [InlineData("a,b,c,d", "a,b,c,d", "c,d", false)]
    [InlineData("a,b,c,d,e", "a,b,c,d,e", "c,d", true)]
    [InlineData("a", "a", "a", false)]
    public void Monitors_may_stop_if_more_than_half_of_all_stay(string members, string inQuorum, string stopping, bool isOk) =>
        Assert.Equal(isOk, QuorumJudge.Judge(members.Split(','), inQuorum.Split(','), stopping.Split(',')).Objection is null);

    private string? Stop(World world, int osd) => StopVerdict(world, osd).Objection;

    private Verdict StopVerdict(World world, int osd) => StopJudge.Judge(world.Map, [new OsdId(osd)], Views(world));

    private string? Destroy(World world, int osd) => DestroyVerdict(world, osd).Objection;

    private Verdict DestroyVerdict(World world, int osd) => DestroyJudge.Judge(world.Map, [new OsdId(osd)], Views(world));

    private PgView[] Views(World world) => [.. _stats.Pgs(ClusterMapping.Of(world.Map, before: null), world.NowMs, staleAfterMs: 60_000)];

    private void ReportAll(World world, string state = "active+clean", ulong sequence = 1, int[]? whole = null)
    {
        foreach (PgView view in Views(world))
        {
            PgStat stat = (view with { Stat = null }).ToStat();
            stat.State = state;
            stat.ReportedEpoch = world.Map.Epoch.Value;
            stat.ReportedSequence = sequence;
            stat.WholeCopies.Clear();
            stat.WholeCopies.AddRange(whole ?? [.. view.Mapping.Acting.Select(o => o.Value)]);
            int primary = view.Mapping.ActingPrimary.Value;
            if (primary >= 0)
            {
                _stats.Report(world.Map, new OsdStat { Osd = primary, UpFrom = world.Osd(primary).UpFrom.Value }, [stat], world.NowMs);
            }
        }
    }
}
