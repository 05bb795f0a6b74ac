using Cairn.Common;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Monitors;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Service;
using Cairn.Monitor.State;

namespace Cairn.Monitor.Tests;

public sealed class ExitReportRegistryTests : IDisposable
{
    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("cairn-words-");

    public void Dispose() => _directory.Delete(recursive: true);

    [Fact]
    public void The_exit_report_of_a_monitor_is_kept_for_a_grace_period_and_cleared_once_it_is_back()
    {
        string conf = Path.Combine(_directory.FullName, "cairn.conf");
        File.WriteAllText(
            conf,
            $"[global]\nfsid = {Guid.NewGuid()}\n[mon.a]\nmon_addr = 10.0.0.1:3300\nmon_raft_addr = 10.0.0.1:3301\n"
        );
        StateFeed feed = new();
        feed.Publish(
            MonitorState.Empty with
            {
                Map = new OsdMap
                {
                    Fsid = Guid.Empty,
                    Crush = Crush.CrushMap.CreateDefault(),
                    Epoch = new Epoch(1),
                    Monitors = MonitorMap.Create([CreateEntry("a", host: 1), CreateEntry("b", host: 2)]),
                },
            }
        );
        FakeClock time = new();
        ExitReportRegistry registry = new(
            feed,
            new MonitorMembership(MonitorSettings.From(KnownOptions.LoadConfig(conf, "mon.a")), feed),
            time
        );

        registry.Add(EntityName.Monitor("b"), "its disk is full");
        registry.ClearMonitorReports(); // The monitor is not out of quorum yet.
        Assert.Equal("its disk is full", registry.Reports["mon.b"].Reason);
        time.Now += TimeSpan.FromMinutes(1);
        registry.ClearMonitorReports();
        Assert.Empty(registry.Reports);
    }

    private static MonitorEntry CreateEntry(string name, int host) =>
        new(name, $"10.0.0.{host}:3300", $"10.0.0.{host}:3301");

    private sealed class FakeClock : TimeProvider
    {
        public DateTimeOffset Now { get; set; } = new(2026, 1, 1, 0, 0, 0, TimeSpan.Zero);

        public override DateTimeOffset GetUtcNow() => Now;
    }
}
