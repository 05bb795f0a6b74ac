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
using Cairn.Simulation.Network;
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

    private readonly SimCluster _simCluster;
    private readonly SimOsd _simOsd;
    private readonly PgShardTracker _progress;
    private readonly SimShard[] _shards;
    private readonly SimHeartbeats _simHeartbeats;
    private readonly Dictionary<PgId, Epoch> _histories = [];
    private readonly long _monotonicStartMs;
    private readonly long _startUs;
    private readonly long _drift;
    private int _reservations;
    private int _shardsLoading;
    private int _incarnation;
    private bool _bootSent;
    private long _rejectedSinceUs = -1;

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
        _drift = random.NextInRange(-DriftMaxPerMille, DriftMaxPerMille);
        _startUs = simCluster.Events.NowUs;
        Environment = new PgEnvironment(
            simOsd.Id,
            simOsd.Disk.Store,
            simCluster.PlacementCache.Map,
            simCluster.Options.Pg
        )
        {
            Allocate = Buffers.Allocate,
            TryReserve = (_, _) => ++_reservations % 16 != 0,
        };
        _progress = new PgShardTracker(simCluster.Options.ShardCount);
        _shards =
        [
            .. Enumerable
                .Range(0, _progress.Count)
                .Select(i => new SimShard(simCluster, simOsd, this, _progress, i, random.Fork())),
        ];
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
    public bool IsActive =>
        Maps.Newest?.GetOsd(_simOsd.Id) is { Up: true } state && state.DataAddress == NetworkAddress;

    /// <summary>Identifies this process in its requests to the monitor.</summary>
    public Epoch UpFrom => Maps.Newest?.GetOsd(_simOsd.Id)?.UpFrom ?? Epoch.None;

    public IEnumerable<PgHost> Pgs => _shards.SelectMany(static s => s.Registry.All);

    public PgTime Now =>
        new(
            _monotonicStartMs + ((_simCluster.Events.NowUs - _startUs) * (1000 + _drift) / 1_000_000),
            EventQueue.UnixStartMs + _simCluster.Events.NowMs + _simOsd.WallClockOffsetMs
        );

    public SimShard GetShard(PgId pg) => _shards[_progress.GetShard(pg)];

    public PgHost? Find(PgId pg) => GetShard(pg).Registry.Find(pg);

    public void Start()
    {
        FetchMaps();
        ScheduleTick();
    }

    public void RequestMaps()
    {
        if (HasMap)
        {
            Epoch after = Map.Epoch;
            _simCluster.Network.Send(_simOsd.Address, Address.Monitor, () =>
                _simCluster.MonitorLink.OnMapRequest(_simOsd.Address, after)
            );
        }
    }

    /// <param name="oldest">The oldest map that the monitors retain.</param>
    public void OnMaps(IReadOnlyList<OsdMap> maps, MapVersion? past, Epoch oldest)
    {
        if (!HasMap || !Map.IsFollowedBy(maps, past))
        {
            return;
        }

        if (maps[0].Epoch <= Map.Epoch.Next)
        {
            maps.Where(m => m.Epoch > Map.Epoch).ToList().ForEach(Advance);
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
        int life = _simOsd.ProcessNumber;
        _simOsd.Run(() =>
        {
            if (_simOsd.ProcessNumber == life)
            {
                SimShard shard = GetShard(pg);
                shard.Post(() =>
                {
                    if (shard.Registry.Find(pg) is { } host)
                    {
                        shard.Feed(host, input);
                    }
                });
            }
        });
    }

    public void OnMessage(OsdId from, PgMessage message) =>
        GetShard(message.Pg).Receive(new MessageArrival(from, message));

    /// <summary>Handles a duplicate of an earlier message. It is delivered only if its interval has ended.</summary>
    public void OnStaleDuplicate(OsdId from, PgMessage message)
    {
        if (Find(message.Pg) is { } host && message.Epoch < host.Group.Interval.Since)
        {
            OnMessage(from, message);
        }
    }

    public void OnClientOp(OsdOp op, IClientLink from) =>
        GetShard(op.Pg).Receive(new OpArrival(op, from, Now.MonotonicMs));

    /// <summary>
    /// Fetches past maps for a PG of which this OSD is the primary but has no replica. The request is retried until it
    /// is answered.
    /// </summary>
    public void FetchHistory(FetchMapHistory fetch)
    {
        _histories[fetch.Pg] = fetch.From;
        _simCluster.MonitorLink.OnHistoryRequest(_simOsd, fetch.From, maps =>
        {
            if (_histories.Remove(fetch.Pg))
            {
                _simCluster.Coverage.Count("hosting", maps.Count > 0 ? "history" : "map history was trimmed");
                SimShard shard = GetShard(fetch.Pg);
                shard.Post(() => shard.Registry.OnMapHistoryFetched(fetch.Pg, maps, Now.MonotonicMs));
            }
        });
    }

    /// <summary>Notifies the monitor of a clean shutdown, so that other OSDs take over immediately.</summary>
    public void AnnounceStop()
    {
        string address = NetworkAddress;
        _simCluster.Network.Send(_simOsd.Address, Address.Monitor, () =>
            _simCluster.Monitor.MarkDown(_simOsd.Id, address, DownCause.Stopped)
        );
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

    private void FetchMaps() => _simCluster.MonitorLink.OnHistoryRequest(_simOsd, Epoch.None, maps =>
        {
            StoredPgIndex stored = StoredPgIndex.Load(Environment.Catalog);
            if (!HasMap && maps.Count > 0 && maps[^1].Epoch >= stored.Newest)
            {
                Load(stored, maps);
            }
        });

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
            shard.Post(() =>
            {
                _shardsLoading--;

                // Peers send to an OSD once it is up, so it must not boot before its PGs have caught up with the map.
                SendBoot();
            });
        }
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

    private bool IsWronglyDown(OsdMap before, OsdMap next) =>
        before.GetOsd(_simOsd.Id) is { Up: true } was
        && was.DataAddress == NetworkAddress
        && !IsActive
        && next.GetOsd(_simOsd.Id) is not null;

    private void SendBoot()
    {
        if (_bootSent || IsActive || _shardsLoading > 0)
        {
            return;
        }

        _bootSent = true;
        string address = NetworkAddress;
        Guid uuid = _simOsd.DiskUuid;
        ulong incarnation = ((ulong)_simOsd.ProcessNumber << 32) | (uint)_incarnation;
        uint generation = _simOsd.Generation;
        _simCluster.Network.Send(_simOsd.Address, Address.Monitor, () =>
            _simCluster.MonitorLink.Boot(_simOsd.Id, uuid, address, incarnation, generation)
        );
    }

    private void ScheduleTick()
    {
        int life = _simOsd.ProcessNumber;
        _simCluster.Events.Schedule(_simCluster.Options.HeartbeatIntervalUs, () =>
        {
            if (_simOsd.ProcessNumber == life)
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
            FetchMaps();
            return;
        }

        // Renew the subscription and retry lost requests.
        RequestMaps();
        foreach ((PgId pg, Epoch from) in _histories.ToList())
        {
            FetchHistory(new FetchMapHistory(pg, from));
        }

        foreach (SimShard shard in _shards)
        {
            shard.Post(shard.Tick);
        }

        if (IsActive)
        {
            _rejectedSinceUs = -1;
            _simHeartbeats.SendHeartbeats();
            return;
        }

        _rejectedSinceUs = _rejectedSinceUs < 0 ? _simCluster.Events.NowUs : _rejectedSinceUs;
        if (_simCluster.Events.NowUs - _rejectedSinceUs > 2_000_000)
        {
            _rejectedSinceUs = -1;
            _bootSent = false;
            SendBoot();
        }
    }
}
