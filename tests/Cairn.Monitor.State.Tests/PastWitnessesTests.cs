using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Monitor.State.History;

namespace Cairn.Monitor.State.Tests;

/// <summary>What OSDs know and the monitors do not, the monitors have lost.</summary>
public sealed class PastWitnessesTests
{
    private readonly World _world = World.WithOsds(4);
    private readonly PastWitnesses _witnesses = new();

    [Fact]
    public void An_OSD_with_a_newer_map_or_another_of_the_same_epoch_shows_that_the_past_was_lost()
    {
        MonitorState copy = _world.State;
        _world.CreatePool("later");
        MapPoint newer = _world.Map.Point;
        Hear(copy, 0, copy.Map!.Point);
        Assert.Null(_witnesses.Judge(copy.Map!, "host", nowMs: 0));

        Hear(copy, 1, newer);
        LostPast lost = _witnesses.Judge(copy.Map!, "host", nowMs: 0)!;
        Assert.True(lost.IsBelieved);
        Assert.Contains($"osd.1 knows {newer.Epoch}", lost.Objection, StringComparison.Ordinal);

        MonitorState other = copy.Apply(_world.Log[0]).State; // Nothing changes: the cluster was made before.
        other = other.Apply(new Wire.LogEntry
        {
            StampUnixMs = _world.NowMs,
            Rules = Applying.Rules.Newest,
            Changes = { _world.Change(new Command { ChangeFlags = new ChangeFlags { Set = { "noout" } } }) },
        }).State;
        Assert.Equal(newer.Epoch, other.Epoch);
        Assert.True(PastWitnesses.IsUnknown(other, newer));
        Assert.False(PastWitnesses.IsUnknown(other, copy.Map!.Point));
    }

    /// <summary>It gives up what it has then, so nothing less will do.</summary>
    [Fact]
    public void Who_lacks_a_map_that_OSDs_have_of_the_leader_has_another_history()
    {
        MonitorState copy = _world.State;
        _world.CreatePool("later");
        Assert.Null(_witnesses.Witnessed);
        Hear(_world.State, 0, copy.Map!.Point);
        Assert.Equal(copy.Map.Point, _witnesses.Witnessed);
        Assert.False(PastWitnesses.IsAgainst(copy, "", _witnesses.Witnessed)); // Both know it.

        Hear(_world.State, 1, _world.Map.Point);
        Hear(_world.State, 2, copy.Map.Point);
        Assert.Equal(_world.Map.Point, _witnesses.Witnessed);
        Assert.True(PastWitnesses.IsAgainst(copy, "", _witnesses.Witnessed));
        Assert.False(PastWitnesses.IsAgainst(_world.State, "", _witnesses.Witnessed));
        Assert.False(PastWitnesses.IsAgainst(copy, "osd.3 knows e99", _witnesses.Witnessed)); // The leader may be wrong as well.
        Assert.False(PastWitnesses.IsAgainst(copy, "", null));
    }

    [Fact]
    public void One_that_stands_alone_against_two_other_hosts_is_not_believed_for_ever()
    {
        MapPoint invented = new(new Epoch(1000), 7);
        Hear(_world.State, 0, invented);
        Hear(_world.State, 1, _world.Map.Point, PastWitnesses.DoubtMs);
        Assert.True(_witnesses.Judge(_world.Map, "host", PastWitnesses.DoubtMs)!.IsBelieved); // One against one.
        Hear(_world.State, 2, _world.Map.Point, PastWitnesses.DoubtMs);
        Assert.True(_witnesses.Judge(_world.Map, "host", PastWitnesses.DoubtMs - 1)!.IsBelieved);
        Assert.False(_witnesses.Judge(_world.Map, "host", PastWitnesses.DoubtMs)!.IsBelieved);
        Hear(_world.State, 3, invented, PastWitnesses.DoubtMs);
        Assert.True(_witnesses.Judge(_world.Map, "host", PastWitnesses.DoubtMs)!.IsBelieved);
    }

    [Fact]
    public void Who_was_given_up_speaks_no_more_also_when_his_number_is_gone()
    {
        Hear(_world.State, 0, new MapPoint(new Epoch(1000), 7));
        _world.MarkDown(0);
        _world.Command(new Command { OsdDestroy = new OsdDestroy { Osd = 0, Confirm = true } });
        Assert.Null(_witnesses.Judge(_world.Map, "host", nowMs: 0));
        _world.Command(new Command { OsdRemove = new OsdRemove { Osd = 0, Confirm = true } });
        Assert.Null(_world.Map.Osd(new OsdId(0)));
        Assert.Null(_witnesses.Judge(_world.Map, "host", nowMs: 0));
    }

    [Fact]
    public void Whoever_follows_again_speaks_against_nobody()
    {
        Hear(_world.State, 0, new MapPoint(_world.Map.Epoch.Next, 7));
        _world.CreatePool("p");
        Hear(_world.State, 0, _world.Map.Point);
        Assert.Null(_witnesses.Judge(_world.Map, "host", nowMs: 0));
    }

    /// <summary>Monitors that went on without them would else change nothing for ever.</summary>
    [Fact]
    public void What_an_OSD_knows_can_be_given_up_by_a_person()
    {
        Hear(_world.State, 2, new MapPoint(new Epoch(1000), 7));
        LostPast lost = _witnesses.Judge(_world.Map, "host", nowMs: 0)!;
        Wire.Change Destroy(int osd, bool confirm) =>
            _world.Change(new Command { OsdDestroy = new OsdDestroy { Osd = osd, Confirm = confirm } });

        Assert.True(lost.IsGivenUpBy(Destroy(2, confirm: true)));
        Assert.True(lost.IsGivenUpBy(_world.Change(new Command { OsdDown = new OsdDown { Osds = { 2 } } })));
        Assert.False(lost.IsGivenUpBy(Destroy(2, confirm: false)));
        Assert.False(lost.IsGivenUpBy(Destroy(1, confirm: true)));
        Assert.False(lost.IsGivenUpBy(_world.Change(new Command { OsdDown = new OsdDown { Osds = { 1, 2 } } })));
        Assert.False(lost.IsGivenUpBy(new Wire.Change { Expire = new Wire.Expire() }));
    }

    private void Hear(MonitorState state, int osd, MapPoint newest, long nowMs = 0) =>
        _witnesses.Hear(state, new OsdId(osd), newest, nowMs);
}
