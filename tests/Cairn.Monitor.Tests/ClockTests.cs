using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Leadership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Liveness;

namespace Cairn.Monitor.Tests;

/// <summary>
/// Tests that only elapsed time counts. The wall clock may jump, for example when a host first synchronizes with its
/// time server.
/// </summary>
public sealed class ClockTests
{
    private readonly JumpingClock _time = new();
    private readonly OsdMap _map = new()
    {
        Fsid = Guid.Empty,
        Crush = CrushMap.CreateDefault(),
        Epoch = new Epoch(5),
        Osds =
        [
            .. Enumerable
                .Range(0, 3)
                .Select(_ => new Maps.OsdState
                {
                    Uuid = Guid.NewGuid(),
                    Up = true,
                    New = false,
                    Weight = Maps.OsdState.FullWeight,
                }),
        ],
    };

    [Fact]
    public void Setting_the_clock_forward_does_not_make_OSDs_appear_silent()
    {
        LeaderState leaderState = new(_time);
        leaderState.BeginTerm(1);
        Assert.Empty(leaderState.EvaluateFailures(_map, new LivenessOptions()));
        for (int osd = 0; osd < 3; osd++)
        {
            leaderState.RecordStats(_map, new OsdStat { Osd = osd }, []);
        }

        _time.Jump(TimeSpan.FromHours(1));
        Assert.Empty(leaderState.EvaluateFailures(_map, new LivenessOptions()));

        // The monitor was suspended, and the reports sent in the meantime are waiting to be read.
        _time.Advance(TimeSpan.FromHours(1));
        Assert.Empty(leaderState.EvaluateFailures(_map, new LivenessOptions()));
        int rounds = 0;
        while (leaderState.EvaluateFailures(_map, new LivenessOptions()).Length < 3)
        {
            _time.Advance(TimeSpan.FromMilliseconds(500));
            Assert.True(++rounds <= 40);
        }
    }

    /// <summary>
    /// Regression test: a ten-minute blocklist entry expired after five seconds, because the next leader's wall clock
    /// was ahead.
    /// </summary>
    [Theory]
    [InlineData(700)]
    [InlineData(-700)]
    public void Cluster_time_continues_regardless_of_the_wall_clock(int aheadSeconds)
    {
        StateFeed feed = new();
        ClusterClock clock = new(feed, _time);
        _time.Jump(TimeSpan.FromSeconds(aheadSeconds));
        feed.Publish(MonitorState.Empty with { ClockMs = 1_000_000 });
        clock.OnEntryApplied();
        _time.Advance(TimeSpan.FromMinutes(5)); // Another monitor is the leader and has nothing to write.
        Assert.Equal(1_300_000, clock.NowMs);
        _time.Jump(TimeSpan.FromHours(2));
        Assert.Equal(1_300_000, clock.NowMs);
    }

    [Fact]
    public void The_own_entries_of_a_leader_do_not_slow_down_cluster_time()
    {
        StateFeed feed = new();
        ClusterClock clock = new(feed, _time);
        feed.Publish(MonitorState.Empty with { ClockMs = 1_000_000 });
        for (int i = 0; i < 100; i++)
        {
            long stamp = clock.NowMs;
            _time.Advance(TimeSpan.FromMilliseconds(10)); // The time until the entry is committed.
            feed.Publish(MonitorState.Empty with { ClockMs = stamp });
            clock.OnEntryApplied();
        }

        Assert.Equal(1_001_000, clock.NowMs);
    }

    private sealed class JumpingClock : TimeProvider
    {
        private DateTimeOffset _wall = new(2026, 1, 1, 0, 0, 0, TimeSpan.Zero);
        private long _ticks = 1_000_000_000;

        public override long TimestampFrequency => TimeSpan.TicksPerSecond;

        public override long GetTimestamp() => _ticks;

        public override DateTimeOffset GetUtcNow() => _wall;

        public void Jump(TimeSpan by) => _wall += by;

        public void Advance(TimeSpan time)
        {
            _wall += time;
            _ticks += time.Ticks;
        }
    }
}
