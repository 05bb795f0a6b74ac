using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Control;
using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Provisioning;
using Cairn.Provisioning.Disks;
using Cairn.Provisioning.Hosts;
using Cairn.Setup;
using Google.Protobuf;
using MonitorEntry = Cairn.Maps.Monitors.MonitorEntry;

namespace Cairn.Admin.Tests.Provisioning;

/// <summary>A disk, whose name can change.</summary>
internal sealed class SimulatedDisk(string path, DiskContents contents)
{
    public HostDisk Facts { get; set; } =
        new(path, path.StartsWith("/dev/") ? DiskType.Device : DiskType.Directory, contents)
        {
            Bytes = 100L << 30,
            FreeBytes = 1_000_000L << 20,
            FileSystem = "xfs",
        };

    public string Path => Facts.Path;

    /// <summary>Whether it is a copy of another disk, and its OSD must not use it.</summary>
    public bool IsUnusedCopy { get; set; }

    public DiskContents Contents
    {
        get => Facts.Contents;
        set => Facts = Facts with { Contents = value };
    }
}

/// <summary>
/// A host and its cluster, on which the real provisioner runs. It can kill the command before, during and after each
/// step, and it fails the test as soon as a step could lose data.
/// </summary>
internal sealed class SimulatedHost : IProvisionedHost
{
    public const string Name = "host1";
    public const string Address = "10.0.0.5";

    private readonly HashSet<Guid> _startedClusters = [];
    private int _uuids;
    private bool _isLocked;
    private int _chancesUntilKill = -1;
    private bool _isTokenUsed;
    private bool _hasPendingKeys;
    private ConfigText? _config;
    private ILookup<string?, int>? _osdsByPath;

    public List<SimulatedDisk> Disks { get; } = [];

    public ConfigText? Config
    {
        get => _config;
        set
        {
            _config = value;
            _osdsByPath = null;
        }
    }

    public List<PgStat> Pgs { get; } = [];

    public OsdMap Map { get; set; } = CreateMap(Guid.Empty);

    public List<string>? KeyFiles { get; set; }

    public List<OsdIntent> Intents { get; } = [];

    public SortedSet<int> RunningOsds { get; } = [];

    public List<MonitorData> MonitorDirectories { get; } = [];

    public SortedSet<string> RunningMonitors { get; } = [];

    /// <summary>The monitors whose directories would create a cluster.</summary>
    public SortedSet<string> Founders { get; } = [];

    /// <summary>The daemons that run with a key that has been revoked.</summary>
    public SortedSet<string> DaemonsWithRevokedKeys { get; } = [];

    public Guid? ClusterIntent { get; private set; }

    public JoinRecord? Join { get; private set; }

    public string? Route { get; set; } = Address;

    public ImmutableArray<string> Addresses { get; set; } = [Address];

    public bool HasQuorum { get; set; } = true;

    /// <summary>The daemons that a token for this host names.</summary>
    public ImmutableArray<string> TokenDaemons { get; set; } = [];

    /// <summary>Selects the steps that fail without any effect.</summary>
    public Func<Step, bool> Fails { get; set; } = static _ => false;

    /// <summary>Runs once, while a command waits for a drain without holding the lock.</summary>
    public Func<Task>? DuringDrain { get; set; }

    /// <summary>Decides whether a request for the map goes unanswered, on a host that then waits for the monitors.</summary>
    public Func<bool> MissesMap { get; set; } = static () => false;

    /// <summary>Runs whenever a command pauses without holding the lock.</summary>
    public Func<Task>? DuringPause { get; set; }

    /// <summary>The steps that were begun, except for messages.</summary>
    public List<Step> Steps { get; } = [];

    public string Output { get; private set; } = "";

    /// <summary>The IDs of the OSDs that exist and are not destroyed.</summary>
    public int[] Osds => [.. Enumerable.Range(0, Map.Osds.Length).Where(id => Map.Osds[id] is { Destroyed: false })];

    /// <summary>Creates a host that has joined a cluster, with empty disks.</summary>
    public static SimulatedHost InCluster(params string[] disks)
    {
        SimulatedHost host = new() { KeyFiles = ["client.admin.key"] };
        host.Map = CreateMap(host.CreateUuid());
        host.Config = host.CreateConfig();
        host.AddEmptyDisks(disks);
        return host;
    }

    public void AddEmptyDisks(params string[] paths) =>
        Disks.AddRange(paths.Select(static path => new SimulatedDisk(path, DiskContents.Empty)));

    public SimulatedDisk Disk(string path) => Disks.Single(disk => disk.Path == path);

    /// <summary>Adds a disk with the contents of another. The test decides which of the two an OSD may use.</summary>
    public SimulatedDisk Copy(string from, string to)
    {
        SimulatedDisk copy = new(to, Disk(from).Contents) { IsUnusedCopy = true };
        Disks.Insert(0, copy);
        return copy;
    }

    public Guid CreateUuid() => new(++_uuids, 0, 0, new byte[8]);

    public Task RunAsync(Goal goal) => Provisioner.RunAsync(this, goal, Print, CancellationToken.None);

    /// <returns>The error, or null if the goal was reached.</returns>
    public async Task<string?> TryAsync(Goal goal)
    {
        Exception? error = await Record.ExceptionAsync(() => RunAsync(goal));
        return error is null ? null : Assert.IsType<AdminException>(error).Message;
    }

    /// <returns>False if the command has ended before it had that many chances to be killed.</returns>
    public async Task<bool> RunAndKillAsync(Goal goal, int chances)
    {
        _chancesUntilKill = chances;
        try
        {
            await RunAsync(goal);
            return false;
        }
        catch (KilledException)
        {
            return true;
        }
        finally
        {
            _chancesUntilKill = -1;
        }
    }

    /// <summary>Gives each device the name of a later one, as a reboot may. Running OSDs keep their open devices.</summary>
    public void RotateDeviceNames(int distance)
    {
        SimulatedDisk[] devices = [.. Disks.Where(static disk => disk.Facts.Type == DiskType.Device)];
        string[] names = [.. devices.Select(static disk => disk.Path)];
        foreach ((int index, SimulatedDisk device) in devices.Index())
        {
            string name = names[(index + distance) % names.Length];
            device.Facts = device.Facts with { Path = name, StablePath = name, Identity = name };
        }
    }

    public void Stop(int osd)
    {
        DaemonsWithRevokedKeys.Remove($"osd.{osd}");
        if (RunningOsds.Remove(osd))
        {
            SetOsd(osd, Map.Osds[osd]! with { Up = false });
        }
    }

    public void Destroy(int osd)
    {
        Stop(osd);
        SetOsd(osd, Map.Osds[osd]! with { Destroyed = true });
    }

    public void SetOsd(int id, OsdState? state)
    {
        ImmutableArray<OsdState?> osds = id < Map.Osds.Length ? Map.Osds.SetItem(id, state) : Map.Osds.Add(state);
        Map = Map with { Epoch = new Epoch(Map.Epoch.Value + 1), Osds = osds };
    }

    /// <summary>Loses the system disk, and keeps the other disks.</summary>
    public void Reinstall()
    {
        foreach (int osd in RunningOsds.ToArray())
        {
            Stop(osd);
        }

        Config = null;
        KeyFiles = null;
    }

    /// <summary>Starts an OSD as its daemon would, which needs a complete store with the UUID that the map has.</summary>
    public void Boot(int id, string path, string address)
    {
        DiskContents contents = Disk(path).Contents;
        OsdState osd = Map.Osds[id]!;
        Assert.Equal((ContentsKind.Store, new DiskOwner(Map.Fsid, osd.Uuid, id)), (contents.Kind, contents.Owner));
        Assert.False(osd.Destroyed);
        Assert.False(Disk(path).IsUnusedCopy, $"osd.{id} was started on the wrong copy, {path}");

        // An OSD chooses its location only at its first boot.
        if (Map.Crush.Tree.GetLocation(id).IsEmpty)
        {
            Place(id, Config?.GetCrushHost(id) ?? Name);
        }

        SetOsd(id, osd with { Up = true, New = false, UpFrom = new Epoch(Map.Epoch.Value + 1), DataAddress = address });
        RunningOsds.Add(id);
    }

    public Task<IDisposable> LockAsync(CancellationToken cancellationToken)
    {
        Assert.False(_isLocked, "another command would wait for the lock");
        _isLocked = true;
        return Task.FromResult<IDisposable>(new HeldLock(this));
    }

    public Task<HostState> ObserveAsync(Goal goal, CancellationToken cancellationToken)
    {
        Assert.True(_isLocked);
        IEnumerable<string> paths = goal.NamedDisks.Union(Intents.SelectMany(static intent => intent.Disks));
        if (goal.NeedsAllDisks || Intents.Count > 0)
        {
            paths = paths.Union(Disks.Select(static disk => disk.Path));
        }

        HostState state = new()
        {
            ConfigPath = "/etc/cairn/cairn.conf",
            KeyDirectory = "/etc/cairn/tls",
            NewUuid = CreateUuid(),
            Config = Config,
            KeyFiles = KeyFiles?.ToImmutableArray(),
            Addresses = Addresses,
            AddressTowardMonitors = Route,
            Disks = [.. paths.Select(path => Inspect(path))],
            Intents = [.. Intents],
            RunningOsds = [.. RunningOsds],
            CanEncrypt = true,
            MonitorDirectories = [.. MonitorDirectories],
            EnabledMonitors = [.. RunningMonitors],
            ClusterIntent = ClusterIntent,
            Join = Join,
        };
        return Task.FromResult(state);
    }

    public Task<OsdMap?> TryGetMapAsync(CancellationToken cancellationToken)
    {
        if (!HasQuorum)
        {
            throw new AdminException(ErrorCode.MonitorUnreachable, "no quorum");
        }

        return Task.FromResult(MissesMap() ? null : Map);
    }

    public Task<List<PgStat>> GetPgsAsync(CancellationToken cancellationToken) => Task.FromResult(Pgs);

    public async Task ApplyAsync(Step step, CancellationToken cancellationToken)
    {
        if (step is Step.Report report)
        {
            Print(report.Message);
            return;
        }

        Assert.Equal(step is not (Step.DrainAndDestroyOsd or Step.Pause { KeepsLock: false }), _isLocked);
        Steps.Add(step);
        Assert.True(Steps.Count < 1000, "the provisioner makes no progress");
        if (Fails(step))
        {
            throw new IOException($"{step.GetType().Name} has failed");
        }

        MayKill();
        if (step is Step.DrainAndDestroyOsd drain)
        {
            await DrainAsync(drain.Id);
        }

        if (step is Step.Pause && !_isLocked && DuringPause is not null)
        {
            await DuringPause();
        }

        ApplyToOsds(step);
        ApplyToHost(step);
        CheckUuidsAreUnique();
        MayKill();
    }

    private static OsdMap CreateMap(Guid fsid) =>
        new()
        {
            Fsid = fsid,
            Epoch = new Epoch(1),
            Crush = CrushMap.CreateDefault(),
            Osds = [],
            Monitors = Maps.Monitors.MonitorMap.Create([new MonitorEntry("first", "10.0.0.1:3300", "10.0.0.1:3301")]),
        };

    private ConfigText CreateConfig() => new($"[global]\nfsid = {Map.Fsid}\nmon_host = 10.0.0.1:3300\n");

    private void Print(string message) => Output += message + "\n";

    private void MayKill()
    {
        if (_chancesUntilKill-- == 0)
        {
            throw new KilledException();
        }
    }

    private HostDisk Inspect(string path)
    {
        SimulatedDisk? disk = Disks.SingleOrDefault(disk => disk.Path == path);
        if (disk is null)
        {
            return new HostDisk(path, DiskType.Missing, DiskContents.Empty) { FreeBytes = 1L << 40 };
        }

        _osdsByPath ??= FindOsdsByPath();
        bool isOpen = IsInMap(disk) && !disk.IsUnusedCopy && RunningOsds.Contains(disk.Contents.Owner!.Id);
        return disk.Facts with
        {
            IsFree = disk.Facts.Type == DiskType.Device && disk.Contents.Kind == ContentsKind.Empty,
            IsInUse = disk.Facts.IsInUse || isOpen,
            ConfiguredOsds = [.. _osdsByPath[disk.Facts.StablePath]],
        };
    }

    private ILookup<string?, int> FindOsdsByPath()
    {
        string[] options = ["osd_data", "osd_store_block", "osd_store_db", "osd_luks_block", "osd_luks_db"];
        IEnumerable<int> osds = Config?.ListOsds() ?? [];
        return osds.SelectMany(id => options.Select(option => (Id: id, Path: Config!.GetOption($"osd.{id}", option))))
            .ToLookup(static entry => entry.Path, static entry => entry.Id);
    }

    private bool IsInMap(SimulatedDisk disk) => Osds.Any(id => Map.Osds[id]!.Uuid == disk.Contents.Owner?.Uuid);

    private bool HasBeenUp(int osd) => Map.Osds[osd]!.UpFrom >= Map.Osds[osd]!.CreatedIn;

    private async Task DrainAsync(int id)
    {
        Guid uuid = Map.Osds[id]!.Uuid;
        Func<Task>? other = DuringDrain;
        DuringDrain = null;
        if (other is not null)
        {
            await other();
        }

        // The monitors' operation is bound to the OSD that had the ID when it was started.
        if (Map.Osds[id]!.Uuid == uuid)
        {
            Destroy(id);
        }
    }

    private void ApplyToOsds(Step step)
    {
        switch (step)
        {
            case Step.SaveIntent save:
                Intents.Add(save.Intent);
                break;
            case Step.DeleteIntent delete:
                Intents.RemoveAll(intent => intent.Uuid == delete.Uuid);
                break;
            case Step.RegisterOsd register:
                Register(register);
                break;
            case Step.MoveOsd move:
                Place(move.Id, move.Host);
                break;
            case Step.WithdrawOsd withdraw:
                Assert.False(HasBeenUp(withdraw.Id), $"osd.{withdraw.Id} was withdrawn although it has been up");
                SetOsd(withdraw.Id, withdraw.KeepsId ? Map.Osds[withdraw.Id]! with { Destroyed = true } : null);
                break;
            case Step.DisableOsd disable:
                Assert.DoesNotContain(disable.Id, RunningOsds);
                break;
            case Step.CreateStore create:
                CreateStore(create.Osd);
                break;
            case Step.StartOsd start:
                Start(start.Osd);
                break;
            case Step.EraseDisk erase:
                Erase(Disk(erase.Path));
                break;
            case Step.CreateRecoveryKey:
                Map = Map.WithEncryption(static policy => policy.RecoveryKey = ByteString.CopyFrom(1));
                break;
            case Step.EncryptByDefault:
                Assert.False(Map.Encryption.RecoveryKey.IsEmpty);
                Map = Map.WithEncryption(static policy => policy.EncryptNewOsds = true);
                break;
        }
    }

    private void ApplyToHost(Step step)
    {
        switch (step)
        {
            case Step.WriteConfig write:
                Config = write.Config;
                break;
            case Step.RemoveConfigSection section:
                Config = Config!.WithoutSection(section.Name);
                break;
            case Step.IssueCertificate issue:
                KeyFiles!.Add($"{issue.Daemon}.key");
                break;
            case Step.StopDaemon { Daemon.IsOsd: true } stop:
                Stop(int.Parse(stop.Daemon.Id));
                break;
            case Step.SaveClusterIntent cluster:
                ClusterIntent = cluster.Fsid;
                break;
            case Step.DeleteClusterIntent:
                ClusterIntent = null;
                break;
            case Step.CreateClusterKeys keys:
                Assert.Null(KeyFiles);
                KeyFiles = ["ca.key", "client.admin.key", .. keys.Monitors.Select(static name => $"mon.{name}.key")];
                Map = CreateMap(keys.Fsid);
                break;
            case Step.RegisterMonitor monitor:
                Map = Map with { Monitors = Map.Monitors.WithMember(new(monitor.Name, monitor.Endpoint, "")) };
                break;
            case Step.CreateMonitorDirectory directory:
                CreateMonitorDirectory(directory);
                break;
            case Step.DisableMonitor monitor:
                RunningMonitors.Remove(monitor.Name);
                break;
            case Step.StartMonitor monitor:
                Assert.Contains(MonitorDirectories, directory => directory.Name == monitor.Name);
                _startedClusters.Add(Config!.Fsid);
                RunningMonitors.Add(monitor.Name);
                break;
            case Step.EnrollHost host:
                KeyFiles!.Add($"client.{host.Host}.key");
                break;
            case Step.RedeemToken redeem:
                Redeem(redeem.Token);
                break;
            case Step.CompleteJoin join:
                _hasPendingKeys = false;
                MayKill();
                Join = join.Record;
                break;
        }
    }

    private void Place(int id, string host)
    {
        CrushEditor editor = new(Map.Crush);
        editor.CreateOrMoveDevice(id, 0x10000, [new("root", "default"), new("host", host)]);
        Map = Map with { Crush = editor.ToMap() };
    }

    private void Register(Step.RegisterOsd register)
    {
        Assert.Contains(Intents, intent => intent.Uuid == register.Uuid);
        int id = register.Id ?? Enumerable.Range(0, 100).First(free => Map.GetOsd(new OsdId(free)) is null);
        OsdState? former = Map.GetOsd(new OsdId(id));
        if (former is { Destroyed: false })
        {
            throw new AdminException(ErrorCode.AlreadyExists, $"osd.{id} already exists");
        }

        OsdState created = former ?? new OsdState { Uuid = register.Uuid };
        SetOsd(
            id,
            created with
            {
                Uuid = register.Uuid,
                Destroyed = false,
                New = true,
                CreatedIn = new Epoch(Map.Epoch.Value + 1),
            }
        );
    }

    private void CreateStore(OsdSetup osd)
    {
        Assert.Contains($"osd.{osd.Id}.key", KeyFiles!);
        Assert.False(osd.IsEncrypted && Map.Encryption.RecoveryKey.IsEmpty);
        string dataPath = osd.Request.Block ?? osd.Request.Directory!;
        if (!Disks.Any(disk => disk.Path == dataPath))
        {
            AddEmptyDisks(dataPath);
        }

        DiskOwner owner = new(Map.Fsid, osd.Uuid, osd.Id);
        SimulatedDisk[] disks = osd.Request.Db is null ? [Disk(dataPath)] : [Disk(dataPath), Disk(osd.Request.Db)];
        Assert.All(disks, static disk => Assert.Equal(ContentsKind.Empty, disk.Contents.Kind));
        foreach (SimulatedDisk device in disks.Where(static disk => disk.Facts.Type == DiskType.Device))
        {
            device.Contents = new DiskContents(ContentsKind.Incomplete, "an incomplete store", owner);
            MayKill();
        }

        foreach (SimulatedDisk disk in disks)
        {
            ContentsKind kind = disk == disks[0] ? ContentsKind.Store : ContentsKind.Db;
            disk.Contents = new DiskContents(kind, $"osd.{osd.Id}", owner) { IsEncrypted = osd.IsEncrypted };
            MayKill();
        }
    }

    private void Start(OsdSetup osd)
    {
        string section = $"osd.{osd.Id}";
        string option = osd.IsEncrypted ? "osd_luks_block" : "osd_store_block";
        string path = Config!.GetOption(section, option) ?? Config.GetOption(section, "osd_data")!;
        SimulatedDisk? db = Disks.SingleOrDefault(d =>
            d.Contents.Kind == ContentsKind.Db && d.Contents.Owner!.Uuid == osd.Uuid && !d.IsUnusedCopy
        );
        Assert.Equal(db?.Path, osd.Request.Db);
        Assert.Equal(Disk(path).Contents.IsEncrypted, osd.IsEncrypted);
        Boot(osd.Id, path, Config.GetOption(section, "osd_addr")!);
    }

    private void Erase(SimulatedDisk disk)
    {
        DiskOwner? owner = disk.Contents.Owner;
        bool isNeeded = IsInMap(disk) && HasBeenUp(owner!.Id) && !disk.IsUnusedCopy;
        Assert.False(isNeeded, $"{disk.Path} was erased although its OSD has been up");
        if (owner is not null && disk.Facts.Type == DiskType.Device)
        {
            disk.Contents = new DiskContents(ContentsKind.Incomplete, "an incomplete store", owner);
            MayKill();
        }

        disk.Contents = DiskContents.Empty;
    }

    private void CheckUuidsAreUnique()
    {
        IEnumerable<SimulatedDisk> stores = Disks.Where(static disk =>
            disk.Contents.Kind == ContentsKind.Store && !disk.IsUnusedCopy
        );
        Assert.Distinct(stores.Select(static disk => disk.Contents.Owner!.Uuid));
    }

    private void CreateMonitorDirectory(Step.CreateMonitorDirectory step)
    {
        Guid fsid = Config!.Fsid;
        Assert.False(
            step.IsNewCluster && _startedClusters.Contains(fsid),
            "a second cluster with the same ID was created"
        );
        MonitorDirectories.Add(new MonitorData(step.Name, $"/var/lib/cairn/mon/mon.{step.Name}", fsid));
        if (step.IsNewCluster)
        {
            Founders.Add(step.Name);
        }
    }

    /// <summary>The monitors accept a used token only for the keys with which it was first redeemed.</summary>
    private void Redeem(SecretToken token)
    {
        if (_isTokenUsed && !_hasPendingKeys)
        {
            throw new AdminException(ErrorCode.TokenInvalid, "the token has already been used");
        }

        Config ??= CreateConfig();
        KeyFiles ??= [];
        _hasPendingKeys = true;
        _isTokenUsed = true;
        DaemonsWithRevokedKeys.UnionWith(
            RunningOsds.Select(static id => $"{EntityName.Osd(id)}").Intersect(TokenDaemons)
        );
        MayKill();
        Join = new JoinRecord(token.Hash, TokenDaemons, IsComplete: false);
    }

    private sealed class KilledException : Exception;

    private sealed class HeldLock(SimulatedHost host) : IDisposable
    {
        public void Dispose() => host._isLocked = false;
    }
}
