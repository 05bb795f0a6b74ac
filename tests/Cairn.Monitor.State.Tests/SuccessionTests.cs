using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.Rescue;

namespace Cairn.Monitor.State.Tests;

/// <summary>Monitors were lost. Whoever takes their place goes on from what the OSDs have acted by.</summary>
public sealed class SuccessionTests
{
    private static readonly MonitorEntry Only = new("b", "10.0.0.2:3300", "10.0.0.2:3301");

    private readonly World _world = World.WithOsds(4);
    private readonly List<OsdMap> _maps = [];

    public SuccessionTests()
    {
        _maps.Add(_world.Map);
        Do(new Command { ConfigSet = new ConfigSet { Section = "osd", Name = "osd_max_backfills", Value = "2" } });
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void All_that_was_made_since_the_backup_stays_and_the_epochs_go_on(bool hasBackup)
    {
        MonitorState backup = hasBackup ? _world.State : MonitorState.Empty;
        Do(new Command { PoolCreate = new PoolCreate { Name = "new", Size = 3, PgNum = 8 } });
        Do(new Command { OsdOut = new OsdOut { Osds = { 3 } } });
        OsdMap newest = _world.Map;

        MonitorState made = Found(1).Succeed(backup);

        Assert.Equal(newest with { Epoch = newest.Epoch.Next, Parent = newest.Digest, Monitors = made.Map!.Monitors }, made.Map);
        Assert.Equal([Only], made.Map.Monitors.Members);
        Assert.True(made.Map.Monitors.Version > newest.Monitors.Version);
        Assert.Equal(hasBackup ? 1 : 0, made.Config.Count);
        Assert.All(_maps.Skip(1), map => Assert.True(Lineage.Descends(map, made.Map, made.Digests.Near(map.Epoch))));
        // An OSD that is some epochs behind takes them one by one: it need not load its PGs anew.
        OsdMap behind = _maps[1];
        while (behind.Epoch < made.Epoch)
        {
            Assert.True(made.History.TryGetDelta(behind.Epoch.Next, out ReadOnlyMemory<byte> delta));
            behind = behind.Apply(OsdMapIncremental.Decode(delta.Span));
        }

        Assert.Equal(made.Map.Digest, behind.Digest);
        Assert.Equal(made.Map.Digest, SnapshotCodec.Decode(SnapshotCodec.Encode(made)).Map!.Digest);
    }

    /// <summary>Objects may be kept under numbers that only the lost monitors knew of, the first ever among them.</summary>
    [Theory]
    [InlineData(true, true)]
    [InlineData(true, false)]
    [InlineData(false, true)]
    public void No_snapshot_gets_a_number_that_the_lost_monitors_may_have_given(bool hasBackup, bool hadSnapshots)
    {
        World world = World.WithOsds(3, rules: Applying.Rules.Newest);
        world.CreatePool("vms");
        var name = new NamespaceName { Pool = 1, Namespace = "a" };
        var create = new Command { SnapshotCreate = new SnapshotCreate { Namespaces = { name } } };
        if (hadSnapshots)
        {
            world.Command(create);
        }

        MonitorState backup = hasBackup ? world.State : MonitorState.Empty;
        var found = new FoundMaps("osd.0", [OsdMap.Decode(world.Map.Encode())]);
        ulong lost = world.Command(create).Snapshot;
        Assert.True(lost > 0);
        Assert.True(found.Succeed(backup).Map!.NewestSnapshot > lost);
    }

    [Fact]
    public void A_survivor_that_knows_more_than_the_OSDs_goes_on_from_its_own_map()
    {
        FoundMaps found = Found(0);
        Do(new Command { OsdOut = new OsdOut { Osds = { 3 } } });
        MonitorState made = found.Succeed(_world.State);
        Assert.Equal(_world.Map.Digest, made.Map!.Parent);
        Assert.Equal(_world.State.History.Oldest, made.History.Oldest);
    }

    [Fact]
    public void An_OSD_that_was_out_at_the_backup_and_is_out_now_by_an_admin_stays_out_when_it_boots()
    {
        _world.MarkDown(3);
        _world.Apply(new Wire.Change { OsdMarkOut = new Wire.OsdMarkOut { Osd = 3, DownAt = _world.Osd(3).DownAt.Value } });
        _world.NowMs += 60_000;
        Do(new Command { ChangeFlags = new ChangeFlags { Set = { "noscrub" } } });
        MonitorState backup = _world.State;
        _world.BootAgain(3);
        Do(new Command { OsdOut = new OsdOut { Osds = { 3 } } });
        _world.MarkDown(3);
        _maps.Clear();
        _maps.Add(_world.Map);

        MonitorState made = Found(0).Succeed(backup);

        Assert.False(Boot(made, 3).In);
        // Nor is it taken for one that has been down since then.
        Assert.Equal(_world.NowMs, made.OsdRecordOf(new OsdId(3)).DownSinceUnixMs);
    }

    [Theory]
    [InlineData(true, 7_200_000)]
    [InlineData(false, 7_200_000)]
    [InlineData(false, 100L * 86_400_000)]
    public void A_ban_is_not_ended_by_the_wall_clock_of_a_lost_monitor(bool hasBackup, long wallAheadMs)
    {
        MonitorState backup = hasBackup ? _world.State : MonitorState.Empty;
        _world.WallAheadMs = wallAheadMs;
        Do(new Command { BlocklistAdd = new BlocklistAdd { Who = "client.old", DurationMs = 3_600_000 } });

        MonitorState made = Found(0).Succeed(backup);

        Wire.LogEntry later = new() { ClockMs = made.ClockMs + 1000, Rules = Applying.Rules.Newest };
        later.Changes.Add(new Wire.Change { Expire = new Wire.Expire() });
        Assert.Contains("client.old", made.Apply(later).State.Map!.Blocklist.Keys);
    }

    [Fact]
    public void An_OSD_that_was_marked_out_automatically_comes_in_with_its_whole_weight()
    {
        _world.MarkDown(3);
        _world.Apply(new Wire.Change { OsdMarkOut = new Wire.OsdMarkOut { Osd = 3, DownAt = _world.Osd(3).DownAt.Value } });
        _maps.Clear();
        _maps.Add(_world.Map);

        MonitorState made = Found(0).Succeed(MonitorState.Empty);

        Assert.Equal(OsdState.FullWeight, Boot(made, 3).Weight);
    }

    /// <summary>It was promoted while no OSD was in reach, and these had seen more: now it goes on from there.</summary>
    [Fact]
    public void What_a_monitor_did_apart_from_the_OSDs_is_left_unless_one_of_them_obeyed_it()
    {
        MonitorState apart = Succession.Find(_world.State, null, [])!.Make(Only);
        Do(new Command { PoolCreate = new PoolCreate { Name = "new", Size = 3, PgNum = 8 } });
        FoundMaps found = Found(0);

        Succession succession = Succession.Find(apart, found, [("osd.1", found.Newest.Point)])!;
        Assert.True(succession.LeavesPast);
        Assert.Equal(found.Newest.Digest, succession.Make(Only).Map!.Parent);
        Assert.Equal(found.Newest.Digest, succession.Make(Only).Digests.Find(found.Newest.Epoch));

        ForeignMapException refused = Assert.Throws<ForeignMapException>(
            () => Succession.Find(apart, found, [("osd.2", apart.Map!.Point)]));
        Assert.Contains("osd.2", refused.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Where_nobody_has_a_map_there_is_nothing_to_go_on_from() => Assert.Null(Succession.Find(MonitorState.Empty, null, []));

    private OsdState Boot(MonitorState state, int osd)
    {
        Wire.LogEntry entry = new() { StampUnixMs = _world.NowMs, Rules = Applying.Rules.Newest };
        entry.Changes.Add(new Wire.Change { OsdBooted = World.Boot(osd, incarnation: 9) });
        return state.Apply(entry).State.Map!.Osd(new OsdId(osd))!;
    }

    private void Do(Command command)
    {
        Assert.Equal(CommandStatus.Ok, _world.Command(command).Status);
        if (_maps[^1].Epoch < _world.Map.Epoch)
        {
            _maps.Add(_world.Map);
        }
    }

    /// <summary>As an OSD gives them: read anew.</summary>
    private FoundMaps Found(int first) => new("osd.0", [.. _maps.Skip(first).Select(static m => OsdMap.Decode(m.Encode()))]);
}

file static class Rescued
{
    public static MonitorState Succeed(this FoundMaps found, MonitorState past) =>
        Succession.Find(past, found, [("osd.0", found.Newest.Point)])!.Make(new MonitorEntry("b", "10.0.0.2:3300", "10.0.0.2:3301"));
}
