using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;
using CsCheck;
using Google.Protobuf;
using static Cairn.Monitor.State.Tests.Volumes.CatalogWorld;

namespace Cairn.Monitor.State.Tests.Volumes;

/// <summary>
/// Tests loading volume directories that the recovered map does not reserve, so that any client may have written them.
/// </summary>
public sealed class UntrustedDirectoryTests
{
    private const ulong Size = CatalogWorld.Size;

    private readonly CatalogWorld _world = new();
    private readonly Dictionary<string, byte[]>[] _directories =
    [
        [],
        [],
    ];

    public UntrustedDirectoryTests() => _world.World.State = _world.World.State with { Volumes = VolumeCatalog.Empty };

    [Fact]
    public void Snapshots_and_clones_within_a_pool_are_loaded()
    {
        Put(Vms, CreateRecord(1, "base"));
        Put(Vms, CreateRecord(2, "web", Vms, 1, AddSnapshot(Vms, 1, "s")));
        _world.Load(_directories);

        Ok(_world.Open("web"));
        ResultAssert.Is(ErrorCode.VolumeHasClones, _world.RemoveSnapshot("base", "s"), "vms/web");
    }

    [Fact]
    public void A_clone_whose_parent_pool_was_removed_is_damaged_unless_it_has_been_flattened()
    {
        VolumeRecord flattened = CreateRecord(3, "flat", parentPool: 99, 1, 1);
        flattened.SizeHistory.Add(
            new SizeHistoryEntry
            {
                UpTo = AddSnapshot(Vms, 3, "old"),
                Size = Size,
                ParentSize = Size,
            }
        );
        flattened.Parent.Size = 0;
        Put(Vms, flattened);
        Put(Vms, CreateRecord(2, "web", parentPool: 99, 1, 1));
        _world.Load(_directories);

        ResultAssert.Is(ErrorCode.VolumeDamaged, _world.Open("web"));
        ErrorAssert.Mentions(_world.GetHealth("VOLUME_DAMAGED"), "vms/web");
        Assert.Equal(
            "",
            Ok(_world.Run("flat", new() { Describe = new VolumeDescribe { Snapshots = true } })).Volumes[0].Damage
        );
        Ok(_world.Open("flat"));
        ResultAssert.Is(ErrorCode.VolumeDamaged, _world.Open("flat", snapshot: "old"));
    }

    [Fact]
    public void No_snapshot_can_be_removed_until_every_pool_that_may_have_a_clone_is_loaded()
    {
        _world.World.CreatePool("new");
        VolumeTarget target = new() { Pool = 3, Name = "v" };
        Ok(
            _world.Run(
                new()
                {
                    Volumes = { target },
                    Create = new VolumeCreate { Size = Size },
                }
            )
        );
        Ok(
            _world.Run(
                new()
                {
                    Volumes = { target },
                    Handle = 7,
                    SnapshotCreate = new VolumeSnapshotCreate(),
                }
            )
        );
        Ok(
            _world.Run(
                new()
                {
                    Volumes = { target },
                    Handle = 7,
                    SnapshotCommit = new VolumeSnapshotCommit { Name = "s" },
                }
            )
        );
        VolumeCommand remove = new()
        {
            Volumes = { target },
            SnapshotRemove = new VolumeSnapshotRemove { Snapshots = { "s" } },
        };
        ResultAssert.Is(ErrorCode.VolumeCatalogLoading, _world.Run(remove));
        _world.Load();
        Ok(_world.Run(remove));
    }

    [Fact]
    public void In_a_log_of_release_01_a_writer_without_a_handle_keeps_its_lock_and_counts_as_a_user()
    {
        CatalogWorld world = new(CreateCluster(Maps.FeatureLevel.Oldest));
        world.World.State = world.World.State with { Volumes = VolumeCatalog.Empty };
        Put(Vms, CreateRecord(1, "v"));
        Ok(world.World.Command(world.CreateNamespaceAcquire(new VolumeKey(Vms, Id(1)), new Caller(7, "old-host"))));
        world.Load(_directories);
        world.Advance(60);

        ResultAssert.Is(ErrorCode.VolumeInUse, world.Remove("v"), "old-host");
        Ok(world.Run("v", new() { BreakLock = new VolumeBreakLock() }));
        Ok(world.Remove("v"));
    }

    [Fact]
    public void A_writer_without_an_attachment_loses_its_lock_when_the_catalog_is_loaded()
    {
        Put(Vms, CreateRecord(1, "v"));
        Ok(_world.World.Command(_world.CreateNamespaceAcquire(new VolumeKey(Vms, Id(1)), new Caller(7, "old-host"))));
        _world.Load(_directories);

        Assert.Empty(_world.World.Map.Namespaces);
    }

    [Fact]
    public void A_forged_parent_in_another_pool_is_dropped_so_that_not_even_an_administrator_reads_it()
    {
        Put(Gold, CreateRecord(1, "secret"));
        Put(Vms, CreateRecord(2, "loot", Gold, 1, AddSnapshot(Gold, 1, "s")));
        _world.Load(_directories);

        ResultAssert.Is(ErrorCode.VolumeDamaged, _world.Open("loot"));
        ResultAssert.Is(ErrorCode.VolumeDamaged, _world.Begin("loot", VolumeJobKind.Flatten));
        Ok(_world.RemoveSnapshot("gold/secret", "s"));
    }

    [Fact]
    public void A_volume_with_the_ID_of_one_in_another_pool_is_a_separate_volume()
    {
        Put(Gold, CreateRecord(1, "secret"));
        Put(Vms, CreateRecord(1, "twin"));
        AddSnapshot(Gold, 1, "s");
        _world.Load(_directories);
        Ok(_world.Open("gold/secret"));

        Ok(_world.Remove("twin", retentionMs: 0));
        Assert.Single(_world.GetSnapshotIds(_world["gold/secret"]));
        Assert.False(_world.World.Map.IsNamespacePurging(Gold, "volume:" + Id(1)));
    }

    [Fact]
    public void Forged_names_garbage_and_cycles_become_damaged_volumes_that_can_be_listed_and_removed()
    {
        Put(Vms, CreateRecord(1, "../../../etc/cron.d/job"));
        _directories[0][VolumeDirectory.GetRecordKey(Id(2))] = [0xff, 0xff];
        _directories[0][VolumeDirectory.GetRecordKey(Id(3))] = CreateRecord(9, "twin").ToByteArray();
        Put(Vms, CreateRecord(4, "self", Vms, 4, AddSnapshot(Vms, 4, "s")));
        Put(Vms, CreateRecord(5, "hen", Vms, 6, AddSnapshot(Vms, 6, "s")));
        Put(Vms, CreateRecord(6, "egg", Vms, 5, AddSnapshot(Vms, 5, "s")));
        Put(Vms, CreateRecord(9, "good"));
        _world.Load(_directories);

        string[] names =
        [
            .. Ok(_world.Run("", new() { List = new VolumeList() })).Volumes.Select(static v => v.Record.Name),
        ];
        Assert.Equal(["damaged-" + Id(1), "damaged-" + Id(2), "twin", "self", "hen", "egg", "good"], names);
        ErrorAssert.Mentions(_world.GetHealth("VOLUME_DAMAGED"), names[..^1]);
        Assert.All(names[..^1], name => ResultAssert.Is(ErrorCode.VolumeDamaged, _world.Open(name)));
        Assert.All(names[..^1], name => Ok(_world.Remove(name)));
        Ok(_world.Open("good"));
    }

    [Fact]
    public void Map_entries_without_a_volume_are_purged_or_become_removable_volumes()
    {
        AddSnapshot(Vms, 1, "s");
        NamespaceName junk = new() { Pool = Vms, Namespace = "volume:junk" };
        Ok(_world.World.Command(new Command { SnapshotCreate = new SnapshotCreate { Namespaces = { junk } } }));
        _world.Load(_directories);

        Ok(_world.Remove("damaged-" + Id(1), retentionMs: 0));
        _world.Advance(1);
        Assert.True(_world.World.Map.IsNamespacePurging(Vms, junk.Namespace));
        Assert.True(_world.World.Map.IsNamespacePurging(Vms, "volume:" + Id(1)));
    }

    /// <summary>An exception would stop every monitor, and again after each restart.</summary>
    [Fact]
    public void No_directory_makes_a_monitor_throw_and_every_volume_in_it_can_be_removed() =>
        LoadAndRemoveRandomDirectories(iterations: 75);

    [Fact]
    [Soak]
    public void Hundreds_of_random_directories_can_be_loaded_and_emptied() =>
        LoadAndRemoveRandomDirectories(iterations: 300);

    private static void LoadAndRemoveRandomDirectories(int iterations) =>
        Gen.Int[0, 1_000_000]
            .Sample(
                static seed => new UntrustedDirectoryTests().LoadAndRemove(new Random(seed)),
                iter: iterations,
                threads: 1
            );

    private static string Id(int number) => $"{number:x32}";

    private static VolumeRecord CreateRecord(
        int id,
        string name,
        long parentPool = 0,
        int parent = 0,
        ulong snapshot = 0
    ) =>
        new()
        {
            Id = Id(id),
            Name = name,
            Size = Size,
            ObjectSize = 4 << 20,
            Parent =
                parent == 0
                    ? null
                    : new VolumeParent
                    {
                        Pool = parentPool,
                        Id = Id(parent),
                        Snapshot = snapshot,
                        Size = Size,
                    },
        };

    private static VolumeRecord CreateHostileRecord(Random random, int id)
    {
        T Pick<T>(params T[] values) => values[random.Next(3) == 0 ? random.Next(values.Length) : 0];
        ulong Number() => Pick(Size, 0ul, 1ul, 2 * Size, VolumeNames.MaxSize, ulong.MaxValue);
        ulong Snapshot() => (ulong)random.Next(5);

        VolumeRecord record = CreateRecord(
            id,
            Pick($"v{id}", "v1", "duplicate-" + Id(2), "damaged-" + Id(3), new string('a', 96) + Id(id))
        );
        record.Parent = new VolumeParent
        {
            Pool = Pick(Vms, Gold, 9),
            Id = Id(random.Next(1, 5)),
            Snapshot = Snapshot(),
            Size = Pick(Size, 0ul),
        };
        record.PreviousSize = Pick(0ul, Number());
        record.ValidFrom = Pick(0ul, Number());
        record.SizeHistory.AddRange(
            Pick<SizeHistoryEntry[]>(
                [],
                [
                    new()
                    {
                        UpTo = Snapshot(),
                        Size = Number(),
                        ParentSize = Pick(0ul, Number()),
                    },
                ]
            )
        );
        record.Job = Pick(
            null,
            new VolumeJob
            {
                Kind = (VolumeJobKind)random.Next(8),
                Snapshot = Snapshot(),
                UndoSnapshot = Snapshot(),
                Size = Number(),
            }
        );
        record.Trash = Pick(
            null,
            null,
            new VolumeTrashInfo { PurgeAtMs = Pick(long.MaxValue, long.MinValue), RemovedUnixMs = (long)Number() }
        );
        record.Damage = Pick("", "", "", "forged");
        return record;
    }

    private void LoadAndRemove(Random random)
    {
        NamespaceName[] all =
        [
            .. Enumerable
                .Range(1, 4)
                .Select(static id => new NamespaceName { Pool = Vms, Namespace = "volume:" + Id(id) }),
        ];
        for (int i = 0; i < 3; i++)
        {
            Ok(_world.World.Command(new Command { SnapshotCreate = new SnapshotCreate { Namespaces = { all } } }));
        }

        for (int id = 1; id <= 4; id++)
        {
            byte[] bytes = CreateHostileRecord(random, id).ToByteArray();
            bytes[random.Next(bytes.Length)] ^= (byte)(random.Next(5) == 0 ? random.Next(256) : 0);
            _directories[0][(random.Next(9) == 0 ? "trash/" : "volume/") + Id(id)] = bytes;
            SnapshotRecord snapshot = new()
            {
                Snapshot = (ulong)random.Next(5),
                Name = random.Next(2) == 0 ? "s" : "/",
                Temporary = random.Next(4) == 0,
            };
            _directories[0][VolumeDirectory.GetSnapshotKey(Id(random.Next(1, 6)), snapshot.Snapshot)] =
                snapshot.ToByteArray();
        }

        _directories[0][VolumeDirectory.VersionKey] = "18446744073709551615"u8.ToArray();
        _world.Load(_directories);
        Assert.Equal(4, _world.Catalog.Pools[Vms].Volumes.Count);
        foreach (string name in _world.Catalog.Pools[Vms].Names.Keys)
        {
            Assert.Null(VolumeNames.Validate(name));
            _world.Open(name, snapshot: "s");
            Assert.True(_world.Open(name).Status != CommandStatus.Ok || _world[name].Record.Damage.Length == 0);
            _world.Begin(name, (VolumeJobKind)random.Next(2, 6), "1", force: true);
            Ok(_world.Run(name, new() { Describe = new VolumeDescribe { Snapshots = true } }));
        }

        _world.GetHealth("");
        _world.Save(Vms);
        MonitorStateCodec.Decode(MonitorStateCodec.Encode(_world.World.State));
        for (int round = 0; round < 4; round++)
        {
            foreach (string id in _world.Catalog.Pools[Vms].Volumes.Keys)
            {
                VolumeTarget target = new() { Pool = Vms, Id = id };
                _world.Run(
                    new()
                    {
                        Volumes = { target },
                        Remove = new VolumeRemove(),
                        Force = true,
                    }
                );
                _world.Run(new() { Volumes = { target }, Purge = new VolumePurge() });
            }

            _world.World.Apply(new Change { Expire = new Expire() });
        }

        Assert.Empty(_world.Catalog.Pools[Vms].Volumes);
    }

    private void Put(long pool, VolumeRecord record) =>
        _directories[pool - 1][VolumeDirectory.GetRecordKey(record.Id)] = record.ToByteArray();

    private ulong AddSnapshot(long pool, int id, string name)
    {
        NamespaceName ns = new() { Pool = pool, Namespace = "volume:" + Id(id) };
        ulong snapshot = _world
            .World.Command(new Command { SnapshotCreate = new SnapshotCreate { Namespaces = { ns } } })
            .Snapshot;
        _directories[pool - 1][VolumeDirectory.GetSnapshotKey(Id(id), snapshot)] = new SnapshotRecord
        {
            Snapshot = snapshot,
            Name = name,
        }.ToByteArray();
        return snapshot;
    }
}
