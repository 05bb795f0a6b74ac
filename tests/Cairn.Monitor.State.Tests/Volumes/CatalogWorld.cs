using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Stats;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests.Volumes;

/// <summary>A process that sends volume commands.</summary>
internal sealed record Caller(ulong Id, string Host, string Entity = ClientCaps.Administrator)
{
    public static Caller Admin { get; } = new(1, "console");
}

/// <summary>
/// The leader of a cluster with the pools "vms" and "gold". Volumes are named NAME for the first, and gold/NAME.
/// </summary>
internal sealed class CatalogWorld(World world)
{
    public const long Vms = 1;
    public const long Gold = 2;
    public const ulong Size = 1 << 20;

    private ulong _handles;

    public CatalogWorld()
        : this(CreateCluster(FeatureLevel.Latest)) { }

    public World World => world;

    public VolumeService Service { get; } = new();

    public VolumeCatalog Catalog => world.State.Volumes;

    public CatalogVolume this[string path]
    {
        get
        {
            VolumeTarget target = GetTarget(path);
            PoolCatalog pool = Catalog.Pools[target.Pool];
            return pool.Volumes[pool.Names[target.Name]];
        }
    }

    public static World CreateCluster(uint logFeatureLevel)
    {
        World world = World.WithOsds(3, logFeatureLevel: logFeatureLevel);
        world.CreatePool("vms");
        world.CreatePool("gold");
        return world;
    }

    public static VolumeTarget GetTarget(string path) =>
        new() { Pool = path.Contains('/') ? Gold : Vms, Name = path.Split('/')[^1] };

    public static VolumeReply Ok(ChangeResult result)
    {
        Assert.True(result.Status == CommandStatus.Ok, result.Message);
        return result.Volume ?? new VolumeReply();
    }

    public ChangeResult Run(string path, VolumeCommand command, Caller? by = null)
    {
        command.Volumes.Insert(0, GetTarget(path));
        return Run(command, by);
    }

    public ChangeResult Run(VolumeCommand command, Caller? by = null)
    {
        by ??= Caller.Admin;
        command.Client = new VolumeClientInfo
        {
            Id = by.Id,
            Host = by.Host,
            Process = "test",
        };
        if (command.Handle == 0)
        {
            command.Handle = ++_handles;
        }

        if (VolumeService.IsQuery(command))
        {
            CommandResult answer = Service.Answer(world.State, by.Entity, command, world.NowMs);
            return ChangeResult.FromWire(answer) with { Volume = answer.Volume };
        }

        Change change = world.Change(new Command { Volume = command });
        change.Sender.Entity = by.Entity;
        return world.Apply(change)[0];
    }

    public ChangeResult Create(string path, Caller? by = null) =>
        Run(path, new() { Create = new VolumeCreate { Size = Size } }, by);

    public ChangeResult Clone(string parent, string snapshot, string path, Caller? by = null) =>
        Run(
            path,
            new()
            {
                Volumes = { GetTarget(parent) },
                Snapshot = snapshot,
                Create = new VolumeCreate(),
            },
            by
        );

    public ChangeResult Update(string path, VolumeUpdate update, Caller? by = null) =>
        Run(path, new() { Update = update }, by);

    public ChangeResult Open(string path, Caller? by = null, bool writable = true, string snapshot = "") =>
        Run(
            path,
            new()
            {
                Open = new VolumeOpen { Writable = writable },
                Snapshot = snapshot,
            },
            by
        );

    public ChangeResult Remove(
        string path,
        Caller? by = null,
        bool force = false,
        ulong retentionMs = 7 * 86_400_000
    ) =>
        Run(
            path,
            new()
            {
                Remove = new VolumeRemove { RetentionMs = retentionMs },
                Force = force,
            },
            by
        );

    public ChangeResult Snapshot(string path, string name, Caller? by = null)
    {
        VolumeCommand create = new() { SnapshotCreate = new VolumeSnapshotCreate { Name = name } };
        ChangeResult created = Run(path, create, by);
        if (created.Status != CommandStatus.Ok)
        {
            return created;
        }

        VolumeCommand commit = new()
        {
            Handle = create.Handle,
            SnapshotCommit = new VolumeSnapshotCommit { Name = name },
        };
        return Run(path, commit, by);
    }

    public ChangeResult RemoveSnapshot(string path, string snapshot, Caller? by = null) =>
        Run(path, new() { SnapshotRemove = new VolumeSnapshotRemove { Snapshots = { snapshot } } }, by);

    public ChangeResult Schedule(string path, string? rule, Caller? by = null)
    {
        VolumeSnapshotSchedule schedule = new();
        if (RetentionRule.TryParse(rule ?? "", out RetentionRule parsed))
        {
            schedule.Rules.Add(SnapshotScheduleCodec.ToWire(parsed));
        }

        return Run(path, new() { SnapshotSchedule = schedule }, by);
    }

    public ChangeResult Begin(
        string path,
        VolumeJobKind kind,
        string snapshot = "",
        Caller? by = null,
        bool force = false
    ) =>
        Run(
            path,
            new()
            {
                BeginJob = new VolumeBeginJob { Kind = kind, Size = Size / 2 },
                Snapshot = snapshot,
                Force = force,
            },
            by
        );

    /// <param name="openedVersion">The version of the caller's handle, or null if it has none.</param>
    public ChangeResult Acquire(VolumeKey volume, Caller by, ulong? openedVersion)
    {
        Command acquire = TakeoverProtocol.CreateAcquireCommand(
            volume.Namespace,
            world.Map.Epoch,
            by.Entity,
            by.Id,
            by.Host,
            false,
            "",
            false
        );
        if (openedVersion is { } version)
        {
            acquire.NamespaceAcquire.OpenedVersion = version;
        }

        return world.Command(acquire);
    }

    /// <summary>Locks a volume and completes its job, as the process that runs it.</summary>
    public ChangeResult Finish(CatalogVolume volume)
    {
        VolumeHandle handle = volume.LiveHandles.Last(static h => h.RunsJob);
        Caller by = new(handle.Client.Id, handle.Client.Host, handle.Entity);
        Acquire(volume.Key, by, handle.OpenedVersion);
        VolumeFinishJob finish = new()
        {
            Kind = volume.Record.Job.Kind,
            OpenedVersion = handle.OpenedVersion,
            LockEpoch = world.Map.Epoch.Value,
        };
        return Run(
            new()
            {
                Volumes =
                {
                    new VolumeTarget { Pool = volume.Pool, Id = volume.Record.Id },
                },
                Handle = handle.Number,
                FinishJob = finish,
            },
            by
        );
    }

    /// <summary>Sends the commands of a move, until one is refused or the client dies after this many steps.</summary>
    /// <param name="steps">
    /// The steps are: begin the move, copy the snapshots, pause the source, and commit the move.
    /// </param>
    public ChangeResult Move(string path, string to, Caller? by = null, int steps = 4)
    {
        by ??= Caller.Admin;
        VolumeTarget source = GetTarget(path);
        ChangeResult result = Run(
            to,
            new()
            {
                Volumes = { source },
                MoveBegin = new(),
                Force = true,
            },
            by
        );
        if (result.Status != CommandStatus.Ok || steps == 1)
        {
            return result;
        }

        VolumeTarget copy = new() { Pool = GetTarget(to).Pool, Id = result.Volume!.Id };
        Acquire(new(copy.Pool, copy.Id), by, result.Volume.OpenedVersion);
        VolumeMoveCommit commit = new() { LockEpoch = world.Map.Epoch.Value };
        foreach (ulong id in GetSnapshotIds(this[path]))
        {
            VolumeCommand step = new()
            {
                Volumes = { copy },
                MoveStep = new() { Snapshot = id },
            };
            Run(step, by);
        }

        if (steps == 2)
        {
            return result;
        }

        VolumeCommand pause = new()
        {
            Volumes = { GetTarget(to) },
            MovePace = new() { Paused = true },
        };
        result = Run(path, pause, by);
        if (result.Status != CommandStatus.Ok || steps < 4)
        {
            return result;
        }

        return Run(new() { Volumes = { copy, source }, MoveCommit = commit }, by);
    }

    public ChangeResult RemovePool(string name, bool force = false) =>
        world.Command(
            new Command
            {
                PoolRemove = new PoolRemove
                {
                    Name = name,
                    ConfirmName = name,
                    Confirm = true,
                    Force = force,
                },
            }
        );

    public Caller AddClient(string name, string profile)
    {
        Ok(
            world.Command(
                new Command
                {
                    AuthAdd = new AuthAdd
                    {
                        Entity = "client." + name,
                        Caps = new Capabilities { Mon = profile, Osd = profile },
                    },
                }
            )
        );
        return new Caller(100 + (ulong)world.Map.Auth.Count, name, "client." + name);
    }

    public ulong[] GetSnapshotIds(CatalogVolume volume) =>
        [.. world.Map.GetSnapshots(volume.Pool, volume.Key.Namespace.Name).All.Select(static s => s.Id)];

    /// <summary>Lets time pass, with the leader's periodic work in each second.</summary>
    public void Advance(int seconds)
    {
        for (int i = 0; i < seconds; i++)
        {
            world.NowMs += 1000;
            bool isDue = SnapshotScheduleEvaluator.FindDueSchedules(world.Map, Catalog, world.NowMs).Any();
            Change periodic = isDue
                ? new Change { SnapshotsDue = new SnapshotsDue() }
                : new Change { Expire = new Expire() };
            world.Apply([.. Service.Evaluate(world.State, world.NowMs), periodic]);
        }
    }

    /// <summary>Returns the details of a health check, or an empty string if it is not raised.</summary>
    public string GetHealth(string code)
    {
        HealthInput input = new(world.State, world.Map, [], new ClusterStats(), ["a"], ["a"], 3, 60_000)
        {
            BlockedVolumes = Service.GetBlockedVolumes(),
        };
        HealthReport report = HealthEvaluator.Evaluate(input);
        return string.Join('\n', report.Checks.Where(c => c.Code == code).SelectMany(static c => c.Detail));
    }

    /// <summary>Returns the volume directory that the leader would save now.</summary>
    public Dictionary<string, byte[]> Save(long pool) =>
        Catalog
            .Pools[pool]
            .GetDirectoryChanges([])
            .Append(new(VolumeDirectory.VersionKey, VolumeDirectory.EncodeVersion(Catalog.Pools[pool].Version)))
            .ToDictionary(static e => e.Key, static e => e.Value!);

    /// <summary>Loads every pool that is pending from its volume directory, in the leader's steps.</summary>
    /// <param name="directories">The directories of "vms" and "gold".</param>
    public void Load(params Dictionary<string, byte[]>[] directories)
    {
        Advance(2);
        foreach (Pool pool in Catalog.GetPendingPools(world.Map).ToArray())
        {
            Dictionary<string, byte[]> directory = directories.ElementAtOrDefault((int)pool.Id - 1) ?? [];
            LoadPool(pool, directory);
        }
    }

    private void LoadPool(Pool pool, Dictionary<string, byte[]> directory)
    {
        IReadOnlyList<VolumeState> volumes = VolumeDirectory.Decode(pool.Id, directory);
        bool hasVolumes = volumes.Count > 0 || CatalogLoader.HasVolumeState(world.Map, pool.Id);
        if (hasVolumes && !pool.Flags.HasFlag(PoolFlags.VolumeCatalog))
        {
            Ok(world.Apply(new Change { CatalogFreeze = new CatalogFreeze { Pool = pool.Id } })[0]);
        }

        PoolCatalog? own = Catalog.Pools.GetValueOrDefault(pool.Id);
        CatalogLoader.DropUntrustedParents(world.Map, pool.Id, own, volumes);
        byte[]? version = directory.GetValueOrDefault(VolumeDirectory.VersionKey);
        foreach (Change change in CatalogLoader.CreateChanges(pool.Id, own, volumes, version))
        {
            Ok(world.Apply(change)[0]);
        }
    }
}
