using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Objects.Operations;
using Cairn.Pg.Clients;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Hosting;

/// <summary>What becomes of something that came for a PG.</summary>
public enum Reception
{
    /// <summary>The PG is here, and the caller can deliver the arrival.</summary>
    Here,

    /// <summary>The arrival is queued, and comes back with <see cref="ArriveAgain"/>.</summary>
    Waits,

    /// <summary>The arrival will not be delivered: the PG is not here, or the arrival was refused or dropped.</summary>
    NotHere,
}

/// <summary>
/// Keeps the PGs of one shard. It decides when a copy is created and at which map, and answers for PGs that are not here. After each input
/// the shell calls <see cref="Step"/> and <see cref="TryTake"/> until <see cref="IsAtRest"/> is true.
/// </summary>
/// <param name="findMap">Returns the map of an epoch, or null if the OSD does not keep it.</param>
/// <param name="host">Creates the shell's wrapper for a new PG.</param>
public sealed class PgRoster<THost>(
    PgEnvironment environment, PgShards shards, int shard, Func<Epoch, OsdMap?> findMap, Func<PlacementGroup, THost> host)
    where THost : HostedPg
{
    private readonly Dictionary<PgId, THost> _pgs = [];
    private readonly CopyMaker _copies = new(environment, findMap);
    private readonly Queue<(PgId Pg, NewCopy Make)> _toMake = new();
    private readonly PgFeed<THost> _feed = new(environment.Whoami, findMap);
    private readonly Queue<HostingEffect> _effects = new();
    private readonly Arrivals _arrivals = new();
    private readonly AbsentPrimaries _absent = new();
    private MapView? _view;
    private OsdMap? _map;
    private int _taken;
    private bool _isMapNew;
    private bool _mayLackPgs;
    private bool _mayGoOn;
    private bool _awaitsShards;

    /// <summary>The newest map that PGs here are fed.</summary>
    public OsdMap? Map => _map;

    public IReadOnlyCollection<THost> All => _pgs.Values;

    /// <summary>The arrivals that wait for a newer map, or for their PG to be created.</summary>
    public IReadOnlyList<IArrival> Waiting => _arrivals.Waiting;

    /// <summary>Whether there is nothing to do until the next input.</summary>
    public bool IsAtRest { get; private set; } = true;

    public THost? Find(PgId pg) => _pgs.GetValueOrDefault(pg);

    /// <summary>Loads a stored PG when the OSD starts, at the map that <see cref="StoredPgs.From"/> chose.</summary>
    public void Load(PgId pg, OsdMap map) => Make(pg, _copies.Stored(pg, map));

    /// <summary>Sets the process's first map, which is the newest at the time it starts.</summary>
    public void Start(MapView view)
    {
        _feed.BornAt = view.Map.Epoch;
        Advance(view);
    }

    /// <summary>Moves to a newer map. The roster looks up the maps in between itself.</summary>
    public void Advance(MapView view)
    {
        Invariant.Require(_map is null || view.Map.Epoch > _map.Epoch, "maps come in order");
        (_view, _map, _feed.Map) = (view, view.Map, view.Map);
        _isMapNew = _mayLackPgs = _mayGoOn = true;
        ListAll();
    }

    /// <summary>Sets the store's fullness, which is passed on to every PG.</summary>
    public void SetRoom(StoreRoom room)
    {
        if (_feed.Room != room)
        {
            _feed.Room = room;
            ListAll();
        }
    }

    /// <summary>Takes in a PG that belongs to this shard but split off a parent on another shard.</summary>
    public void Adopt(PlacementGroup child)
    {
        _taken++;
        Add(child);
    }

    /// <summary>Hosts the children of a local PG that split, or hands them over to their shards.</summary>
    public void OnSplit(PgsSplit split)
    {
        foreach (PlacementGroup child in split.Children)
        {
            if (shards.Of(child.Id) == shard)
            {
                Add(child);
            }
            else
            {
                shards.Give(shard);
                Want(new HandOver(child));
            }
        }
    }

    /// <summary>Forgets a copy that has been removed from the disk.</summary>
    public void OnRemoved(THost gone)
    {
        gone.IsGone = true;
        _pgs.Remove(gone.Group.Id);
        _mayLackPgs = true; // This OSD may be its primary by now, and then needs a new copy.
        IsAtRest = false;
    }

    /// <param name="maps">The maps from the requested epoch to the newest; empty if the first is no longer kept.</param>
    public void OnHistory(PgId pg, IReadOnlyList<OsdMap> maps, long nowMs)
    {
        _absent.OnHistory(pg, maps, nowMs);
        IsAtRest = false;
    }

    /// <summary>The shell calls this once a second.</summary>
    public void OnTick(long nowMs)
    {
        foreach (FetchHistory fetch in _absent.OnTick(nowMs))
        {
            Want(fetch);
        }
    }

    /// <summary>
    /// After <see cref="LookAgainSoon"/>; and when the monitors have given all maps that they have, so that those who wait
    /// want theirs again.
    /// </summary>
    public void LookAgain()
    {
        _awaitsShards = false;
        _mayGoOn = true;
        IsAtRest = false;
    }

    /// <summary>Removes waiting arrivals, so that the shell can answer or drop them.</summary>
    public IReadOnlyList<IArrival> GiveUp(Predicate<IArrival> which) => _arrivals.Take(which);

    /// <summary>Routes a message from another copy.</summary>
    public Reception Receive(OsdId from, PgMessage message, IArrival arrival, out THost? found)
    {
        found = null;
        return _map is null || message.Epoch > _map.Epoch ? WaitForMap(message.Epoch, arrival)
            : _pgs.TryGetValue(message.Pg, out found) ? Reception.Here
            : ReceiveForAbsent(from, message, arrival);
    }

    /// <summary>Routes a client's operation.</summary>
    /// <param name="refusal">The reply to send if the client is not allowed to do this.</param>
    public Reception Receive(OsdOp op, ClientRights by, IArrival arrival, out THost? found, out OsdOpReply? refusal)
    {
        (found, refusal) = (null, null);
        if (_map is null || op.NeededEpoch > _map.Epoch)
        {
            // The client knows a newer map. That map may change what the client is allowed to do, or may have a new snapshot.
            return WaitForMap(op.NeededEpoch, arrival);
        }

        refusal = ClientGate.Refusal(_map, by, op);
        return refusal is not null ? Reception.NotHere
            : _pgs.TryGetValue(op.Pg, out found) ? Reception.Here
            : environment.Mapper(_map, op.Pg).ActingPrimary == environment.Whoami ? Keep(arrival) // Our copy is still being created.
            : Reception.NotHere;
    }

    /// <summary>Does the next piece of work for one PG. The shell must carry out the effects before anything else.</summary>
    /// <returns>The PG that the effects belong to, or null if no PG needs anything.</returns>
    public THost? Step(PgTime now, EffectList effects)
    {
        while (_toMake.TryDequeue(out (PgId Pg, NewCopy Make) next))
        {
            if (!_pgs.ContainsKey(next.Pg))
            {
                return Add(next.Make(now, effects));
            }
        }

        if (_feed.Step(now, effects) is { } fed)
        {
            return fed;
        }

        if (_map is not null)
        {
            GoOn();
        }

        IsAtRest = _toMake.Count + _effects.Count == 0 && !_mayLackPgs;
        return null;
    }

    /// <summary>
    /// Like <see cref="Step"/>, for one PG that <see cref="HostedPg.IsBehind"/>. Call it before giving that PG any other input.
    /// </summary>
    /// <returns>False if the PG is up to date.</returns>
    public bool StepFor(THost pg, PgTime now, EffectList effects) => _feed.StepFor(pg, now, effects);

    /// <summary>Takes the roster's next own effect. Call it when <see cref="Step"/> has nothing for any PG.</summary>
    public bool TryTake([System.Diagnostics.CodeAnalysis.NotNullWhen(true)] out HostingEffect? effect) => _effects.TryDequeue(out effect);

    /// <summary>Runs once all local PGs are up to date, because only then is it clear which PGs are absent.</summary>
    private void GoOn()
    {
        if (_isMapNew)
        {
            _isMapNew = false;
            MakeNewPools();
            if (_toMake.Count > 0)
            {
                return;
            }
        }

        shards.Report(shard, _map!.Epoch, _taken);
        _taken = 0;
        FindAbsent();
        MakeFromHistories();
        if (_mayGoOn)
        {
            _mayGoOn = false;
            foreach (IArrival arrival in _arrivals.Take(static _ => true))
            {
                Want(new ArriveAgain(arrival));
            }
        }
    }

    /// <summary>
    /// On the epoch that creates a pool, every OSD of a PG's acting set makes its copy. Not when that epoch is replayed after a start: the
    /// PG may have been here and moved away since, and children that split off it may have stayed.
    /// </summary>
    private void MakeNewPools()
    {
        foreach ((PgId pg, PgMapping mapping) in _view!.Mine)
        {
            if (_map!.Pools[pg.Pool].CreatedIn == _map.Epoch && _feed.MayAct && IsAbsent(pg) && mapping.Acting.Contains(environment.Whoami))
            {
                Make(pg, _copies.OfNewPool(pg, _map));
            }
        }
    }

    private void FindAbsent()
    {
        if (!_mayLackPgs)
        {
            return;
        }

        _mayLackPgs = false;
        PgId[] absent = _feed.MayAct
            ? [.. _view!.Mine.Where(m => m.Mapping.ActingPrimary == environment.Whoami && IsAbsent(m.Pg)).Select(static m => m.Pg)]
            : [];
        foreach (FetchHistory fetch in _absent.Update(_map!, absent))
        {
            Want(fetch);
        }
    }

    private void MakeFromHistories()
    {
        foreach ((PgId pg, IReadOnlyList<OsdMap> maps) in _absent.Told.ToList())
        {
            if (!AreOthersHere())
            {
                return; // Another shard may be splitting this very PG off.
            }

            _absent.Forget(pg);
            if (_copies.FromMaps(pg, maps, _map!) is { } make)
            {
                Make(pg, make);
            }
            else
            {
                _mayLackPgs = true; // The maps will be fetched again.
            }
        }
    }

    private Reception ReceiveForAbsent(OsdId from, PgMessage message, IArrival arrival)
    {
        if (!AreOthersHere())
        {
            // Another shard may be splitting this very PG off. Answering that it is not here would be wrong, and could lose data.
            return Keep(arrival);
        }

        if (_copies.For(message, _map!) is { } make)
        {
            Make(message.Pg, make);
            return Keep(arrival);
        }

        if (PlacementGroup.AnswerForAbsent(message, _map!) is { } answer)
        {
            Want(new AnswerForAbsent(from, answer));
        }

        return Reception.NotHere;
    }

    private bool IsAbsent(PgId pg) => shards.Of(pg) == shard && !_pgs.ContainsKey(pg);

    private bool AreOthersHere()
    {
        if (shards.HaveAll(_map!.Epoch))
        {
            return true;
        }

        if (!_awaitsShards)
        {
            _awaitsShards = true;
            Want(new LookAgainSoon());
        }

        return false;
    }

    private Reception WaitForMap(Epoch epoch, IArrival arrival)
    {
        Want(new WantMap(epoch));
        return Keep(arrival);
    }

    private Reception Keep(IArrival arrival) => _arrivals.TryKeep(arrival) ? Reception.Waits : Reception.NotHere;

    private void Want(HostingEffect effect)
    {
        _effects.Enqueue(effect);
        IsAtRest = false;
    }

    private void Make(PgId pg, NewCopy make)
    {
        _toMake.Enqueue((pg, make));
        IsAtRest = false;
    }

    private THost Add(PlacementGroup group)
    {
        THost pg = host(group);
        Invariant.Require(_pgs.TryAdd(group.Id, pg), $"pg {group.Id} has one copy here");
        _mayGoOn = true;
        List(pg);
        return pg;
    }

    private void ListAll()
    {
        foreach (THost pg in _pgs.Values)
        {
            List(pg);
        }

        IsAtRest = false;
    }

    private void List(THost pg)
    {
        IsAtRest = false;
        _feed.Add(pg);
    }
}
