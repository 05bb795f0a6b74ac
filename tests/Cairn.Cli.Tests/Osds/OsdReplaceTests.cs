using Cairn.Cli.Osds;
using Cairn.Cli.Shell;
using Cairn.Client.Tests.Fakes;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Tests.Osds;

public sealed class OsdReplaceTests : IAsyncDisposable
{
    private readonly CommandWorld _world = new();

    public ValueTask DisposeAsync() => _world.DisposeAsync();

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void An_OSD_that_may_have_the_only_good_copy_is_needed_also_while_it_is_down(bool isUp)
    {
        PgMapping mapping = _world.Cluster.Map.MapPg(new PgId(FakeCluster.PoolId, 0));
        (OsdId good, OsdId bad) = (mapping.Acting[0], mapping.Acting[1]);
        OsdMap map = FakeCluster.With(_world.Cluster.Map, good.Value, o => o with { Up = isUp });
        PgStat[] stats = StatsOf(map);
        Assert.Null(RetirementJudge.WhyNeeded(map, good, stats));

        stats[0].ScrubErrors = 1; // Nobody knows yet whose copy is the bad one.
        Assert.Contains("bad copies on other OSDs", RetirementJudge.WhyNeeded(map, good, stats), StringComparison.Ordinal);
        stats[0].BadCopies.Add(new BadCopies { Osd = bad.Value, Errors = 1 });
        Assert.Contains("bad copies on other OSDs", RetirementJudge.WhyNeeded(map, good, stats), StringComparison.Ordinal);
    }

    [Fact]
    public void An_OSD_that_has_all_the_bad_copies_may_go()
    {
        OsdMap map = _world.Cluster.Map;
        PgStat[] stats = StatsOf(map);
        stats[0].ScrubErrors = 2;
        stats[0].BadCopies.Add(new BadCopies { Osd = stats[0].Acting[0], Errors = 2 });
        Assert.Null(RetirementJudge.WhyNeeded(map, new OsdId(stats[0].Acting[0]), stats));
    }

    /// <summary>The OSDs of such a host still run, so the PGs look well. Only the monitors know that it may be switched off.</summary>
    [Fact]
    public async Task No_OSD_is_stopped_that_a_host_in_maintenance_counts_on()
    {
        const string Reason = "5 PGs would stop serving (in maintenance already: h2)";
        _world.Monitor.Pgs.AddRange(StatsOf(_world.Cluster.Map));
        _world.Monitor.Safety = static asked => asked is { Question: SafetyQuestion.Stop, Osds: [1] }
            ? new SafetyReply { Reason = Reason }
            : new SafetyReply { Safe = true };
        (int code, _, string error) = await _world.RunAsync("osd", "replace", "1", "--now");
        Assert.Equal(ExitCode.Failed, code);
        ErrorAssert.Printed(ErrorCode.UnsafeToStop, error, Reason);
        Assert.Empty(_world.Monitor.Commands);
    }

    private static PgStat[] StatsOf(OsdMap map) =>
    [
        .. Enumerable.Range(0, (int)map.Pools[FakeCluster.PoolId].PgNum).Select(seed =>
        {
            int[] acting = [.. map.MapPg(new PgId(FakeCluster.PoolId, (uint)seed)).Acting.Select(static o => o.Value)];
            return new PgStat
            {
                Pool = FakeCluster.PoolId, Seed = (uint)seed, State = "active", Acting = { acting }, WholeCopies = { acting },
            };
        }),
    ];
}
