using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.Rescue;

namespace Cairn.Monitor.State.Tests;

/// <summary>
/// Tests that a monitor which replaces lost ones continues from the maps that the OSDs have acted on.
/// </summary>
public sealed class MonitorRecoveryPlanTests
{
    private static readonly MonitorEntry SoleMonitor = new("b", "10.0.0.2:3300", "10.0.0.2:3301");

    private readonly World _world = World.WithOsds(4);
    private readonly List<OsdMap> _maps = [];

    public MonitorRecoveryPlanTests()
    {
        _maps.Add(_world.Map);
        RunCommand(
            new Command
            {
                ConfigSet = new ConfigSet
                {
                    Section = "osd",
                    Name = "osd_max_backfills",
                    Value = "2",
                },
            }
        );
    }

    [Theory]
    [InlineData(4u)]
    [InlineData(9u)]
    [InlineData(14u)]
    [InlineData(15u)]
    public void A_state_that_the_first_release_recovered_is_readable_at_every_level_that_it_recorded(uint level)
    {
        MonitorState recovered = GetOsdMaps(0).Recover(MonitorState.Empty) with { ActiveFeatureLevel = level };

        MonitorState decoded = MonitorStateCodec.Decode(MonitorStateCodec.Encode(recovered));

        Assert.Equal(recovered.Epoch, decoded.Epoch);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Changes_since_the_backup_are_preserved_and_epochs_continue(bool hasBackup)
    {
        MonitorState backup = hasBackup ? _world.State : MonitorState.Empty;
        RunCommand(
            new Command
            {
                PoolCreate = new PoolCreate
                {
                    Name = "new",
                    Size = 3,
                    PgNum = 8,
                },
            }
        );
        RunCommand(new Command { OsdOut = new OsdOut { Osds = { 3 } } });
        OsdMap newest = _world.Map;

        MonitorState recovered = GetOsdMaps(1).Recover(backup);

        OsdMap successor = newest with { Epoch = newest.Epoch.Next, Parent = newest.Digest };
        Assert.Equal(
            successor with
            {
                Monitors = recovered.Map!.Monitors,
                NewestSnapshot = recovered.Map.NewestSnapshot,
            },
            recovered.Map
        );
        Assert.Equal([SoleMonitor], recovered.Map.Monitors.Members);
        Assert.True(recovered.Map.Monitors.Version > newest.Monitors.Version);
        Assert.Equal(hasBackup ? 1 : 0, recovered.Config.Count);
        Assert.All(_maps.Skip(1), map =>
            Assert.True(MapLineage.IsDescendant(map, recovered.Map, recovered.Digests.FindNearest(map.Epoch)))
        );
        // An OSD that is a few epochs behind applies them one by one, and does not need to reload its PGs.
        OsdMap behind = _maps[1];
        while (behind.Epoch < recovered.Epoch)
        {
            Assert.True(recovered.History.TryGetDelta(behind.Epoch.Next, out ReadOnlyMemory<byte> delta));
            behind = behind.Apply(OsdMapIncremental.Decode(delta.Span));
        }

        Assert.Equal(recovered.Map.Digest, behind.Digest);
        Assert.Equal(recovered.Map.Digest, MonitorStateCodec.Decode(MonitorStateCodec.Encode(recovered)).Map!.Digest);
    }

    /// <summary>
    /// Clones may exist for snapshot IDs that only the lost monitors knew, including the very first one.
    /// </summary>
    [Theory]
    [InlineData(true, true)]
    [InlineData(true, false)]
    [InlineData(false, true)]
    [InlineData(false, false)]
    public void Snapshot_IDs_that_the_lost_monitors_may_have_assigned_are_not_reused(bool hasBackup, bool hadSnapshots)
    {
        World world = World.WithOsds(3);
        world.CreatePool("vms");
        var name = new NamespaceName { Pool = 1, Namespace = "a" };
        var create = new Command { SnapshotCreate = new SnapshotCreate { Namespaces = { name } } };
        if (hadSnapshots)
        {
            world.Command(create);
        }

        MonitorState backup = hasBackup ? world.State : MonitorState.Empty;
        var osdMaps = new RecoveredMaps("osd.0", [OsdMap.Decode(world.Map.Encode())]);
        ulong lost = world.Command(create).Snapshot;
        Assert.True(lost > 0);
        Assert.True(osdMaps.Recover(backup).Map!.NewestSnapshot > lost);
    }

    [Fact]
    public void A_survivor_that_is_ahead_of_the_OSDs_continues_from_its_own_map()
    {
        RecoveredMaps osdMaps = GetOsdMaps(0);
        RunCommand(new Command { OsdOut = new OsdOut { Osds = { 3 } } });
        MonitorState recovered = osdMaps.Recover(_world.State);
        Assert.Equal(_world.Map.Digest, recovered.Map!.Parent);
        Assert.Equal(_world.State.History.Oldest, recovered.History.Oldest);
    }

    [Fact]
    public void An_OSD_marked_out_by_an_administrator_since_the_backup_stays_out_when_it_boots()
    {
        _world.MarkDown(3);
        _world.Apply(
            new Wire.Change
            {
                OsdMarkOut = new Wire.OsdMarkOut { Osd = 3, DownAt = _world.Osd(3).DownAt.Value },
            }
        );
        _world.NowMs += 60_000;
        RunCommand(new Command { ChangeFlags = new ChangeFlags { Set = { "noscrub" } } });
        MonitorState backup = _world.State;
        _world.Reboot(3);
        RunCommand(new Command { OsdOut = new OsdOut { Osds = { 3 } } });
        _world.MarkDown(3);
        _maps.Clear();
        _maps.Add(_world.Map);

        MonitorState recovered = GetOsdMaps(0).Recover(backup);

        Assert.False(Boot(recovered, 3).In);
        // Nor is it treated as having been down since the backup.
        Assert.Equal(_world.NowMs, recovered.GetOsdRecord(new OsdId(3)).DownSinceUnixMs);
    }

    [Theory]
    [InlineData(true, 7_200_000)]
    [InlineData(false, 7_200_000)]
    [InlineData(false, 100L * 86_400_000)]
    public void The_wall_clock_of_a_lost_monitor_does_not_expire_a_blocklist_entry(bool hasBackup, long wallAheadMs)
    {
        MonitorState backup = hasBackup ? _world.State : MonitorState.Empty;
        _world.WallAheadMs = wallAheadMs;
        RunCommand(
            new Command
            {
                BlocklistAdd = new BlocklistAdd { Entity = "client.old", DurationMs = 3_600_000 },
            }
        );

        MonitorState recovered = GetOsdMaps(0).Recover(backup);

        Wire.LogEntry later = new() { ClockMs = recovered.ClockMs + 1000, FeatureLevel = FeatureLevel.Latest };
        later.Changes.Add(new Wire.Change { Expire = new Wire.Expire() });
        Assert.Contains("client.old", recovered.Apply(later).State.Map!.Blocklist.Keys);
    }

    [Fact]
    public void An_automatically_marked_out_OSD_is_marked_in_with_full_weight()
    {
        _world.MarkDown(3);
        _world.Apply(
            new Wire.Change
            {
                OsdMarkOut = new Wire.OsdMarkOut { Osd = 3, DownAt = _world.Osd(3).DownAt.Value },
            }
        );
        _maps.Clear();
        _maps.Add(_world.Map);

        MonitorState recovered = GetOsdMaps(0).Recover(MonitorState.Empty);

        Assert.Equal(OsdState.FullWeight, Boot(recovered, 3).Weight);
    }

    /// <summary>
    /// The monitor was promoted while no OSD was reachable, and the OSDs had newer maps. It now continues from those.
    /// </summary>
    [Fact]
    public void The_divergent_history_of_a_monitor_is_discarded_unless_an_OSD_has_followed_it()
    {
        MonitorState divergent = MonitorRecoveryPlan.Create(_world.State, null, [])!.BuildState(SoleMonitor);
        RunCommand(
            new Command
            {
                PoolCreate = new PoolCreate
                {
                    Name = "new",
                    Size = 3,
                    PgNum = 8,
                },
            }
        );
        RecoveredMaps osdMaps = GetOsdMaps(0);

        MonitorRecoveryPlan plan = MonitorRecoveryPlan.Create(divergent, osdMaps, [("osd.1", osdMaps.Newest.Version)])!;
        Assert.True(plan.IsDivergent);
        Assert.Equal(osdMaps.Newest.Digest, plan.BuildState(SoleMonitor).Map!.Parent);
        Assert.Equal(osdMaps.Newest.Digest, plan.BuildState(SoleMonitor).Digests.Find(osdMaps.Newest.Epoch));

        DivergentMapException refused = Assert.Throws<DivergentMapException>(() =>
            MonitorRecoveryPlan.Create(divergent, osdMaps, [("osd.2", divergent.Map!.Version)])
        );
        Assert.Contains("osd.2", refused.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void An_OSD_keeps_its_creator_although_it_has_changed_since_the_backup()
    {
        OsdId osd = new(3);
        OsdRecord record = _world.State.GetOsdRecord(osd) with { CreatedBy = "client.host4", Host = "host4" };
        MonitorState backup = _world.State with { Osds = _world.State.Osds.SetItem(osd, record) };
        RunCommand(new Command { OsdOut = new OsdOut { Osds = { 3 } } });

        OsdRecord recovered = GetOsdMaps(0).Recover(backup).GetOsdRecord(osd);

        Assert.Equal(("client.host4", "host4"), (recovered.CreatedBy, recovered.Host));
    }

    [Fact]
    public void Recovery_is_impossible_without_any_map() =>
        Assert.Null(MonitorRecoveryPlan.Create(MonitorState.Empty, null, []));

    [Fact]
    public void A_join_token_in_the_map_of_an_OSD_is_not_recovered()
    {
        OsdMap genuine = _world.Map;
        Maps.Wire.JoinTokenEntry planted = new() { Entity = "mon.a", KeepExisting = true };
        OsdMap forged = genuine with { Revocations = genuine.Revocations with { JoinTokens = [planted] } };
        _maps.Add(forged.AsSuccessorOf(genuine));

        MonitorState recovered = GetOsdMaps(0).Recover(_world.State);

        Assert.Empty(recovered.Map!.Revocations.JoinTokens);
    }

    private OsdState Boot(MonitorState state, int osd)
    {
        Wire.LogEntry entry = new() { StampUnixMs = _world.NowMs, FeatureLevel = FeatureLevel.Latest };
        entry.Changes.Add(new Wire.Change { OsdBooted = World.CreateBoot(osd, incarnation: 9) });
        return state.Apply(entry).State.Map!.GetOsd(new OsdId(osd))!;
    }

    private void RunCommand(Command command)
    {
        Assert.Equal(CommandStatus.Ok, _world.Command(command).Status);
        if (_maps[^1].Epoch < _world.Map.Epoch)
        {
            _maps.Add(_world.Map);
        }
    }

    /// <summary>Returns the maps as an OSD would provide them, freshly decoded.</summary>
    private RecoveredMaps GetOsdMaps(int first) =>
        new("osd.0", [.. _maps.Skip(first).Select(static m => OsdMap.Decode(m.Encode()))]);
}

file static class RecoveryExtensions
{
    public static MonitorState Recover(this RecoveredMaps found, MonitorState saved) =>
        MonitorRecoveryPlan
            .Create(saved, found, [("osd.0", found.Newest.Version)])!
            .BuildState(new MonitorEntry("b", "10.0.0.2:3300", "10.0.0.2:3301"));
}
