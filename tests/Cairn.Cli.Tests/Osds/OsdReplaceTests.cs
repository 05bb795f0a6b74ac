using Cairn.Cli.Osds;
using Cairn.Cli.Shell;
using Cairn.Client.Tests.Fakes;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Tests.Osds;

public sealed class OsdReplaceTests : IAsyncDisposable
{
    private readonly CliFixture _world = new();

    public ValueTask DisposeAsync() => _world.DisposeAsync();

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void An_OSD_that_may_have_the_only_good_replica_is_needed_even_while_it_is_down(bool isUp)
    {
        PgMapping mapping = _world.Cluster.Map.MapPg(new PgId(FakeCluster.PoolId, 0));
        (OsdId good, OsdId bad) = (mapping.Acting[0], mapping.Acting[1]);
        OsdMap map = FakeCluster.WithOsd(_world.Cluster.Map, good.Value, o => o with { Up = isUp });
        PgStat[] stats = CreateStats(map);
        Assert.Null(DecommissionChecker.GetDestroyBlocker(map, good, stats));

        stats[0].ScrubErrors = 1; // It is not yet known which replica is the bad one.
        Assert.Contains("inconsistent replicas", DecommissionChecker.GetDestroyBlocker(map, good, stats), StringComparison.Ordinal);
        stats[0].ScrubErrorsByOsd.Add(new ScrubErrorCount { Osd = bad.Value, Errors = 1 });
        Assert.Contains("inconsistent replicas", DecommissionChecker.GetDestroyBlocker(map, good, stats), StringComparison.Ordinal);
    }

    [Fact]
    public void An_OSD_that_has_all_the_bad_replicas_can_be_replaced()
    {
        OsdMap map = _world.Cluster.Map;
        PgStat[] stats = CreateStats(map);
        stats[0].ScrubErrors = 2;
        stats[0].ScrubErrorsByOsd.Add(new ScrubErrorCount { Osd = stats[0].Acting[0], Errors = 2 });
        Assert.Null(DecommissionChecker.GetDestroyBlocker(map, new OsdId(stats[0].Acting[0]), stats));
    }

    /// <summary>
    /// The OSDs of such a host are still running, so the PGs look healthy. Only the monitors know that it may be shut down.
    /// </summary>
    [Fact]
    public async Task An_OSD_is_not_stopped_if_a_host_in_maintenance_depends_on_it()
    {
        const string Reason = "5 PGs would stop serving (in maintenance already: h2)";
        _world.Monitor.Pgs.AddRange(CreateStats(_world.Cluster.Map));
        _world.Monitor.Safety = static request => request is { Kind: SafetyCheckKind.Stop, Osds: [1] }
            ? new SafetyReply { Reason = Reason }
            : new SafetyReply { Safe = true };
        (int code, _, string error) = await _world.RunAsync("osd", "replace", "1", "--now");
        Assert.Equal(ExitCode.Failed, code);
        ErrorAssert.Printed(ErrorCode.UnsafeToStop, error, Reason);
        Assert.Empty(_world.Monitor.Commands);
    }

    private static PgStat[] CreateStats(OsdMap map) =>
    [
        .. Enumerable.Range(0, (int)map.Pools[FakeCluster.PoolId].PgNum).Select(seed =>
        {
            int[] acting = [.. map.MapPg(new PgId(FakeCluster.PoolId, (uint)seed)).Acting.Select(static o => o.Value)];
            return new PgStat
            {
                Pool = FakeCluster.PoolId, Seed = (uint)seed, State = "active", Acting = { acting }, CompleteReplicas = { acting },
            };
        }),
    ];
}
