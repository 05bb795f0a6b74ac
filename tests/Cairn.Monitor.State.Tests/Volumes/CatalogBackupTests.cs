using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Volumes;
using static Cairn.Monitor.State.Tests.Volumes.CatalogWorld;

namespace Cairn.Monitor.State.Tests.Volumes;

/// <summary>Tests the volume directory as the backup from which rebuilt monitors load the catalog.</summary>
public sealed class CatalogBackupTests
{
    private readonly CatalogWorld _world = new();

    [Fact]
    public void A_fence_waits_for_the_lease_of_an_owner_that_recovered_monitors_do_not_know_yet()
    {
        VolumeCommand Fence() => new() { BreakLock = new() { Host = "host1" } };
        Ok(_world.Create("v"));
        Assert.Equal(0u, Ok(_world.Run("v", Fence())).Evicted);

        _world.World.State = _world.World.State with
        {
            Volumes = _world.Catalog.WithPool(Vms, static p => p with { GraceEndsMs = long.MaxValue / 2 }),
        };

        Assert.Equal(1u, Ok(_world.Run("v", Fence())).Evicted);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public void Incremental_changes_equal_a_full_comparison_and_the_directory_decodes_to_the_catalog(int seed)
    {
        Random random = new(seed);
        RandomVolumeCommands commands = new(_world, random);
        PoolCatalog saved = _world.Catalog.Pools[Vms];
        Dictionary<string, byte[]> stored = [];
        for (int i = 0; i < 1000; i++)
        {
            commands.Step();
            PoolCatalog current = _world.Catalog.Pools[Vms];
            if (random.Next(4) == 0)
            {
                Assert.Equal(current.GetDirectoryChanges(stored), current.GetDirectoryChanges(saved));
                saved = current;
                stored = _world.Save(Vms);
                Assert.Equal(
                    current.Volumes.Values.Select(static v => (v.Record, string.Join(' ', v.Snapshots.Values))),
                    VolumeDirectory
                        .Decode(Vms, stored)
                        .Select(CatalogVolume.FromWire)
                        .Select(static v => (v.Record, string.Join(' ', v.Snapshots.Values)))
                );
            }
        }
    }

    [Fact]
    public void A_directory_that_is_further_behind_than_the_journal_needs_a_full_comparison()
    {
        Ok(_world.Create("v"));
        PoolCatalog saved = _world.Catalog.Pools[Vms];
        for (ulong i = 0; i < 5000; i++)
        {
            Ok(_world.Update("v", new VolumeUpdate { BytesPerSecond = i }));
        }

        Assert.Null(_world.Catalog.Pools[Vms].GetDirectoryChanges(saved));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Rebuilt_monitors_load_the_changes_since_their_backup_from_the_directory(bool hasBackup)
    {
        Ok(_world.Create("gold/base"));
        Ok(_world.Create("removed"));
        MonitorState backup = hasBackup ? _world.World.State : MonitorState.Empty;
        Ok(_world.Snapshot("gold/base", "s"));
        Ok(_world.Clone("gold/base", "s", "web"));
        Ok(_world.Remove("removed"));
        Ok(_world.Snapshot("web", "s"));
        ulong stale = Ok(_world.Open("web")).OpenedVersion;
        Ok(_world.Begin("web", VolumeJobKind.Restore, "s", force: true));
        Dictionary<string, byte[]>[] directories = [_world.Save(Vms), _world.Save(Gold)];
        VolumeRecord web = _world["web"].Record;

        _world.Recover(backup);
        ResultAssert.Is(ErrorCode.VolumeCatalogLoading, _world.RemoveSnapshot("gold/base", "s"));
        ResultAssert.Is(ErrorCode.VolumeCatalogLoading, _world.Create("web"));
        _world.Load(directories);

        Assert.Equal(web, _world["web"].Record);
        ResultAssert.Is(ErrorCode.VolumeHasClones, _world.RemoveSnapshot("gold/base", "s"), "vms/web");
        ResultAssert.Is(ErrorCode.VolumeInvalidated, _world.RegisterAgain("web", Caller.Admin, stale));
        _world.Advance(60);
        Ok(_world.Run("removed", new() { Undelete = new VolumeUndelete() }));
    }

    [Theory]
    [InlineData(Vms, ErrorCode.VolumeCatalogLoading)]
    [InlineData(Gold, ErrorCode.VolumeHasClones)]
    public void A_pool_with_parents_is_not_removed_while_either_catalog_is_loading(long loading, ErrorCode expected)
    {
        Ok(_world.Create("gold/base"));
        Ok(_world.Snapshot("gold/base", "s"));
        Ok(_world.Clone("gold/base", "s", "web"));
        Unload(loading);
        ResultAssert.Is(expected, _world.RemovePool("gold", force: true));
    }

    [Fact]
    public void A_pool_that_is_loading_after_a_rebuild_allows_no_changes_to_its_volumes()
    {
        Ok(_world.Create("v"));
        Ok(_world.Schedule("v", "10s=1"));
        VolumeKey key = _world["v"].Key;
        ulong opened = Ok(_world.Open("v")).OpenedVersion;
        Attachment handle = _world["v"].Attachments[0];
        _world.Recover(MonitorState.Empty);

        Assert.Empty(
            SnapshotScheduleEvaluator.FindDueSchedules(
                _world.World.Map,
                _world.Catalog,
                _world.World.NowMs + 86_400_000
            )
        );
        ResultAssert.Is(ErrorCode.ConcurrentChange, _world.Acquire(key, handle));
        ResultAssert.Is(ErrorCode.VolumeCatalogLoading, _world.RegisterAgain("v", Caller.Admin, opened));
        ResultAssert.Is(
            ErrorCode.InvalidArgument,
            _world.World.Command(_world.CreateNamespaceAcquire(key, Caller.Admin))
        );
        ResultAssert.Is(
            ErrorCode.Refused,
            _world.World.Command(
                new()
                {
                    SnapshotRemove = new()
                    {
                        Namespace = new() { Pool = Vms, Namespace = key.Namespace.Name },
                    },
                }
            )
        );
    }

    [Fact]
    public void A_clone_is_not_opened_with_the_record_that_its_parent_had_in_a_backup()
    {
        Ok(_world.Create("gold/base"));
        Ok(_world.Snapshot("gold/base", "s"));
        Ok(_world.Clone("gold/base", "s", "web"));
        _world.World.State = _world.World.State with
        {
            Volumes = _world.Catalog.WithPool(Gold, static p => p with { IsLoaded = false }),
        };
        ResultAssert.Is(ErrorCode.VolumeCatalogLoading, _world.Open("web"));
        Assert.StartsWith(
            "gold/",
            Ok(_world.Run("web", new() { Describe = new() })).Volumes[0].Origin,
            StringComparison.Ordinal
        );
    }

    [Fact]
    public void A_parent_that_is_back_in_the_trash_after_a_rebuild_is_not_purged()
    {
        Ok(_world.Create("gold/base"));
        Ok(_world.Snapshot("gold/base", "s"));
        Ok(_world.Remove("gold/base"));
        Dictionary<string, byte[]> outdated = _world.Save(Gold);
        Ok(_world.Run("gold/base", new() { Undelete = new VolumeUndelete() }));
        Ok(_world.Clone("gold/base", "s", "web"));
        Dictionary<string, byte[]> current = _world.Save(Vms);
        _world.Recover(MonitorState.Empty);
        _world.Load(current, outdated);

        ResultAssert.Is(ErrorCode.VolumeHasClones, _world.Run("gold/base", new() { Purge = new VolumePurge() }));
        CatalogVolume parent = _world.Catalog.Pools[Gold].Volumes.Values.Single();
        VolumeRecord expired = new(parent.Record) { Trash = new VolumeTrashInfo() };
        _world.World.State = _world.World.State with
        {
            Volumes = _world.Catalog.With(parent with { Record = expired }),
        };
        Ok(_world.Create("other"));
        Ok(_world.Open("web"));
    }

    [Fact]
    public void A_handle_from_a_backup_changes_neither_snapshots_nor_the_version_of_a_catalog_that_is_loading()
    {
        Ok(_world.Create("v"));
        VolumeCommand create = new() { SnapshotCreate = new VolumeSnapshotCreate { Name = "s" } };
        Ok(_world.Run("v", create));
        MonitorState backup = _world.World.State;
        Ok(
            _world.Run(
                "v",
                new()
                {
                    Handle = create.Handle,
                    SnapshotCommit = new VolumeSnapshotCommit { Name = "s" },
                }
            )
        );
        _world.Recover(backup);

        Ok(
            _world.World.Apply(
                new Wire.Change
                {
                    HandlesExpired = new() { Entity = Caller.Admin.Entity, Client = Caller.Admin.Id },
                }
            )[0]
        );
        Assert.Empty(_world["v"].Attachments);
        Assert.Single(_world.GetSnapshotIds(_world["v"]));
        Assert.Equal(backup.Volumes.Pools[Vms].Version, _world.Catalog.Pools[Vms].Version);
    }

    [Fact]
    public void Two_recoveries_from_one_directory_do_not_reuse_versions()
    {
        Ok(_world.Create("v"));
        Dictionary<string, byte[]> directory = _world.Save(Vms);
        _world.Recover(MonitorState.Empty);
        _world.Load(directory);
        Ok(_world.Update("v", new VolumeUpdate { BytesPerSecond = 1 }));
        ulong lost = _world["v"].Record.Version;
        _world.Recover(MonitorState.Empty);
        _world.Load(directory);
        Assert.True(_world.Catalog.Pools[Vms].Version > lost);
    }

    [Fact]
    public void An_undo_snapshot_is_kept_while_it_may_have_unknown_clones()
    {
        Ok(_world.Create("gold/base"));
        Ok(_world.Begin("gold/base", VolumeJobKind.ImportDiff));
        Unload(Vms);
        Ok(_world.Finish(_world["gold/base"]));
        Assert.Single(_world.GetSnapshotIds(_world["gold/base"]));
    }

    [Fact]
    public void A_name_in_the_trash_cannot_stand_for_the_ID_of_another_volume()
    {
        string id = Ok(_world.Create("db")).Id;
        Ok(_world.Create(id));
        Ok(_world.Remove("db"));
        Ok(_world.Remove(id));
        ResultAssert.Is(ErrorCode.InvalidArgument, _world.Run(id, new() { Purge = new VolumePurge() }), "several");
        Ok(
            _world.Run(
                new()
                {
                    Volumes =
                    {
                        new VolumeTarget
                        {
                            Pool = Vms,
                            Id = id,
                            Name = id,
                        },
                    },
                    Purge = new VolumePurge(),
                }
            )
        );
    }

    [Fact]
    public void A_surviving_monitor_keeps_its_catalog_if_the_directory_is_older()
    {
        Ok(_world.Create("old"));
        Dictionary<string, byte[]> directory = _world.Save(Vms);
        Ok(_world.Create("new"));
        _world.Recover(_world.World.State);
        _world.Load(directory);
        Assert.Equal(["new", "old"], _world.Catalog.Pools[Vms].Names.Keys);
    }

    /// <summary>Its handle has a version that the rebuilt monitors never saw.</summary>
    [Fact]
    public void A_handle_from_before_the_loss_of_the_monitors_is_invalidated_by_a_later_restore()
    {
        Ok(_world.Create("v"));
        Ok(_world.Snapshot("v", "s"));
        Dictionary<string, byte[]> directory = _world.Save(Vms);
        Assert.All(Enumerable.Range(0, 20), i =>
            Ok(_world.Update("v", new VolumeUpdate { BytesPerSecond = (ulong)i }))
        );
        ulong opened = Ok(_world.Open("v")).OpenedVersion;
        _world.Recover(MonitorState.Empty);
        _world.Load(directory);
        _world.Advance(60);

        Ok(_world.Begin("v", VolumeJobKind.Restore, "s"));
        ResultAssert.Is(ErrorCode.VolumeInvalidated, _world.RegisterAgain("v", new Caller(9, "host9"), opened));
    }

    [Fact]
    public void After_the_loss_of_the_monitors_a_volume_does_not_count_as_closed_until_its_clients_could_have_returned()
    {
        Ok(_world.Create("v"));
        Ok(_world.Snapshot("v", "s"));
        Ok(_world.Update("v", new VolumeUpdate { StrictLock = true }));
        Ok(_world.OpenAndLock("v", Caller.Admin));
        Dictionary<string, byte[]> directory = _world.Save(Vms);
        _world.Recover(MonitorState.Empty);
        _world.Load(directory);

        ResultAssert.Is(ErrorCode.VolumeCatalogLoading, _world.Remove("v"));
        ResultAssert.Is(ErrorCode.VolumeCatalogLoading, _world.Begin("v", VolumeJobKind.Restore, "s"));
        ResultAssert.Is(ErrorCode.VolumeCatalogLoading, _world.RemoveSnapshot("v", "s"));
        _world.Advance(35);
        ResultAssert.Is(ErrorCode.VolumeCatalogLoading, _world.OpenAndLock("v", new Caller(9, "host9")));
        _world.Advance(60);
        Ok(_world.Remove("v"));
    }

    [Fact]
    public void The_map_overrides_a_directory_that_missed_a_purge_or_a_volume()
    {
        Ok(_world.Create("purged"));
        Dictionary<string, byte[]> directory = _world.Save(Vms);
        Ok(_world.Remove("purged", retentionMs: 0));
        Ok(_world.Create("unsaved"));
        Ok(_world.Snapshot("unsaved", "s"));
        VolumeKey unsaved = _world["unsaved"].Key;
        _world.Recover(MonitorState.Empty);
        _world.Load(directory);

        Assert.Equal([unsaved.Id], _world.Catalog.Pools[Vms].Volumes.Keys);
        Assert.Single(_world.GetSnapshotIds(_world.Catalog.Find(unsaved)!));
        ErrorAssert.Mentions(_world.GetHealth("VOLUME_DAMAGED"), unsaved.Id);
    }

    /// <summary>Cluster time lags behind the wall clock by every period in which no monitor was running.</summary>
    [Fact]
    public void Rebuilt_monitors_do_not_purge_the_trash_early()
    {
        _world.World.WallAheadMs = 100L * 86_400_000;
        Ok(_world.Create("v"));
        Ok(_world.Remove("v"));
        Dictionary<string, byte[]> directory = _world.Save(Vms);
        _world.Recover(MonitorState.Empty);
        _world.Load(directory);
        _world.Advance(60);
        Ok(_world.Run("v", new() { Undelete = new VolumeUndelete() }));
    }

    private void Unload(long pool) =>
        _world.World.State = _world.World.State with { Volumes = _world.Catalog.WithoutPool(pool) };
}
