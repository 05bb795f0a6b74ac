using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Monitor.State.History;

namespace Cairn.Monitor.State.Tests;

/// <summary>Tests the detection of maps that OSDs have but the monitors have lost.</summary>
public sealed class HistoryLossDetectorTests
{
    private readonly World _world = World.WithOsds(4);
    private readonly HistoryLossDetector _detector = new();

    [Fact]
    public void An_OSD_with_a_newer_map_or_a_different_map_of_the_same_epoch_indicates_lost_history()
    {
        MonitorState backup = _world.State;
        _world.CreatePool("later");
        MapVersion newer = _world.Map.Version;
        RecordReport(backup, 0, backup.Map!.Version);
        Assert.Null(_detector.Evaluate(backup.Map!, "host", nowMs: 0));

        RecordReport(backup, 1, newer);
        LostHistory lost = _detector.Evaluate(backup.Map!, "host", nowMs: 0)!;
        Assert.True(lost.IsConfirmed);
        Assert.Contains($"osd.1 has map epoch {newer.Epoch}", lost.RefusalReason, StringComparison.Ordinal);

        // This changes nothing, because the cluster already exists.
        _world.State = backup.Apply(_world.Log[0]).State;
        _world.Command(new Command { ChangeFlags = new ChangeFlags { Set = { "noout" } } });
        MonitorState other = _world.State;
        Assert.Equal(newer.Epoch, other.Epoch);
        Assert.True(HistoryLossDetector.IsUnknownMap(other, newer));
        Assert.False(HistoryLossDetector.IsUnknownMap(other, backup.Map!.Version));
    }

    [Fact]
    public void A_history_is_confirmed_by_more_than_half_of_the_OSDs_that_are_in()
    {
        RecordReport(_world.State, 0, _world.Map.Version);
        RecordReport(_world.State, 1, _world.Map.Version);
        Assert.False(_detector.IsConfirmedByMajority(_world.Map));
        _world.Command(new Command { OsdOut = new OsdOut { Osds = { 3 } } });
        Assert.True(_detector.IsConfirmedByMajority(_world.Map));
    }

    /// <summary>The monitor discards its state in that case, so the evidence must be conclusive.</summary>
    [Fact]
    public void A_monitor_has_diverged_if_it_lacks_a_map_of_the_leader_that_OSDs_have()
    {
        MonitorState backup = _world.State;
        _world.CreatePool("later");
        Assert.Null(_detector.LatestConfirmedMap);
        RecordReport(_world.State, 0, backup.Map!.Version);
        Assert.Equal(backup.Map.Version, _detector.LatestConfirmedMap);
        Assert.False(HistoryLossDetector.HasDiverged(backup, "", _detector.LatestConfirmedMap)); // Both have this map.

        RecordReport(_world.State, 1, _world.Map.Version);
        RecordReport(_world.State, 2, backup.Map.Version);
        Assert.Equal(_world.Map.Version, _detector.LatestConfirmedMap);
        Assert.True(HistoryLossDetector.HasDiverged(backup, "", _detector.LatestConfirmedMap));
        Assert.False(HistoryLossDetector.HasDiverged(_world.State, "", _detector.LatestConfirmedMap));
        // The leader may be wrong as well.
        Assert.False(HistoryLossDetector.HasDiverged(backup, "osd.3 has map e99", _detector.LatestConfirmedMap));
        Assert.False(HistoryLossDetector.HasDiverged(backup, "", null));
    }

    [Fact]
    public void A_single_OSD_is_eventually_overruled_by_two_other_hosts()
    {
        MapVersion invented = new(new Epoch(1000), 7);
        RecordReport(_world.State, 0, invented);
        RecordReport(_world.State, 1, _world.Map.Version, HistoryLossDetector.ConfirmationTimeoutMs);

        // One against one.
        Assert.True(_detector.Evaluate(_world.Map, "host", HistoryLossDetector.ConfirmationTimeoutMs)!.IsConfirmed);
        RecordReport(_world.State, 2, _world.Map.Version, HistoryLossDetector.ConfirmationTimeoutMs);
        Assert.True(_detector.Evaluate(_world.Map, "host", HistoryLossDetector.ConfirmationTimeoutMs - 1)!.IsConfirmed);
        Assert.False(_detector.Evaluate(_world.Map, "host", HistoryLossDetector.ConfirmationTimeoutMs)!.IsConfirmed);
        RecordReport(_world.State, 3, invented, HistoryLossDetector.ConfirmationTimeoutMs);
        Assert.True(_detector.Evaluate(_world.Map, "host", HistoryLossDetector.ConfirmationTimeoutMs)!.IsConfirmed);
    }

    [Fact]
    public void The_report_of_a_destroyed_OSD_is_ignored_even_after_its_ID_is_removed()
    {
        RecordReport(_world.State, 0, new MapVersion(new Epoch(1000), 7));
        _world.MarkDown(0);
        _world.Command(
            new Command
            {
                OsdDestroy = new OsdDestroy { Osd = 0, Confirm = true },
            }
        );
        Assert.Null(_detector.Evaluate(_world.Map, "host", nowMs: 0));
        _world.Command(
            new Command
            {
                OsdRemove = new OsdRemove { Osd = 0, Confirm = true },
            }
        );
        Assert.Null(_world.Map.GetOsd(new OsdId(0)));
        Assert.Null(_detector.Evaluate(_world.Map, "host", nowMs: 0));
    }

    [Fact]
    public void An_OSD_that_follows_the_monitors_again_no_longer_counts_as_a_witness()
    {
        RecordReport(_world.State, 0, new MapVersion(_world.Map.Epoch.Next, 7));
        _world.CreatePool("p");
        RecordReport(_world.State, 0, _world.Map.Version);
        Assert.Null(_detector.Evaluate(_world.Map, "host", nowMs: 0));
    }

    /// <summary>Otherwise monitors that continued without those OSDs would refuse all changes forever.</summary>
    [Fact]
    public void An_administrator_can_discard_the_history_of_an_OSD()
    {
        RecordReport(_world.State, 2, new MapVersion(new Epoch(1000), 7));
        LostHistory lost = _detector.Evaluate(_world.Map, "host", nowMs: 0)!;
        Wire.Change Destroy(int osd, bool confirm) =>
            _world.Change(
                new Command
                {
                    OsdDestroy = new OsdDestroy { Osd = osd, Confirm = confirm },
                }
            );

        Assert.True(lost.IsDiscardedBy(Destroy(2, confirm: true)));
        Assert.True(lost.IsDiscardedBy(_world.Change(new Command { OsdDown = new OsdDown { Osds = { 2 } } })));
        Assert.False(lost.IsDiscardedBy(Destroy(2, confirm: false)));
        Assert.False(lost.IsDiscardedBy(Destroy(1, confirm: true)));
        Assert.False(lost.IsDiscardedBy(_world.Change(new Command { OsdDown = new OsdDown { Osds = { 1, 2 } } })));
        Assert.False(lost.IsDiscardedBy(new Wire.Change { Expire = new Wire.Expire() }));
    }

    private void RecordReport(MonitorState state, int osd, MapVersion newest, long nowMs = 0) =>
        _detector.RecordReport(state, new OsdId(osd), newest, nowMs);
}
