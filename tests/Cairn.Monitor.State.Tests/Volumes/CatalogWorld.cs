using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Stats;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Rescue;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests.Volumes;

/// <summary>A process that sends volume commands.</summary>
internal sealed record Caller(ulong Id, string Host, string Entity = ClientCaps.Administrator)
{
    public static Caller Admin { get; } = new(1, "console");

    public static Caller Of(Attachment attachment) =>
        new(attachment.Client.Id, attachment.Client.Host, attachment.Entity);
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

    public OperationTracker Tracker { get; } = new();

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

    public ChangeResult Operate(OperationCommand command, Caller? by = null)
    {
        by ??= Caller.Admin;
        command.Process = new OperationProcess { Id = by.Id, Host = by.Host };
        if (OperationTracker.IsQuery(command))
        {
            return ChangeResult.FromWire(Tracker.Answer(world.State, by.Entity, command, world.NowMs));
        }

        Change change = world.Change(new Command { Operation = command });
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

    /// <summary>Registers a handle again that the monitors have last confirmed at this version.</summary>
    /// <param name="handle">The handle's number, or 0 for one that the monitors do not know.</param>
    public ChangeResult RegisterAgain(string path, Caller by, ulong version, ulong handle = 0)
    {
        VolumeOpen open = new() { Writable = true, OpenedVersion = version };
        return Run(path, new() { Open = open, Handle = handle }, by);
    }

    /// <summary>Sends a command about an attachment, as the process that serves it.</summary>
    public ChangeResult RunAs(VolumeKey volume, Attachment attachment, VolumeCommand command)
    {
        command.Volumes.Add(new VolumeTarget { Pool = volume.Pool, Id = volume.Id });
        command.Handle = attachment.Number;
        return Run(command, Caller.Of(attachment));
    }

    public ChangeResult OpenAndLock(string path, Caller by)
    {
        Ok(Open(path, by));
        return Acquire(this[path].Key, this[path].Attachments[^1]);
    }

    /// <summary>Asks for the lock with the command that belongs to the log's feature level.</summary>
    public ChangeResult Acquire(VolumeKey volume, Attachment attachment, LockIntent intent = LockIntent.TakeOver)
    {
        if (world.LogFeatureLevel >= FeatureLevel.Release02)
        {
            return RunAs(volume, attachment, new() { Acquire = new() { Intent = intent } });
        }

        Command acquire = CreateNamespaceAcquire(volume, Caller.Of(attachment));
        acquire.NamespaceAcquire.OpenedVersion = attachment.OpenedVersion;
        acquire.NamespaceAcquire.Endpoint = attachment.Endpoint;
        return world.Command(acquire);
    }

    public Command CreateNamespaceAcquire(VolumeKey volume, Caller by) =>
        TakeoverProtocol.CreateAcquireCommand(
            volume.Namespace,
            world.Map.Epoch,
            by.Entity,
            by.Id,
            by.Host,
            join: false
        );

    /// <summary>Does what the leader does when a process has stopped sending heartbeats.</summary>
    public void Expire(Caller process)
    {
        HandlesExpired expired = new() { Entity = process.Entity, Client = process.Id };
        Ok(world.Apply(new Change { HandlesExpired = expired })[0]);
    }

    /// <summary>Rebuilds the monitors from the current map and a backup, which may be empty.</summary>
    public void Recover(MonitorState saved)
    {
        RecoveredMaps maps = new("osd.0", [OsdMap.Decode(world.Map.Encode())]);
        MonitorRecoveryPlan plan = MonitorRecoveryPlan.Create(saved, maps, [])!;
        world.State = plan.BuildState(new MonitorEntry("b", "10.0.0.2:3300", "10.0.0.2:3301"));
        world.NowMs = world.State.ClockMs;
    }

    /// <summary>Locks a volume and completes its job, as the process that runs it.</summary>
    public ChangeResult Finish(CatalogVolume volume)
    {
        Attachment handle = volume.Attended.Last(static h => h.RunsJob);
        bool isFlatten = volume.Record.Job.Kind == VolumeJobKind.Flatten;
        Acquire(volume.Key, handle, isFlatten ? LockIntent.Borrow : LockIntent.TakeOver);
        VolumeFinishJob finish = new()
        {
            Kind = volume.Record.Job.Kind,
            OpenedVersion = handle.OpenedVersion,
            LockEpoch = world.Map.Epoch.Value,
        };
        return RunAs(volume.Key, handle, new() { FinishJob = finish });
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
        VolumeKey copyKey = new(copy.Pool, copy.Id);
        Acquire(copyKey, Catalog.Find(copyKey)!.Attachments[^1]);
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

    public Caller AddClient(string name, string profile, string? osdCaps = null)
    {
        Ok(
            world.Command(
                new Command
                {
                    AuthAdd = new AuthAdd
                    {
                        Entity = "client." + name,
                        Caps = new Capabilities { Mon = profile, Osd = osdCaps ?? profile },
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
            world.Apply([
                .. Service.Evaluate(world.State, world.NowMs),
                .. Tracker.Evaluate(world.State, world.NowMs),
                periodic,
            ]);
        }
    }

    /// <summary>Returns the details and the remedies of a health check, or an empty string if it is not raised.</summary>
    public string GetHealth(string code, long nowUnixMs = 0)
    {
        HealthInput input = new(world.State, world.Map, [], new ClusterStats(), ["a"], ["a"], 3, 60_000)
        {
            NowUnixMs = nowUnixMs,
            BlockedVolumes = Service.GetBlockedVolumes(),
            StalledOperations = Tracker.GetStalled(world.State, world.NowMs),
        };
        HealthReport report = HealthEvaluator.Evaluate(input);
        Assert.All(report.Checks, static check => Assert.NotEmpty(check.Remedies));
        HealthCheck? raised = report.Checks.FirstOrDefault(check => check.Code == code);
        return raised is null ? "" : string.Join('\n', [.. raised.Detail, RemedyTests.Render(raised)]);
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

    public void LoadPool(Pool pool, Dictionary<string, byte[]> directory)
    {
        IReadOnlyList<VolumeState> volumes = VolumeDirectory.Decode(pool.Id, directory);
        bool hasVolumes = volumes.Count > 0 || CatalogLoader.HasVolumeState(world.Map, pool.Id);
        if (hasVolumes && !pool.Flags.HasFlag(PoolFlags.VolumeCatalog))
        {
            Ok(world.Apply(new Change { CatalogFreeze = new CatalogFreeze { Pool = pool.Id } })[0]);
        }

        PoolCatalog? own = Catalog.Pools.GetValueOrDefault(pool.Id);
        CatalogLoader.DropUntrustedParents(world.Map, pool.Id, own, volumes);
        foreach (Change change in CatalogLoader.CreateChanges(pool.Id, own, volumes, directory))
        {
            Ok(world.Apply(change)[0]);
        }
    }
}
