using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Wire;
using Cairn.Objects.Operations;
using Cairn.Pg;
using Cairn.Pg.Hosting;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;
using Cairn.Simulation.Buffers;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Time;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// One run of an OSD daemon. It follows the maps, boots, and hosts placement groups on its shards. The product's own
/// hosting code decides which PGs it hosts, and from which epoch.
/// </summary>
public sealed class SimOsdProcess
{
    /// <summary>The product tolerates a clock rate error of 2%; see <c>ReadLease</c>.</summary>
    private const long DriftMaxPerMille = 4;

    /// <summary>
    /// One in this many attempts to reserve memory for an operation fails, so that the operation waits.
    /// </summary>
    private const int MemoryRefusalPeriod = 16;

    /// <summary>
    /// The time for which the process may remain down in its map before it sends another boot request.
    /// </summary>
    private const long BootRetryUs = 2_000_000;

    private readonly SimCluster _simCluster;
    private readonly SimOsd _simOsd;
    private readonly PgShardTracker _progress;
    private readonly SimShard[] _shards;
    private readonly SimHeartbeats _simHeartbeats;
    private readonly long _monotonicStartMs;
    private readonly long _startUs;
    private readonly long _driftPerMille;

    /// <summary>The unanswered requests for past maps, with the first epoch that each PG needs.</summary>
    private readonly Dictionary<PgId, Epoch> _historyRequests = [];

    private int _memoryReservations;
    private int _shardsLoading;
    private int _incarnation;
    private bool _bootSent;

    /// <summary>
    /// The time from which <see cref="BootRetryUs"/> is measured, or null if it is not being measured.
    /// </summary>
    private long? _inactiveSinceUs;

    public SimOsdProcess(SimCluster simCluster, SimOsd simOsd, SeededRandom random)
    {
        _simCluster = simCluster;
        _simOsd = simOsd;
        _simHeartbeats = new SimHeartbeats(simCluster, simOsd, this);
        StatsReporter = simCluster.Options.ReportsPgStats ? new SimStatsReporter(simCluster, simOsd, this) : null;
        Maps = new OsdMapWindow(simCluster.Options.OsdMapsMax);
        Reservations = new SimReservations(simCluster, this);

        // The monotonic clocks of different processes are unrelated, and each runs slightly fast or slow.
        _monotonicStartMs = random.NextInRange(0, 1_000_000_000);
        _driftPerMille = random.NextInRange(-DriftMaxPerMille, DriftMaxPerMille);
        _startUs = simCluster.Events.NowUs;

        Environment = new PgEnvironment(
            simOsd.Id,
            simOsd.Disk.Store,
            simCluster.PlacementCache.Map,
            simCluster.Options.Pg
        )
        {
            Allocate = Buffers.Allocate,
            TryReserve = (_, _) => TryReserveMemory(),
        };

        _progress = new PgShardTracker(simCluster.Options.ShardCount);
        _shards = new SimShard[_progress.Count];
        for (int i = 0; i < _shards.Length; i++)
        {
            _shards[i] = new SimShard(simCluster, simOsd, this, _progress, i, random.Fork());
        }

        _shardsLoading = _shards.Length;
    }

    public BufferLender Buffers { get; } = new();

    public PgEnvironment Environment { get; }

    public OsdMapWindow Maps { get; }

    public SimReservations Reservations { get; }

    public SimStatsReporter? StatsReporter { get; }

    public OsdMap Map => Maps.Newest!;

    public bool HasMap => Maps.Newest is not null;

    public string NetworkAddress => _simOsd.GetAddress(_incarnation);

    /// <summary>Whether the map shows this particular process as up.</summary>
    public bool IsActive => HasMap && IsUpIn(Map);

    /// <summary>Identifies this process in its requests to the monitor.</summary>
    public Epoch UpFrom => Maps.Newest?.GetOsd(_simOsd.Id)?.UpFrom ?? Epoch.None;

    public IEnumerable<PgHost> Pgs => _shards.SelectMany(static s => s.Registry.All);

    public PgTime Now
    {
        get
        {
            long uptimeUs = _simCluster.Events.NowUs - _startUs;
            long driftedUptimeMs = uptimeUs * (1000 + _driftPerMille) / 1_000_000;
            long wallClockMs = EventQueue.UnixStartMs + _simCluster.Events.NowMs + _simOsd.WallClockOffsetMs;
            return new PgTime(_monotonicStartMs + driftedUptimeMs, wallClockMs);
        }
    }

    public SimShard GetShard(PgId pg) => _shards[_progress.GetShard(pg)];

    public PgHost? Find(PgId pg) => GetShard(pg).Registry.Find(pg);

    public void Start()
    {
        FetchFirstMaps();
        ScheduleTick();
    }

    public void RequestMaps()
    {
        if (HasMap)
        {
            Epoch after = Map.Epoch;
            _simOsd.SendToMonitor(() => _simCluster.MonitorLink.OnMapRequest(_simOsd.Address, after));
        }
    }

    /// <param name="oldest">The oldest map that the monitors retain.</param>
    public void OnMaps(IReadOnlyList<OsdMap> maps, MapVersion? past, Epoch oldest)
    {
        if (!HasMap || !Map.IsFollowedBy(maps, past))
        {
            return;
        }

        bool hasNoGap = maps[0].Epoch <= Map.Epoch.Next;
        if (hasNoGap)
        {
            List<OsdMap> newMaps = [.. maps.Where(map => map.Epoch > Map.Epoch)];
            foreach (OsdMap map in newMaps)
            {
                Advance(map);
            }

            SendBoot();
        }
        else if (Map.Epoch < oldest)
        {
            _simCluster.Coverage.Count("hosting", "restarts because the intermediate maps were trimmed");
            _simOsd.Restart();
        }
        else
        {
            RequestMaps();
        }
    }

    /// <summary>Posts an input to a PG, if it is hosted here.</summary>
    public void Post(PgId pg, PgInput input)
    {
        int processNumber = _simOsd.ProcessNumber;
        _simOsd.Run(() =>
        {
            if (_simOsd.ProcessNumber == processNumber)
            {
                GetShard(pg).Post(pg, input);
            }
        });
    }

    public void OnMessage(OsdId from, PgMessage message) =>
        GetShard(message.Pg).Receive(new MessageArrival(from, message));

    /// <summary>Handles a duplicate of an earlier message. It is delivered only if its interval has ended.</summary>
    public void OnStaleDuplicate(OsdId from, PgMessage message)
    {
        PgHost? host = Find(message.Pg);
        if (host is not null && message.Epoch < host.Group.Interval.Since)
        {
            OnMessage(from, message);
        }
    }

    public void OnClientOp(OsdOp op, IClientLink from) => GetShard(op.Pg).Receive(new OpArrival(op, from));

    /// <summary>
    /// Fetches past maps for a PG of which this OSD is the primary but has no replica. The request is retried until it
    /// is answered.
    /// </summary>
    public void FetchHistory(FetchMapHistory fetch)
    {
        _historyRequests[fetch.Pg] = fetch.From;
        _simCluster.MonitorLink.OnHistoryRequest(_simOsd, fetch.From, maps => OnHistoryFetched(fetch.Pg, maps));
    }

    /// <summary>Notifies the monitor of a clean shutdown, so that other OSDs take over immediately.</summary>
    public void AnnounceStop()
    {
        string address = NetworkAddress;
        _simOsd.SendToMonitor(() => _simCluster.Monitor.MarkDown(_simOsd.Id, address, DownCause.Stopped));
    }

    public void OnFullnessChanged()
    {
        foreach (SimShard shard in _shards)
        {
            shard.Post(() => shard.Registry.SetFullness(_simOsd.Fullness));
        }
    }

    public OsdStat Describe() => _simHeartbeats.Describe();

    public void OnConnectionRefused(OsdId peer) => _simHeartbeats.OnConnectionRefused(peer);

    private bool TryReserveMemory()
    {
        _memoryReservations++;
        return _memoryReservations % MemoryRefusalPeriod != 0;
    }

    private void OnHistoryFetched(PgId pg, IReadOnlyList<OsdMap> maps)
    {
        if (!_historyRequests.Remove(pg))
        {
            return; // The request was retried, and another attempt has already been answered.
        }

        _simCluster.Coverage.Count("hosting", maps.Count > 0 ? "history" : "map history was trimmed");
        SimShard shard = GetShard(pg);
        shard.Post(() => shard.Registry.OnMapHistoryFetched(pg, maps, Now.MonotonicMs));
    }

    private void FetchFirstMaps() => _simCluster.MonitorLink.OnHistoryRequest(_simOsd, Epoch.None, OnFirstMaps);

    private void OnFirstMaps(IReadOnlyList<OsdMap> maps)
    {
        StoredPgIndex stored = StoredPgIndex.Load(Environment.Catalog);
        bool coversStoredPgs = maps.Count > 0 && maps[^1].Epoch >= stored.Newest;
        if (!HasMap && coversStoredPgs)
        {
            Load(stored, maps);
        }
    }

    /// <summary>Loads the PGs that are stored on the disk, and starts the shards.</summary>
    private void Load(StoredPgIndex stored, IReadOnlyList<OsdMap> maps)
    {
        Epoch first = stored.GetFirstNeededEpoch(maps[^1].Epoch);
        if (first < maps[0].Epoch)
        {
            _simCluster.Coverage.Count("hosting", "a stored replica is older than the maps");
            first = maps[0].Epoch;
        }

        Maps.Initialize([.. maps.SkipWhile(m => m.Epoch < first)]);
        foreach ((PgId pg, Epoch at) in stored.GetLoadEpochs(first))
        {
            GetShard(pg).Load(pg, Maps.Find(at)!);
        }

        OnFullnessChanged();
        LocalPgMapping view = _simCluster.PlacementCache.GetView(Map, _simOsd.Id);
        foreach (SimShard shard in _shards)
        {
            shard.Post(() => shard.Registry.Start(view));
            shard.Post(OnShardLoaded);
        }
    }

    private void OnShardLoaded()
    {
        _shardsLoading--;

        // Peers send to an OSD once it is up, so it must not boot before its PGs have caught up with the map.
        SendBoot();
    }

    private void Advance(OsdMap next)
    {
        OsdMap before = Map;
        Maps.Add(next, areDelivered: _progress.HaveAllShardsReached(before.Epoch));
        LocalPgMapping view = _simCluster.PlacementCache.GetView(next, _simOsd.Id);
        foreach (SimShard shard in _shards)
        {
            shard.Post(() => shard.Registry.AdvanceMap(view));
        }

        if (_simOsd.DisksLost > 0 && IsActive && UpFrom == next.Epoch)
        {
            _simCluster.Coverage.Count("path", "boot with a new disk");
        }

        if (IsWronglyDown(before, next))
        {
            _simCluster.Trace($"{_simOsd.Id}: wrongly marked down in {next.Epoch}");
            _incarnation++;
            _bootSent = false;
        }
    }

    /// <summary>Whether the newest map has marked this process down although it is running.</summary>
    private bool IsWronglyDown(OsdMap before, OsdMap next) =>
        IsUpIn(before) && !IsActive && next.GetOsd(_simOsd.Id) is not null;

    private bool IsUpIn(OsdMap map) =>
        map.GetOsd(_simOsd.Id) is { Up: true } state && state.DataAddress == NetworkAddress;

    private void SendBoot()
    {
        if (_bootSent || IsActive || _shardsLoading > 0)
        {
            return;
        }

        _bootSent = true;
        string address = NetworkAddress;
        Guid uuid = _simOsd.DiskUuid;

        // A process keeps its number after it was marked down, which is how the monitors know that its hold applies.
        ulong incarnation = (ulong)_simOsd.ProcessNumber;
        uint generation = _simOsd.Generation;
        OsdId[] reached = [.. HoldPolicy.GetPeersToProbe(Map, _simOsd.Id, isSameProcess: true).Where(CanReach)];
        _simOsd.SendToMonitor(() =>
            _simCluster.MonitorLink.Boot(_simOsd.Id, uuid, address, incarnation, generation, reached)
        );
    }

    /// <summary>Whether a probe of a peer would succeed in both directions.</summary>
    private bool CanReach(OsdId osd)
    {
        SimOsd peer = _simCluster.Osds[osd.Value];
        bool isBlocked =
            _simCluster.Network.IsBlocked(_simOsd.Address, peer.Address)
            || _simCluster.Network.IsBlocked(peer.Address, _simOsd.Address);
        return peer.IsRunning && !peer.IsPaused && !isBlocked;
    }

    private void ScheduleTick()
    {
        int processNumber = _simOsd.ProcessNumber;
        _simCluster.Events.Schedule(_simCluster.Options.HeartbeatIntervalUs, () =>
        {
            if (_simOsd.ProcessNumber == processNumber)
            {
                _simOsd.Run(Tick);
                ScheduleTick();
            }
        });
    }

    private void Tick()
    {
        if (!HasMap)
        {
            FetchFirstMaps();
            return;
        }

        _simOsd.RefreshFullness(Map);

        // Requests to the monitor can be lost, so each tick renews the subscription and repeats the unanswered ones.
        RequestMaps();
        foreach ((PgId pg, Epoch from) in _historyRequests.ToList())
        {
            FetchHistory(new FetchMapHistory(pg, from));
        }

        foreach (SimShard shard in _shards)
        {
            shard.Post(shard.Tick);
        }

        if (IsActive)
        {
            _inactiveSinceUs = null;
            _simHeartbeats.SendHeartbeats();
        }
        else
        {
            RetryBootIfOverdue();
        }
    }

    private void RetryBootIfOverdue()
    {
        long nowUs = _simCluster.Events.NowUs;
        _inactiveSinceUs ??= nowUs;
        if (nowUs - _inactiveSinceUs.Value > BootRetryUs)
        {
            _inactiveSinceUs = null;
            _bootSent = false;
            SendBoot();
        }
    }
}
