using Cairn.Maps.Commands;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Crashes;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class CrashReportTests
{
    private readonly World _world = World.WithOsds(3);

    [Fact]
    public void A_crash_is_reported_until_it_is_archived_or_two_weeks_have_passed()
    {
        ReportCrash("osd.1", 1);
        ReportCrash("osd.1", 1); // The daemon did not receive the reply.
        ReportCrash("mon.a", 2);
        HealthCheck check = Assert.Single(EvaluateHealth(nowMs: 0).Checks, static c => c.Code == "RECENT_CRASH");
        Assert.Equal(("mon.a, osd.1 crashed recently", 2ul), (check.Summary, check.Count));
        Assert.Contains("cairn crash archive osd.1-1", RemedyTests.Render(check), StringComparison.Ordinal);
        Assert.DoesNotContain(EvaluateHealth(nowMs: 15L * 86_400_000).Checks, static c => c.Code == "RECENT_CRASH");

        Assert.Equal(CommandStatus.NotFound, Archive("osd.1-1", "osd.7-1").Status);
        Assert.Equal("archived 1 crash report(s)", Archive("osd.1-1").Message);
        Assert.Equal(
            "mon.a crashed recently",
            Assert.Single(EvaluateHealth(nowMs: 0).Checks, static c => c.Code == "RECENT_CRASH").Summary
        );
        Archive();
        Assert.All(MonitorStateCodec.Decode(MonitorStateCodec.Encode(_world.State)).Crashes.Reports, static r =>
            Assert.True(r.Archived)
        );
        Assert.Equal(2, _world.State.Crashes.Reports.Count);
    }

    [Fact]
    public void A_daemon_in_a_crash_loop_does_not_displace_other_reports()
    {
        ReportCrash("osd.1", 1);
        for (int i = 0; i < 200; i++)
        {
            ReportCrash("osd.2", i);
        }

        Assert.InRange(_world.State.Crashes.Reports.Count, 20, 100);
        Assert.Equal("osd.1-1", _world.State.Crashes.Reports[0].Id);
        Assert.Equal("osd.2-199", _world.State.Crashes.Reports[^1].Id);
    }

    [Fact]
    public void A_crash_report_is_truncated_to_the_size_limits()
    {
        CrashReport original = new()
        {
            Id = "osd.1-1",
            Reason = new string('a', 100_000),
            Stack = new string('b', 100_000),
            CrashCount = 3,
        };
        original.Log.AddRange(Enumerable.Range(0, 1000).Select(static i => $"{i} {new string('c', 1000)}"));
        CrashReport limited = CrashReportStore.ApplyLimits(original);
        Assert.InRange(limited.CalculateSize(), 10_000, 30_000);
        Assert.StartsWith("999 ", limited.Log[^1], StringComparison.Ordinal);
        Assert.Equal(("osd.1-1", 3u), (limited.Id, limited.CrashCount));
    }

    private void ReportCrash(string daemon, int number) =>
        _world.Apply(
            new Change
            {
                Crash = new CrashReport
                {
                    Id = $"{daemon}-{number}",
                    Daemon = daemon,
                    UnixMs = number,
                    Reason = "a bug",
                },
            }
        );

    private ChangeResult Archive(params string[] ids) =>
        _world.Command(new Command { CrashArchive = new CrashArchive { Ids = { ids } } });

    private HealthReport EvaluateHealth(long nowMs) =>
        HealthEvaluator.Evaluate(
            new HealthInput(_world.State, _world.Map, [], new ClusterStats(), ["a"], ["a"], 3, 60_000)
            {
                NowUnixMs = nowMs,
            }
        );
}
