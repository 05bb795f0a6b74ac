using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Monitor.State.Wire;
using Cairn.Objects.Operations;
using Cairn.Pg;
using Cairn.Pg.Hosting;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;
using Cairn.Simulation.Chance;
using Cairn.Simulation.Network;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// One run of an OSD daemon: follows the maps, boots, and has its shards host placement groups. Who hosts which PG, and since when, the
/// product's own hosting code decides.
/// </summary>
public sealed class OsdProcess
{
    /// <summary>The product allows for a clock that is off by a fiftieth: <c>ReadLease</c>.</summary>
    private const long DriftMaxPerMille = 4;

    private readonly World _world;
    private readonly SimOsd _machine;
    private readonly PgShards _progress;
    private readonly SimShard[] _shards;
    private readonly Heartbeats _heartbeats;
    private readonly Dictionary<PgId, Epoch> _histories = [];
    private readonly long _monotonicStartMs;
    private readonly long _startUs;
    private readonly long _drift;
    private int _shardsLoading;
    private int _incarnation;
    private bool _bootSent;
    private long _rejectedSinceUs = -1;

    public OsdProcess(World world, SimOsd machine, SeededRandom random)
    {
        _world = world;
        _machine = machine;
        _heartbeats = new Heartbeats(world, machine, this);
        Maps = new KeptMaps(world.Options.OsdMapsMax);
        Reservations = new SimReservations(world, this);
        // Monotonic clocks of two processes have nothing to do with each other, and run a little fast or slow.
        _monotonicStartMs = random.Between(0, 1_000_000_000);
        _drift = random.Between(-DriftMaxPerMille, DriftMaxPerMille);
        _startUs = world.Events.NowUs;
        IsOlder = world.Options.OlderShare > 0 && random.Chance(world.Options.OlderShare);
        Environment = new PgEnvironment(machine.Id, machine.Disk.Store, world.Placement.Map, world.Options.Pg);
        _progress = new PgShards(world.Options.ShardCount);
        _shards = [.. Enumerable.Range(0, _progress.Count).Select(i => new SimShard(world, machine, this, _progress, i, random.Fork()))];
        _shardsLoading = _shards.Length;
    }

    public PgEnvironment Environment { get; }

    /// <summary>Its program knows nothing of what has come to messages since, and sends none of it.</summary>
    public bool IsOlder { get; }

    public KeptMaps Maps { get; }

    public SimReservations Reservations { get; }

    public OsdMap Map => Maps.Newest!;

    public bool HasMap => Maps.Newest is not null;

    public string NetworkAddress => _machine.AddressOf(_incarnation);

    /// <summary>Whether the map shows this very process as up.</summary>
    public bool IsActive => Maps.Newest?.Osd(_machine.Id) is { Up: true } state && state.DataAddress == NetworkAddress;

    /// <summary>Names this process in what it asks the monitor for.</summary>
    public Epoch UpFrom => Maps.Newest?.Osd(_machine.Id)?.UpFrom ?? Epoch.None;

    public IEnumerable<PgHost> Pgs => _shards.SelectMany(static s => s.Roster.All);

    public PgTime Now => new(
        _monotonicStartMs + ((_world.Events.NowUs - _startUs) * (1000 + _drift) / 1_000_000),
        1_700_000_000_000 + _world.Events.NowMs + _machine.WallAheadMs);

    public SimShard ShardOf(PgId pg) => _shards[_progress.Of(pg)];

    public PgHost? Find(PgId pg) => ShardOf(pg).Roster.Find(pg);

    public void Start()
    {
        FetchMaps();
        PlanTick();
    }

    public void RequestMaps()
    {
        if (HasMap)
        {
            Epoch after = Map.Epoch;
            _world.Network.Send(_machine.Address, Address.Monitor, () => _world.Monitor.MapsRequested(_machine.Address, after));
        }
    }

    /// <param name="oldest">The oldest map that the monitors keep.</param>
    public void MapsReceived(IReadOnlyList<OsdMap> maps, MapPoint? past, Epoch oldest)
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
            _world.Coverage.Count("hosting", "starts over: the maps between are gone");
            _machine.StartOver();
        }
        else
        {
            RequestMaps();
        }
    }

    /// <summary>An input for a PG, if it is here.</summary>
    public void Post(PgId pg, PgInput input)
    {
        int life = _machine.Life;
        _machine.Run(() =>
        {
            if (_machine.Life == life)
            {
                SimShard shard = ShardOf(pg);
                shard.Post(() =>
                {
                    if (shard.Roster.Find(pg) is { } host)
                    {
                        shard.Feed(host, input);
                    }
                });
            }
        });
    }

    public void MessageReceived(OsdId from, PgMessage message) => ShardOf(message.Pg).Receive(new MessageArrival(from, message));

    /// <summary>A message that was sent before: of interest only if its interval is over by now.</summary>
    public void GhostReceived(OsdId from, PgMessage message)
    {
        if (Find(message.Pg) is { } host && message.Epoch < host.Group.Interval.Since)
        {
            MessageReceived(from, message);
        }
    }

    public void ClientOpReceived(OsdOp op, SimClient client) => ShardOf(op.Pg).Receive(new OpArrival(op, client, Now.MonotonicMs));

    /// <summary>For a PG that this OSD leads and has no copy of. Asked again until there is an answer.</summary>
    public void FetchHistory(FetchHistory fetch)
    {
        _histories[fetch.Pg] = fetch.From;
        _world.Monitor.HistoryRequested(_machine, fetch.From, maps =>
        {
            if (_histories.Remove(fetch.Pg))
            {
                _world.Coverage.Count("hosting", maps.Count > 0 ? "history" : "history that is no longer kept");
                SimShard shard = ShardOf(fetch.Pg);
                shard.Post(() => shard.Roster.OnHistory(fetch.Pg, maps, Now.MonotonicMs));
            }
        });
    }

    /// <summary>A clean stop: the monitor is told, so that others take over at once.</summary>
    public void AnnounceStop()
    {
        string address = NetworkAddress;
        _world.Network.Send(_machine.Address, Address.Monitor, () => _world.Monitor.MarkDown(_machine.Id, address, DownCause.Stopped));
    }

    public void OnRoomChanged()
    {
        foreach (SimShard shard in _shards)
        {
            shard.Post(() => shard.Roster.SetRoom(_machine.Room));
        }
    }

    public void HeartbeatFrom(OsdId peer) => _heartbeats.Answered(peer);

    private void FetchMaps() => _world.Monitor.HistoryRequested(_machine, Epoch.None, maps =>
    {
        StoredPgs stored = StoredPgs.Find(Environment.Catalog);
        if (!HasMap && maps.Count > 0 && maps[^1].Epoch >= stored.Newest)
        {
            Load(stored, maps);
        }
    });

    private void Load(StoredPgs stored, IReadOnlyList<OsdMap> maps)
    {
        Epoch first = stored.FirstNeeded(maps[^1].Epoch);
        if (first < maps[0].Epoch)
        {
            _world.Coverage.Count("hosting", "a stored copy is older than the maps");
            first = maps[0].Epoch;
        }

        Maps.Start([.. maps.SkipWhile(m => m.Epoch < first)]);
        foreach ((PgId pg, Epoch at) in stored.From(first))
        {
            ShardOf(pg).Load(pg, Maps.Find(at)!);
        }

        OnRoomChanged();
        MapView view = _world.Placement.ViewOf(Map, _machine.Id);
        foreach (SimShard shard in _shards)
        {
            shard.Post(() => shard.Roster.Start(view));
            shard.Post(() =>
            {
                _shardsLoading--;
                SendBoot(); // Others send to an OSD that is up: not before its PGs are where the map is.
            });
        }
    }

    private void Advance(OsdMap next)
    {
        OsdMap before = Map;
        Maps.Add(next, areFed: _progress.HaveAll(before.Epoch));
        MapView view = _world.Placement.ViewOf(next, _machine.Id);
        foreach (SimShard shard in _shards)
        {
            shard.Post(() => shard.Roster.Advance(view));
        }

        if (_machine.DisksLost > 0 && IsActive && UpFrom == next.Epoch)
        {
            _world.Coverage.Count("path", "boot with a new disk");
        }

        if (IsWronglyDown(before, next))
        {
            _world.Trace($"{_machine.Id}: is down in {next.Epoch}, but alive");
            _incarnation++;
            _bootSent = false;
        }
    }

    private bool IsWronglyDown(OsdMap before, OsdMap next) =>
        before.Osd(_machine.Id) is { Up: true } was && was.DataAddress == NetworkAddress && !IsActive && next.Osd(_machine.Id) is not null;

    private void SendBoot()
    {
        if (_bootSent || IsActive || _shardsLoading > 0)
        {
            return;
        }

        _bootSent = true;
        string address = NetworkAddress;
        Guid uuid = _machine.DiskUuid;
        ulong incarnation = ((ulong)_machine.Life << 32) | (uint)_incarnation;
        uint generation = _machine.Generation;
        _world.Network.Send(
            _machine.Address, Address.Monitor, () => _world.Monitor.Boot(_machine.Id, uuid, address, incarnation, generation));
    }

    private void PlanTick()
    {
        int life = _machine.Life;
        _world.Events.After(_world.Options.HeartbeatIntervalUs, () =>
        {
            if (_machine.Life == life)
            {
                _machine.Run(Tick);
                PlanTick();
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

        // Subscriptions are renewed, and what got lost is asked for again.
        RequestMaps();
        foreach ((PgId pg, Epoch from) in _histories.ToList())
        {
            FetchHistory(new FetchHistory(pg, from));
        }

        foreach (SimShard shard in _shards)
        {
            shard.Post(shard.Tick);
        }

        if (IsActive)
        {
            _rejectedSinceUs = -1;
            _heartbeats.Beat();
            return;
        }

        _rejectedSinceUs = _rejectedSinceUs < 0 ? _world.Events.NowUs : _rejectedSinceUs;
        if (_world.Events.NowUs - _rejectedSinceUs > 2_000_000)
        {
            _rejectedSinceUs = -1;
            _bootSent = false;
            SendBoot();
        }
    }
}
