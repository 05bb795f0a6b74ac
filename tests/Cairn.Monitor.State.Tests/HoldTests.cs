using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class HoldTests
{
    private const ulong SameProcess = 1;
    private const ulong NewProcess = 2;

    private readonly World _world = World.WithOsds(3);
    private readonly OsdLivenessTracker _tracker = new();
    private readonly ClusterStats _stats = new();

    [Fact]
    public void An_OSD_that_restarts_after_a_power_failure_does_not_wait_for_its_witnesses()
    {
        MarkDown(0, witnesses: [1, 2]);
        Assert.True(Boot(0, NewProcess));
    }

    [Fact]
    public void A_running_OSD_boots_only_when_it_has_reached_every_witness()
    {
        MarkDown(0, witnesses: [1, 2]);
        Assert.False(Boot(0, SameProcess, reached: [1]));
        Assert.Equal([new OsdId(2)], _world.Osd(0).Hold!.Witnesses);

        Assert.True(Boot(0, SameProcess, reached: [2]));
        Assert.Null(_world.Osd(0).Hold);
    }

    [Fact]
    public void A_repeated_refusal_creates_no_epoch()
    {
        Hold(0, witnesses: [1]);
        Epoch epoch = _world.Map.Epoch;
        Assert.False(Boot(0, SameProcess));
        Assert.Equal(epoch, _world.Map.Epoch);
    }

    [Fact]
    public void A_held_OSD_that_restarts_stays_down_and_publishes_its_new_address()
    {
        Hold(0, witnesses: [1]);
        OsdBooted boot = World.CreateBoot(0, NewProcess);
        boot.HeartbeatAddress = "10.9.9.9:6800";
        _world.Apply(new Change { OsdBooted = boot });

        Assert.False(_world.Osd(0).Up);
        Assert.Equal("10.9.9.9:6800", _world.Osd(0).HeartbeatAddress);
    }

    [Fact]
    public void The_OSDs_that_are_up_take_the_place_of_a_witness_that_was_removed()
    {
        Hold(0, witnesses: [2]);
        _world.MarkDown(2);
        _world.State = _world.State with { Map = _world.Map with { Osds = _world.Map.Osds.SetItem(2, null) } };

        Assert.Equal([new OsdId(1)], HoldPolicy.GetRequiredPeers(_world.Map, new OsdId(0)));
    }

    [Fact]
    public void The_nodown_flag_ends_a_hold()
    {
        Hold(0, witnesses: [1]);
        _world.Command(new Command { ChangeFlags = new ChangeFlags { Set = { "nodown" } } });
        Assert.True(Boot(0, SameProcess));
    }

    [Theory]
    [InlineData(2, true)]
    [InlineData(1, false)] // With a min_size of 1, the witness is serving the PGs.
    public void Two_held_hosts_replace_a_single_witness_unless_it_serves_most_PGs(int minSize, bool isReplaced)
    {
        _world.CreatePool("p", size: 3);
        Pool pool = _world.Map.Pools.Values.Single() with { MinSize = minSize };
        _world.State = _world.State with { Map = _world.Map with { Pools = _world.Map.Pools.SetItem(pool.Id, pool) } };
        Hold(0, witnesses: [2]);
        Hold(1, witnesses: [2]);
        Assert.False(Boot(0, SameProcess, reached: [1]));

        Boot(1, SameProcess, reached: [0]);
        Assert.Equal([isReplaced, isReplaced, !isReplaced], _world.Map.Osds.Select(static osd => osd!.Up));
    }

    [Fact]
    public void One_end_of_a_single_broken_link_is_marked_down()
    {
        OsdMarkDown markDown = Assert.Single(KeepReporting(reporter: 0, target: 1, isTargetRunning: true));
        Assert.Equal(1, markDown.Osd);
        Assert.Equal([0], markDown.Witnesses);
    }

    [Fact]
    public void A_link_to_a_silent_OSD_is_not_considered_broken() =>
        Assert.Empty(KeepReporting(reporter: 1, target: 0, isTargetRunning: false));

    [Fact]
    public void An_OSD_cannot_have_its_peers_marked_down_one_after_another()
    {
        _world.State = World.WithOsds(4).State;
        Hold(1, witnesses: [0]);

        OsdMarkDown markDown = Assert.Single(KeepReporting(reporter: 0, target: 2, isTargetRunning: true));
        Assert.Equal(0, markDown.Osd);
    }

    [Fact]
    public void An_OSD_cannot_take_down_every_peer_that_restarts()
    {
        _world.State = World.WithOsds(6).State;
        Hold(1, witnesses: [0]);
        Hold(2, witnesses: [0]);
        _world.MarkDown(3);
        Assert.True(Boot(3, NewProcess));

        OsdMarkDown markDown = Assert.Single(KeepReporting(reporter: 3, target: 0, isTargetRunning: true));
        Assert.Equal(0, markDown.Osd);
    }

    [Fact]
    public void A_hold_counts_against_its_only_witness_before_it_is_confirmed()
    {
        _world.State = World.WithOsds(4).State;
        MarkDown(1, witnesses: [0]);

        OsdMarkDown markDown = Assert.Single(KeepReporting(reporter: 0, target: 2, isTargetRunning: true));
        Assert.Equal(0, markDown.Osd);
    }

    [Fact]
    public void A_new_disk_does_not_inherit_the_hold_of_the_old_one()
    {
        Hold(0, witnesses: [1]);
        _world.Command(
            new Command
            {
                OsdDestroy = new OsdDestroy { Osd = 0, Confirm = true },
            }
        );
        Assert.Null(_world.Osd(0).Hold);
    }

    /// <summary>Repeats a failure report for 15 seconds, and returns the first decision that the leader makes.</summary>
    private OsdMarkDown[] KeepReporting(int reporter, int target, bool isTargetRunning)
    {
        Epoch upFrom = _world.Osd(target).UpFrom;
        var report = new FailureReport(
            new OsdId(reporter),
            _world.Osd(reporter).UpFrom,
            new OsdId(target),
            upFrom,
            FailureKind.NoResponse,
            FailedForMs: 6000
        );
        for (int second = 0; second < 15; second++)
        {
            _world.NowMs += 1000;
            _tracker.AddFailureReport(_world.Map, report, _world.NowMs);
            if (isTargetRunning)
            {
                _stats.Record(_world.Map, new OsdStat { Osd = target, UpFrom = upFrom.Value }, [], _world.NowMs);
            }

            OsdMarkDown[] markDowns = [.. _tracker.Evaluate(_world.Map, _stats, new LivenessOptions(), _world.NowMs)];
            if (markDowns.Length > 0)
            {
                return markDowns;
            }
        }

        return [];
    }

    private void Hold(int osd, int[] witnesses)
    {
        MarkDown(osd, witnesses);
        Assert.False(Boot(osd, SameProcess));
    }

    private void MarkDown(int osd, int[] witnesses)
    {
        var markDown = new OsdMarkDown
        {
            Osd = osd,
            UpFrom = _world.Osd(osd).UpFrom.Value,
            Witnesses = { witnesses },
        };
        _world.Apply(new Change { OsdMarkDown = markDown });
    }

    private bool Boot(int osd, ulong incarnation, int[]? reached = null)
    {
        OsdBooted boot = World.CreateBoot(osd, incarnation);
        boot.Reached.AddRange(reached ?? []);
        boot = _tracker.WithAllies(_world.Map, boot, _world.NowMs);
        _world.Apply(new Change { OsdBooted = boot });
        return _world.Osd(osd).Up;
    }
}
