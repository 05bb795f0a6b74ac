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

public sealed class LastWordsTests : IDisposable
{
    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("cairn-words-");

    public void Dispose() => _folder.Delete(recursive: true);

    [Fact]
    public void What_a_monitor_says_as_it_ends_is_kept_until_it_is_missed_and_forgotten_when_it_is_back()
    {
        string conf = Path.Combine(_folder.FullName, "cairn.conf");
        File.WriteAllText(
            conf, $"[global]\nfsid = {Guid.NewGuid()}\n[mon.a]\nmon_addr = 10.0.0.1:3300\nmon_raft_addr = 10.0.0.1:3301\n");
        StateFeed feed = new();
        feed.Publish(MonitorState.Empty with
        {
            Map = new OsdMap
            {
                Fsid = Guid.Empty,
                Crush = Crush.CrushMap.CreateDefault(),
                Epoch = new Epoch(1),
                Monitors = MonitorMap.Of([Entry("a", host: 1), Entry("b", host: 2)]),
            },
        });
        Clock clock = new();
        LastWordsBook words = new(feed, new MemberDirectory(MonitorSettings.From(KnownOptions.LoadConfig(conf, "mon.a")), feed), clock);

        words.Add(EntityName.Monitor("b"), "its disk is full");
        words.ForgetMonitors(); // Nobody has noticed yet.
        Assert.Equal("its disk is full", words.Words["mon.b"].Reason);
        clock.Now += TimeSpan.FromMinutes(1);
        words.ForgetMonitors();
        Assert.Empty(words.Words);
    }

    private static MonitorEntry Entry(string name, int host) => new(name, $"10.0.0.{host}:3300", $"10.0.0.{host}:3301");

    private sealed class Clock : TimeProvider
    {
        public DateTimeOffset Now { get; set; } = new(2026, 1, 1, 0, 0, 0, TimeSpan.Zero);

        public override DateTimeOffset GetUtcNow() => Now;
    }
}
