using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;
using static Cairn.Monitor.State.Tests.Volumes.CatalogWorld;

namespace Cairn.Monitor.State.Tests.Volumes;

public sealed class VolumeCatalogTests
{
    private static readonly Caller Guest = new(2, "host2");

    private readonly CatalogWorld _world = new();

    public VolumeCatalogTests() => Ok(_world.Create("v"));

    [Fact]
    [Soak]
    public void A_hundred_thousand_volumes_do_not_change_the_map()
    {
        OsdMap before = _world.World.Map;
        VolumeCommand create = new()
        {
            Client = new VolumeClientInfo { Id = 1 },
            Create = new VolumeCreate { Size = Size },
        };
        foreach (int[] batch in Enumerable.Range(0, 100_000).Chunk(500))
        {
            _world.World.Apply([
                .. batch.Select(i =>
                    _world.World.Change(
                        new Command { Volume = new VolumeCommand(create) { Volumes = { GetTarget($"v{i}") } } }
                    )
                ),
            ]);
        }

        Ok(_world.Open("v99999"));
        Assert.Equal(before.Encode(), _world.World.Map.Encode());
        HashSet<string> listed = [];
        for (
            VolumeReply? page = null;
            page is not { NextId.Length: 0 };
            listed.UnionWith(page.Volumes.Select(static v => v.Record.Name))
        )
        {
            page = Ok(_world.Run("", new() { List = new VolumeList { AfterId = page?.NextId ?? "" } }));
        }

        Assert.Equal(100_001, listed.Count);
    }

    /// <summary>
    /// Standbys are identified by the volume's ID, and backups by its first half, also after a move or a removal.
    /// </summary>
    [Fact]
    public void The_leader_determines_the_first_half_of_a_volume_ID()
    {
        CatalogWorld world = new();
        VolumeCommand create = new()
        {
            Client = new() { Id = 1 },
            Create = new() { Size = Size },
            Volumes = { GetTarget("w") },
        };
        Change change = world.World.Change(
            new Command { Id = ByteString.CopyFromUtf8("0123456789abcdef"), Volume = create }
        );
        change.Sender.Salt = ulong.MaxValue;
        Ok(world.World.Apply(change)[0]);
        Assert.Equal("cfcecdcccbcac9c83839616263646566", world["w"].Record.Id);
    }

    [Fact]
    public void A_pool_cannot_be_removed_while_clones_in_another_pool_depend_on_it_even_by_force()
    {
        Ok(_world.Create("gold/base"));
        Ok(_world.Snapshot("gold/base", "s"));
        Ok(_world.Clone("gold/base", "s", "gold/inner"));
        Ok(_world.Clone("gold/base", "s", "web"));
        Ok(_world.Snapshot("web", "old"));
        ResultAssert.Is(ErrorCode.VolumeHasClones, _world.RemovePool("gold", force: true), "vms/web");

        Ok(_world.Begin("web", VolumeJobKind.Flatten));
        Ok(_world.Finish(_world["web"]));
        ResultAssert.Is(ErrorCode.VolumeHasClones, _world.RemovePool("gold"), "vms/web", "older snapshots");

        Ok(_world.RemoveSnapshot("web", "old"));
        Ok(_world.RemovePool("gold"));
        Assert.Empty(_world.Catalog.Children);
    }

    [Fact]
    public void A_pool_with_an_open_volume_is_removed_only_by_force()
    {
        Ok(_world.Open("v", Guest, writable: false));
        ResultAssert.Is(ErrorCode.VolumeInUse, _world.RemovePool("vms"), "host2");
        Ok(_world.RemovePool("vms", force: true));
        Assert.Empty(_world.Catalog.Sessions);
    }

    [Fact]
    public void A_handle_stays_while_heartbeats_arrive_and_expires_without_them()
    {
        Ok(_world.Open("v", Guest));
        Attachment handle = Assert.Single(_world["v"].Attachments);
        for (int i = 0; i < 3; i++)
        {
            _world.Advance(30);
            Assert.Empty(SendHeartbeat(handle).Handles);
        }

        _world.Advance(40);
        ResultAssert.Is(ErrorCode.VolumeInUse, _world.Remove("v"), "host2");
        _world.Advance(1);
        Assert.True(Assert.Single(SendHeartbeat(handle).Handles).Unregistered);
        Ok(_world.Remove("v"));
    }

    /// <summary>A process that closes each handle before its next heartbeat is due sends none.</summary>
    [Fact]
    public void A_job_gets_its_whole_timeout_however_long_its_process_has_been_silent()
    {
        Ok(_world.Open("v", Guest, writable: false));
        _world.Advance(20);
        Ok(_world.Begin("v", VolumeJobKind.Shrink, by: Guest, force: true));
        _world.Advance(6);
        Assert.Contains(_world["v"].Attended, static h => h.RunsJob);
        _world.Advance(2);
        Assert.DoesNotContain(_world["v"].Attended, static h => h.RunsJob);
    }

    [Fact]
    public void Many_processes_of_one_client_expire_in_several_entries_without_delaying_other_clients()
    {
        Assert.All(Enumerable.Range(10, 300), i => Ok(_world.Open("v", new Caller((ulong)i, "host"), writable: false)));
        Ok(_world.Open("v", AddReader(), writable: false));
        _world.Advance(42);
        Assert.Equal(Enumerable.Repeat(Caller.Admin.Entity, 100), _world["v"].Attended.Select(static h => h.Entity));
        _world.Advance(1);
        Assert.Empty(_world["v"].Attended);
    }

    /// <summary>Clients could not reach it either, so their silence proves nothing.</summary>
    [Fact]
    public void A_leader_that_was_suspended_expires_no_handle()
    {
        Ok(_world.Open("v", Guest));
        _world.Advance(1);
        _world.World.NowMs += 3_600_000;
        _world.Advance(2);
        Assert.Single(_world["v"].Attended);
    }

    [Fact]
    public void A_process_whose_key_was_revoked_keeps_its_handle_and_health_reports_the_reason()
    {
        Ok(_world.Open("v", Guest));
        Attachment handle = Assert.Single(_world["v"].Attachments);
        for (int i = 0; i < 3; i++)
        {
            _world.Advance(30);
            _world.Service.RecordRejectedHeartbeat(
                _world.World.State,
                Guest.Entity,
                new VolumeCommand { Client = handle.Client },
                "its key was revoked",
                _world.World.NowMs
            );
        }

        ErrorAssert.Mentions(_world.GetHealth("VOLUME_IO_BLOCKED"), "vms/v", Guest.Entity, "its key was revoked");
        Assert.Empty(SendHeartbeat(handle).Handles);
        Assert.Equal("", _world.GetHealth("VOLUME_IO_BLOCKED"));
    }

    [Fact]
    public void The_snapshot_of_a_process_that_died_before_naming_it_is_never_listed_and_disappears()
    {
        Ok(_world.Run("v", new() { SnapshotCreate = new VolumeSnapshotCreate { Name = "s" } }, Guest));
        Assert.Empty(
            Ok(_world.Run("v", new() { Describe = new VolumeDescribe { Snapshots = true } })).Volumes[0].Snapshots
        );
        _world.Advance(42);
        Assert.Empty(_world.World.Map.Snapshots);
    }

    [Fact]
    public void An_interrupted_restore_suspends_the_schedule_and_says_what_to_do()
    {
        Ok(_world.Snapshot("v", "s"));
        Ok(_world.Schedule("v", "10s=3"));
        _world.Advance(40);
        Ok(_world.Begin("v", VolumeJobKind.Restore, "s"));
        ulong[] before = _world.GetSnapshotIds(_world["v"]);
        Assert.Equal(5, before.Length);

        _world.Advance(60);
        Assert.Equal(before, _world.GetSnapshotIds(_world["v"]));
        ErrorAssert.Mentions(_world.Open("v").Message, "cairn operation wait 1");
        _world.Advance(600);
        ErrorAssert.Mentions(_world.GetHealth("OPERATION_STALLED"), "restore vms/v@s");
        ResultAssert.Is(ErrorCode.VolumeRestoring, _world.RemoveSnapshot("v", "s"));

        Ok(_world.Begin("v", VolumeJobKind.Restore, "s"));
        Ok(_world.Finish(_world["v"]));
        _world.Advance(1);
        Assert.True(_world.GetSnapshotIds(_world["v"])[^1] > before[^1]);
    }

    [Fact]
    public void A_schedule_that_is_stopped_and_resumed_expires_its_earlier_snapshots_and_says_how_many()
    {
        Ok(_world.Schedule("v", "10s=4"));
        _world.Advance(50);
        Ok(_world.Schedule("v", null));
        _world.Advance(20);
        Assert.Equal(4, _world.GetSnapshotIds(_world["v"]).Length);

        uint expired = Ok(_world.Schedule("v", "10s=1")).Expired;
        _world.Advance(1);
        Assert.Single(_world.GetSnapshotIds(_world["v"]));
        Assert.Equal(4u, expired);
    }

    [Fact]
    public void A_scheduled_snapshot_is_kept_only_while_a_clone_or_the_next_incremental_export_needs_it()
    {
        Ok(_world.Schedule("v", "10s=1"));
        _world.Advance(1);
        ulong cloned = _world.GetSnapshotIds(_world["v"])[^1];
        Ok(_world.Clone("v", $"{cloned}", "c"));
        _world.Advance(10);
        ulong exported = _world.GetSnapshotIds(_world["v"])[^1];
        Ok(_world.Run("v", new() { Snapshot = $"{exported}", MarkDiffBase = new VolumeMarkDiffBase() }));
        _world.Advance(30);
        Assert.Equal([cloned, exported], _world.GetSnapshotIds(_world["v"])[..^1]);

        ulong next = _world.GetSnapshotIds(_world["v"])[^1];
        Ok(
            _world.Run(
                "v",
                new()
                {
                    Snapshot = $"{next}",
                    MarkDiffBase = new VolumeMarkDiffBase { Previous = exported },
                }
            )
        );
        Ok(_world.Remove("c", retentionMs: 0));
        _world.Advance(30);
        Assert.Equal([next], _world.GetSnapshotIds(_world["v"])[..^1]);
    }

    [Fact]
    public void The_trash_is_purged_by_the_cluster_clock_and_takes_no_space_in_the_map_until_then()
    {
        VolumeKey key = _world["v"].Key;
        Ok(_world.Remove("v", retentionMs: 10_000));
        _world.World.WallAheadMs = 1000L * 86_400_000;
        _world.Advance(9);
        Assert.Empty(_world.World.Map.Namespaces);

        _world.Advance(1);
        Assert.True(_world.World.Map.IsNamespacePurging(Vms, key.Namespace.Name));
        ResultAssert.Is(ErrorCode.VolumeNotFound, _world.Run("v", new() { Undelete = new VolumeUndelete() }));
    }

    [Fact]
    public void A_client_cannot_add_state_to_the_map_for_a_volume_that_does_not_exist()
    {
        VolumeKey absent = new(Vms, new string('a', 32));
        NamespaceName name = new() { Pool = Vms, Namespace = absent.Namespace.Name };
        OsdMap before = _world.World.Map;
        ResultAssert.Is(ErrorCode.InvalidArgument, _world.World.Command(_world.CreateNamespaceAcquire(absent, Guest)));
        Ok(_world.Open("v", Guest));
        ResultAssert.Is(ErrorCode.ConcurrentChange, _world.Acquire(absent, _world["v"].Attachments[0]));
        Command[] bypassing =
        [
            new()
            {
                SnapshotCreate = new SnapshotCreate
                {
                    Namespaces =
                    {
                        new NamespaceName { Pool = Vms, Namespace = "plain" },
                        name,
                    },
                },
            },
            new() { SnapshotScheduleSet = new SnapshotScheduleSet { Namespace = name } },
        ];
        Assert.All(bypassing, command => ResultAssert.Is(ErrorCode.Refused, _world.World.Command(command)));
        Assert.Equal(before.Epoch, _world.World.Map.Epoch);
    }

    [Fact]
    public void A_pool_that_has_used_up_its_share_of_the_map_does_not_affect_locks_or_other_pools()
    {
        Ok(_world.Create("gold/base"));
        OsdMap map = _world.World.Map;
        SnapshotSet one = SnapshotSet.Empty.With(new Snapshot(1, 0));
        var filler = Enumerable
            .Range(0, 33_000)
            .Select(i => KeyValuePair.Create(new NamespaceId(Vms, $"{i, 256}"), one));
        _world.World.State = _world.World.State with
        {
            Map = map with { Snapshots = map.Snapshots.AddRange(filler), NewestSnapshot = 1 },
        };

        ResultAssert.Is(ErrorCode.LimitExceeded, _world.Snapshot("v", "s"));
        ResultAssert.Is(ErrorCode.LimitExceeded, _world.Schedule("v", "hourly=1"));
        ErrorAssert.Mentions(_world.GetHealth("POOL_NEAR_MAP_LIMIT"), "'vms'");
        Ok(_world.Snapshot("gold/base", "s"));
        Ok(_world.OpenAndLock("v", Guest));
    }

    [Fact]
    public void Additional_writers_count_against_the_space_that_a_pool_has_for_locks()
    {
        ChangeResult Join(Caller by)
        {
            Ok(
                _world.Run(
                    "v",
                    new()
                    {
                        Open = new() { Writable = true, Shared = true },
                    },
                    by
                )
            );
            return _world.Acquire(_world["v"].Key, _world["v"].Attachments[^1]);
        }

        Ok(Join(Guest));
        OsdMap map = _world.World.Map;
        var filler = Enumerable
            .Range(0, 21)
            .Select(static i => new NamespaceId(Vms, $"{i}"))
            .Select(static id =>
                KeyValuePair.Create(
                    id,
                    new NamespaceState(id) { PreviousServers = [new(new string('x', 256 << 10), false, false)] }
                )
            );
        _world.World.State = _world.World.State with
        {
            Map = map with { Namespaces = map.Namespaces.AddRange(filler) },
        };

        ResultAssert.Is(ErrorCode.LimitExceeded, Join(new Caller(3, "host3")));
        ResultAssert.Is(ErrorCode.InvalidArgument, _world.Open("v", new Caller(3, "a\nb")));
        Ok(_world.OpenAndLock("v", new Caller(3, "h3")));
    }

    [Fact]
    public void A_full_catalog_refuses_only_what_makes_it_larger()
    {
        VolumeUpdate SetLabel(string value) =>
            new()
            {
                Labels =
                {
                    new Maps.Wire.Option { Name = "a", Value = value },
                },
            };
        Ok(_world.Update("v", SetLabel("x")));
        MonitorSnapshot state = MonitorSnapshot.Parser.ParseFrom(MonitorStateCodec.Encode(_world.World.State));
        string large = new('x', 1 << 20);
        state.Volumes.AddRange(
            Enumerable
                .Range(0, 64)
                .Select(i => new VolumeState
                {
                    Pool = Vms,
                    Record = new()
                    {
                        Id = $"{i}",
                        Name = $"{i}",
                        Labels = { SetLabel(large).Labels },
                    },
                })
        );
        _world.World.State = MonitorStateCodec.Decode(state.ToByteArray());

        ResultAssert.Is(ErrorCode.LimitExceeded, _world.Create("w"));
        ResultAssert.Is(ErrorCode.LimitExceeded, _world.Update("v", SetLabel("xx")));
        ResultAssert.Is(ErrorCode.LimitExceeded, _world.Snapshot("v", "s"));
        VolumeCommand describe = new()
        {
            Describe = new(),
            Volumes = { Enumerable.Range(0, 64).Select(static i => GetTarget($"{i}")) },
        };
        ResultAssert.Is(ErrorCode.LimitExceeded, _world.Run(describe));
        ErrorAssert.Mentions(_world.GetHealth("POOL_NEAR_MAP_LIMIT"), "volume records");
        Ok(_world.Update("v", SetLabel("")));
        Ok(_world.Open("v"));
        Ok(_world.Create("gold/w"));
    }

    [Fact]
    public void The_cached_result_of_a_command_does_not_reveal_the_targets_of_another()
    {
        VolumeTarget target = new() { Pool = Vms, Id = _world["v"].Record.Id };
        VolumeCommand replayed = new() { SnapshotCommit = new(), Volumes = { target } };
        CommandResult cached = _world.Create("gold/own").ToWire();
        Assert.Single(VolumeService.Complete(_world.World.State, Guest.Entity, replayed, cached).Volume.Volumes);
        Assert.Empty(VolumeService.Complete(_world.World.State, "client.other", replayed, cached).Volume.Volumes);
    }

    [Fact]
    public void The_size_of_a_catalog_follows_its_snapshots()
    {
        Assert.All(["a", "long", "longer"], name => Ok(_world.Snapshot("v", name)));
        Ok(_world.RemoveSnapshot("v", "long"));
        CatalogVolume volume = _world["v"];
        Assert.Equal(
            volume.Record.CalculateSize() + volume.Snapshots.Values.Sum(s => s.CalculateSize()),
            _world.Catalog.Pools[Vms].Bytes
        );
    }

    [Fact]
    public void A_heartbeat_reply_is_bounded_however_often_it_names_a_large_record()
    {
        var labels = Enumerable.Range(0, 32).Select(i => new Maps.Wire.Option { Name = $"{i}", Value = new('x', 255) });
        Ok(_world.Update("v", new VolumeUpdate { Labels = { labels } }));
        Ok(_world.Open("v", Guest));
        VolumeTarget target = new() { Pool = Vms, Id = _world["v"].Record.Id };
        HandleReport report = new() { Number = _world["v"].Attachments[0].Number, Volume = target };
        VolumeReply reply = Ok(
            _world.Run(new() { Heartbeat = new() { Handles = { Enumerable.Repeat(report, 2000) } } }, Guest)
        );
        Assert.InRange(reply.CalculateSize(), 1 << 20, 2 << 20);
    }

    [Fact]
    public void A_client_does_not_learn_the_names_of_ancestors_that_it_may_not_read()
    {
        Ok(_world.Create("gold/hidden"));
        Ok(_world.Snapshot("gold/hidden", "hidden"));
        Ok(_world.Clone("gold/hidden", "hidden", "c"));
        string Describe(Caller by) => $"{Ok(_world.Run("c", new() { Describe = new() }, by))}";
        Assert.Contains("hidden", Describe(Guest), StringComparison.Ordinal);
        Assert.DoesNotContain("hidden", Describe(AddReader()), StringComparison.Ordinal);
    }

    [Fact]
    public void Closing_handles_that_do_not_exist_does_not_touch_the_catalog()
    {
        Ok(_world.Open("v", Guest));
        VolumeCatalog before = _world.Catalog;
        Ok(
            _world.Run(
                new()
                {
                    Close = new(),
                    Volumes =
                    {
                        new VolumeTarget { Pool = Vms, Id = _world["v"].Record.Id },
                    },
                }
            )
        );
        Assert.Same(before, _world.Catalog);
    }

    [Fact]
    public void The_cluster_log_shows_what_a_command_does_whatever_else_it_contains()
    {
        VolumeTarget target = new()
        {
            Pool = Vms,
            Id = _world["v"].Record.Id,
            Name = "new",
        };
        string? Format(VolumeCommand command) =>
            VolumeCommandFormatter.Format(
                new Command { Volume = new(command) { Volumes = { target } } },
                _world.World.State
            );
        Assert.Equal("volume create vms/new 1", Format(new() { Create = new VolumeCreate { Size = 1 } }));
        Assert.Equal(
            "volume rename vms/v w; resize vms/v 1",
            Format(
                new()
                {
                    Update = new VolumeUpdate { Name = "w", Size = 1 },
                }
            )
        );
    }

    [Fact]
    public void Monitors_that_lack_the_map_of_a_client_refuse_its_commands()
    {
        MonitorState backup = _world.World.State;
        Ok(_world.Remove("v"));
        VolumeCommand command = new()
        {
            KnownEpoch = _world.World.Map.Epoch.Value,
            KnownDigest = _world.World.Map.Digest,
        };
        Assert.Null(VolumeService.CheckHistory(_world.World.State, command));
        Assert.Equal(ErrorCode.HistoryDiverged, VolumeService.CheckHistory(backup, command)?.Code);

        _world.World.State = backup;
        Ok(_world.Snapshot("v", "s"));
        Assert.Equal(ErrorCode.HistoryDiverged, VolumeService.CheckHistory(_world.World.State, command)?.Code);
    }

    [Fact]
    public void Neither_a_restore_nor_an_import_starts_in_a_pool_that_has_reached_its_quota()
    {
        Ok(_world.Snapshot("v", "s"));
        _world.World.Apply(
            new Change
            {
                PoolFull = new PoolFull { Pool = Vms, Full = true },
            }
        );

        ResultAssert.Is(ErrorCode.QuotaExceeded, _world.Begin("v", VolumeJobKind.Restore, "s"));
        ResultAssert.Is(
            ErrorCode.QuotaExceeded,
            _world.Run(
                "new",
                new()
                {
                    Create = new() { Size = 4096, Import = new() },
                }
            )
        );
    }

    [Fact]
    public void The_cluster_log_names_the_volume_and_the_rules_of_its_schedule()
    {
        Ok(_world.Schedule("v", "hourly=24"));
        Command command = _world.World.Log[^1].Changes[0].Command.Clone();
        command.Volume.Volumes[0] = new VolumeTarget { Pool = Vms, Id = _world["v"].Record.Id };
        Assert.Equal(
            "volume snapshot schedule vms/v hourly=24",
            VolumeCommandFormatter.Format(command, _world.World.State)
        );
    }

    [Fact]
    public void The_cluster_log_has_the_snapshots_that_a_schedule_creates_and_removes()
    {
        Ok(_world.Schedule("v", "10s=1"));
        _world.Advance(1);
        ulong first = Assert.Single(_world.GetSnapshotIds(_world["v"]));
        _world.Advance(10);

        Assert.Equal(
            [
                $"volume snapshot create vms/v@{first}",
                $"volume snapshot create vms/v@{first + 1}; removed vms/v@{first}",
            ],
            _world.World.State.Log.Find(new() { Sender = "schedule" }).Take(2).Select(static r => r.Command.CommandLine)
        );
    }

    [Fact]
    public void A_fenced_handle_stays_invalid_however_many_hosts_are_fenced_later()
    {
        Ok(_world.Open("v", Guest));
        Attachment fenced = Assert.Single(_world["v"].Attachments);
        Ok(Fence(Guest.Host));
        Caller bystander = new(3, "host3");
        Ok(_world.Open("v", bystander));
        Assert.All(Enumerable.Range(0, 70), i => Ok(Fence($"other{i}")));
        Assert.True(Assert.Single(SendHeartbeat(fenced).Handles).HasInvalid);

        Attachment kept = Assert.Single(_world["v"].Attachments);
        Assert.False(Assert.Single(SendHeartbeat(kept).Handles).HasInvalid);
        Ok(_world.Acquire(_world["v"].Key, kept));
    }

    /// <summary>The command that fences it waits too, but another one need not wait for that command.</summary>
    [Theory]
    [InlineData("", 4, true)]
    [InlineData("", 5, false)]
    [InlineData("host2", 4, true)]
    [InlineData("host2", 5, false)]
    public void A_restore_waits_for_the_lease_of_an_owner_that_has_just_been_fenced(
        string host,
        int seconds,
        bool waits
    )
    {
        Ok(_world.Snapshot("v", "s"));
        Ok(_world.OpenAndLock("v", Guest));
        Ok(Fence(host));
        _world.Advance(seconds);
        Assert.Equal(waits, Ok(_world.Begin("v", VolumeJobKind.Restore, "s")).Evicted > 0);
    }

    /// <summary>
    /// Otherwise one client could make the list too large for a reply, and nobody could list the pool.
    /// </summary>
    [Fact]
    public void A_page_of_the_list_is_limited_in_bytes()
    {
        VolumeUpdate labels = new();
        labels.Labels.AddRange(
            Enumerable.Range(0, 32).Select(static i => new Maps.Wire.Option { Name = $"{i}", Value = new('x', 255) })
        );
        Ok(_world.Update("v", labels));
        Ok(_world.Snapshot("v", "s"));
        Assert.All(Enumerable.Range(0, 50), i => Ok(_world.Clone("v", "s", $"c{i}")));

        VolumeReply first = Ok(_world.Run("", new() { List = new VolumeList() }));
        VolumeReply second = Ok(_world.Run("", new() { List = new VolumeList { AfterId = first.NextId } }));
        Assert.InRange(first.CalculateSize(), 0, 300_000);
        Assert.Equal((51, ""), (first.Volumes.Count + second.Volumes.Count, second.NextId));
    }

    /// <summary>
    /// The indexes are not stored, so a monitor that starts from a Raft snapshot must rebuild the same ones.
    /// </summary>
    [Theory]
    [InlineData(1)]
    public void A_monitor_that_restarts_from_a_snapshot_before_each_command_reaches_the_same_state(int seed)
    {
        RandomVolumeCommands commands = new(_world, new Random(seed));
        for (int i = 0; i < 300; i++)
        {
            MonitorState follower = MonitorStateCodec.Decode(MonitorStateCodec.Encode(_world.World.State));
            Assert.Equal(_world.Catalog.Children.Keys, follower.Volumes.Children.Keys);
            Assert.Equal(_world.Catalog.Sessions.Keys, follower.Volumes.Sessions.Keys);
            Assert.Equal(_world.Catalog.AttendedCounts, follower.Volumes.AttendedCounts);
            Assert.Equal(_world.Catalog.Released, follower.Volumes.Released);
            _world.World.Log.Clear();
            commands.Step();
            follower = _world.World.Log.Aggregate(follower, static (state, entry) =>
                state.Apply(LogEntry.Parser.ParseFrom(entry.ToByteArray())).State
            );

            Assert.True(
                MonitorStateCodec.Encode(_world.World.State).AsSpan().SequenceEqual(MonitorStateCodec.Encode(follower)),
                $"step {i}"
            );
            Assert.Equal("", _world.GetHealth("VOLUME_DAMAGED"));
        }
    }

    [Theory]
    [Soak]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public void Restarts_from_snapshots_change_nothing_in_several_histories(int seed) =>
        A_monitor_that_restarts_from_a_snapshot_before_each_command_reaches_the_same_state(seed);

    private ChangeResult Fence(string host) =>
        _world.Run("v", new() { BreakLock = new VolumeBreakLock { Host = host } });

    private VolumeReply SendHeartbeat(Attachment handle)
    {
        VolumeRecord record = _world["v"].Record;
        HandleReport report = new()
        {
            Number = handle.Number,
            Volume = new VolumeTarget { Pool = Vms, Id = record.Id },
            KnownVersion = handle.OpenedVersion,
        };
        return Ok(_world.Run(new() { Heartbeat = new VolumeHeartbeat { Handles = { report } } }, Caller.Of(handle)));
    }

    private Caller AddReader()
    {
        const string Profile = "profile volumes-read-only pool=vms";
        Ok(
            _world.World.Command(
                new Command
                {
                    AuthAdd = new()
                    {
                        Entity = "client.ro",
                        Caps = new() { Mon = Profile, Osd = Profile },
                    },
                }
            )
        );
        return new Caller(3, "host3", "client.ro");
    }
}
