using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

/// <summary>Tests the snapshots that the monitors create and remove automatically.</summary>
public sealed class ScheduleTests
{
    private const long Minute = 60_000;
    private const long Hour = 60 * Minute;

    private readonly World _world = World.WithOsds(3);

    public ScheduleTests()
    {
        _world.CreatePool("vms");
        _world.NowMs = new DateTimeOffset(2026, 1, 5, 9, 30, 0, TimeSpan.Zero).ToUnixTimeMilliseconds(); // A Monday.
    }

    private SnapshotSchedule Schedule => _world.Map.SnapshotSchedules[new NamespaceId(1, "a")];

    [Fact]
    public void Each_rule_retains_the_first_snapshot_of_its_most_recent_periods()
    {
        SetSchedule("a", "hourly=3", "daily=2", "weekly=2");
        for (int i = 0; i < 24 * 10; i++)
        {
            AdvanceTime(Hour);
        }

        // Ten days later, on Thursday at 9:30, three hourly, two daily and two weekly snapshots remain. The second
        // weekly one is from the start of the schedule's second week.
        Assert.Equal(
            ["01-05 10:30", "01-12 00:30", "01-14 00:30", "01-15 00:30", "01-15 07:30", "01-15 08:30", "01-15 09:30"],
            _world
                .Map.GetSnapshots(1, "a")
                .All.Select(static s =>
                    DateTimeOffset
                        .FromUnixTimeMilliseconds(s.CreatedUnixMs)
                        .ToString("MM-dd HH:mm", CultureInfo.InvariantCulture)
                )
        );
    }

    [Fact]
    public void All_due_snapshots_share_one_point_in_time_and_a_duplicate_proposal_is_harmless()
    {
        SetSchedule("a", "hourly=3");
        SetSchedule("b", "hourly=3");
        _world.Apply(
            new Change { SnapshotsDue = new SnapshotsDue() },
            new Change { SnapshotsDue = new SnapshotsDue() }
        );
        Assert.Equal(1ul, Assert.Single(_world.Map.GetSnapshots(1, "a").All).Id);
        Assert.Equal(1ul, Assert.Single(_world.Map.GetSnapshots(1, "b").All).Id);
        _world.NowMs += Minute;
        Assert.Empty(SnapshotScheduleEvaluator.FindDueSchedules(_world.Map, _world.State.Volumes, _world.NowMs));
    }

    [Fact]
    public void Manual_and_detached_snapshots_are_kept()
    {
        SetSchedule("a", "hourly=1");
        AdvanceTime(0);
        ulong first = Schedule.SnapshotIds[0];
        Assert.Equal(CommandStatus.Ok, Detach("a", first).Status);
        ulong own = _world
            .Command(
                new Command
                {
                    SnapshotCreate = new SnapshotCreate
                    {
                        Namespaces =
                        {
                            new NamespaceName { Pool = 1, Namespace = "a" },
                        },
                    },
                }
            )
            .Snapshot;
        AdvanceTime(Hour);
        AdvanceTime(Hour);
        Assert.Equal(
            [first, own, Schedule.SnapshotIds[0]],
            _world.Map.GetSnapshots(1, "a").All.Select(static s => s.Id)
        );
        Assert.Equal(CommandStatus.NotFound, Detach("a", 999).Status);
    }

    /// <summary>The clock is briefly a year ahead, and is then corrected.</summary>
    [Fact]
    public void A_wall_clock_jump_loses_few_snapshots_and_does_not_stop_the_schedule()
    {
        SetSchedule("a", "hourly=10");
        for (int i = 0; i < 10; i++)
        {
            AdvanceTime(Hour);
        }

        _world.WallAheadMs = 365 * 24 * Hour;
        AdvanceTime(Hour);
        _world.WallAheadMs = 0;
        AdvanceTime(Hour);
        AdvanceTime(Hour);
        Assert.Equal(10, _world.Map.GetSnapshots(1, "a").Count);
        Assert.Equal(_world.NowMs, Schedule.LastUnixMs);
    }

    [Fact]
    public void A_monitor_with_a_slightly_lagging_clock_does_not_create_a_duplicate_snapshot()
    {
        SetSchedule("a", "hourly=3");
        AdvanceTime(Hour - (30 * Minute)); // On the hour.
        int count = _world.Map.GetSnapshots(1, "a").Count;
        Assert.Empty(SnapshotScheduleEvaluator.FindDueSchedules(_world.Map, _world.State.Volumes, _world.NowMs - 1000));
        Assert.Equal(1, count);
    }

    [Fact]
    public void Removing_a_schedule_keeps_its_snapshots()
    {
        SetSchedule("a", "hourly=1");
        AdvanceTime(0);
        AdvanceTime(Hour);
        Assert.Equal([2ul], _world.Map.GetSnapshots(1, "a").All.Select(static s => s.Id));
        SetSchedule("a");
        AdvanceTime(Hour);
        Assert.Equal([2ul], _world.Map.GetSnapshots(1, "a").All.Select(static s => s.Id));
        Assert.Empty(_world.Map.SnapshotSchedules);
    }

    [Theory]
    [InlineData("hourly=24", 3600u, 0u, 24u)]
    [InlineData("weekly=4", 604800u, 0u, 4u)]
    [InlineData("yearly=5", 0u, 12u, 5u)]
    [InlineData("15m=8", 900u, 0u, 8u)]
    [InlineData("10s=3", 10u, 0u, 3u)]
    public void A_retention_rule_round_trips_through_its_text_form(string text, uint seconds, uint months, uint count)
    {
        Assert.True(RetentionRule.TryParse(text, out RetentionRule rule));
        Assert.Equal(new RetentionRule(seconds, months, count), rule);
        Assert.Equal(text, rule.ToString());
    }

    [Theory]
    [InlineData("hourly")]
    [InlineData("hourly=0")]
    [InlineData("hourly=-1")]
    [InlineData("9s=3")]
    [InlineData("m=3")]
    [InlineData("99999999999d=1")]
    [InlineData("4294967295w=1")]
    [InlineData("")]
    public void An_invalid_retention_rule_is_rejected(string text) => Assert.False(RetentionRule.TryParse(text, out _));

    private void AdvanceTime(long ms)
    {
        _world.NowMs += ms;
        if (
            SnapshotScheduleEvaluator
                .FindDueSchedules(_world.Map, _world.State.Volumes, _world.NowMs + _world.WallAheadMs)
                .Any()
        )
        {
            _world.Apply(new Change { SnapshotsDue = new SnapshotsDue() });
        }
    }

    private void SetSchedule(string ns, params string[] rules)
    {
        var command = new SnapshotScheduleSet
        {
            Namespace = new NamespaceName { Pool = 1, Namespace = ns },
        };
        command.Rules.AddRange(
            rules.Select(static text =>
            {
                Assert.True(RetentionRule.TryParse(text, out RetentionRule rule));
                return SnapshotScheduleCodec.ToWire(rule);
            })
        );
        Assert.Equal(CommandStatus.Ok, _world.Command(new Command { SnapshotScheduleSet = command }).Status);
    }

    private ChangeResult Detach(string ns, ulong snapshot) =>
        _world.Command(
            new Command
            {
                SnapshotDetach = new SnapshotDetach
                {
                    Namespace = new NamespaceName { Pool = 1, Namespace = ns },
                    Snapshot = snapshot,
                },
            }
        );
}
