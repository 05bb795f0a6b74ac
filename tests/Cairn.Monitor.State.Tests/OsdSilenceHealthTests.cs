using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Tests;

public sealed class OsdSilenceHealthTests
{
    private readonly World _world = World.WithOsds(3);
    private readonly ClusterStats _stats = new();

    [Theory]
    [InlineData(500, 7000)]
    [InlineData(5000, 7000)]
    [InlineData(10_000, 12_000)]
    public void Health_warns_once_every_OSD_that_is_up_has_missed_a_report(ulong intervalMs, long limitMs)
    {
        Assert.False(IsRaised(nowMs: 60_000));

        _world.MarkDown(2);
        Report(osd: 0, intervalMs, nowMs: 0);
        Report(osd: 1, intervalMs, nowMs: 1000);
        Assert.False(IsRaised(1000 + limitMs));
        Assert.True(IsRaised(1001 + limitMs));

        Report(osd: 0, intervalMs, nowMs: 20_000);
        Assert.False(IsRaised(nowMs: 20_001));
    }

    private void Report(int osd, ulong intervalMs, long nowMs)
    {
        OsdStat stat = new()
        {
            Osd = osd,
            UpFrom = _world.Osd(osd).UpFrom.Value,
            ReportIntervalMs = intervalMs,
        };
        _stats.Record(_world.Map, stat, [], nowMs);
    }

    private bool IsRaised(long nowMs)
    {
        HealthInput input = new(_world.State, _world.Map, [], _stats, ["a"], ["a"], 3, nowMs) { StatsNowMs = nowMs };
        return HealthEvaluator.Evaluate(input).Checks.Any(static check => check.Code == "OSD_NOT_REPORTING");
    }
}
