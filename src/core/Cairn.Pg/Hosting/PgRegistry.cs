using System.Collections.Immutable;
using System.Diagnostics.CodeAnalysis;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Objects.Operations;
using Cairn.Pg.Buffers;
using Cairn.Pg.Clients;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Hosting;

/// <summary>The result of routing a message or operation to a PG.</summary>
public enum RoutingResult
{
    /// <summary>The PG exists on this shard, and the caller can deliver the item.</summary>
    Deliverable,

    /// <summary>The item was queued and will be returned with <see cref="RedeliverItem"/>.</summary>
    Queued,

    /// <summary>
    /// The item will not be delivered: the PG does not exist here, or the item was rejected or dropped.
    /// </summary>
    Undeliverable,
}

/// <summary>
/// Manages the PGs of one shard. It decides when and at which map a PG is created, and replies on behalf of PGs that do
/// not exist here. After each input, the shell calls <see cref="ProcessNextPg"/> and <see cref="TryDequeueEffect"/>
/// until <see cref="IsIdle"/> is true.
/// </summary>
/// <param name="findMap">Returns the cached map of an epoch, or null if the OSD does not have it.</param>
/// <param name="host">Creates the shell's wrapper for a new PG.</param>
public sealed class PgRegistry<THost>(
    PgEnvironment environment,
    PgShardTracker shards,
    int shard,
    Func<Epoch, OsdMap?> findMap,
    Func<PlacementGroup, THost> host
)
    where THost : HostedPg
{
    private readonly Dictionary<PgId, THost> _pgs = [];
    private readonly PgFactory _factory = new(environment, findMap);
    private readonly Queue<(PgId Pg, PgConstructor Create)> _pgsToCreate = new();
    private readonly OsdMapAdvanceHandler<THost> _advancer = new(environment.Whoami, findMap);

    [Borrows(Until.InputEnds)]
    private readonly Queue<HostingEffect> _registryEffects = new();
    private readonly PendingItemQueue _pending = new();
    private readonly AbsentPgTracker _absent = new();
    private LocalPgMapping? _view;
    private OsdMap? _map;

    /// <summary>
    /// The number of split children adopted from other shards since this shard last reported its progress.
    /// </summary>
    private int _adoptedCount;

    /// <summary>Whether the newest map has yet to be checked for new pools.</summary>
    private bool _isMapNew;

    /// <summary>
    /// Whether the set of PGs that have this OSD as their primary but do not exist here may have changed.
    /// </summary>
    private bool _needsAbsentCheck;

    /// <summary>Whether something has happened that may make waiting items deliverable.</summary>
    private bool _needsRedelivery;

    /// <summary>Whether a <see cref="ScheduleRecheck"/> is outstanding.</summary>
    private bool _isWaitingForShards;

    /// <summary>The newest map, to which the shard's PGs are advanced.</summary>
    public OsdMap? Map => _map;

    public IReadOnlyCollection<THost> All => _pgs.Values;

    /// <summary>The items that are waiting for a newer map or for their PG to be created.</summary>
    public IReadOnlyList<IPendingItem> Waiting => _pending.Waiting;

    /// <summary>Whether there is nothing to do until the next input.</summary>
    public bool IsIdle { get; private set; } = true;

    /// <param name="pg">Without a shard, it refers to the primary of an erasure-coded PG.</param>
    public THost? Find(PgId pg)
    {
        PgId localId = _view?.FindPrimaryShard(pg) ?? pg;
        return _pgs.GetValueOrDefault(localId);
    }

    /// <summary>
    /// Loads a stored PG when the OSD starts, at the map that <see cref="StoredPgIndex.GetLoadEpochs"/> chose.
    /// </summary>
    public void Load(PgId pg, OsdMap map) => EnqueueCreate(pg, _factory.FromStore(pg, map));

    /// <summary>Sets the process's first map, which is the newest at the time it starts.</summary>
    public void Start(LocalPgMapping view)
    {
        _advancer.StartEpoch = view.Map.Epoch;
        AdvanceMap(view);
    }

    /// <summary>Advances to a newer map. The maps in between are looked up automatically.</summary>
    public void AdvanceMap(LocalPgMapping view)
    {
        Invariant.Require(_map is null || view.Map.Epoch > _map.Epoch, "map epochs must increase");
        _view = view;
        _map = view.Map;
        _advancer.Map = view.Map;

        _isMapNew = true;
        _needsAbsentCheck = true;
        _needsRedelivery = true;
        ScheduleAdvanceForAll();
    }

    /// <summary>Sets the store's fullness, which is passed on to every PG.</summary>
    public void SetFullness(StoreFullness fullness)
    {
        if (_advancer.Fullness != fullness)
        {
            _advancer.Fullness = fullness;
            ScheduleAdvanceForAll();
        }
    }

    /// <summary>Adds a PG that belongs to this shard but was split from a parent on another shard.</summary>
    public void AdoptSplitChild(PlacementGroup child)
    {
        _adoptedCount++;
        Add(child);
    }

    /// <summary>Hosts the children of a local PG that split, or transfers them to their shards.</summary>
    public void OnSplit(PgsSplit split)
    {
        foreach (PlacementGroup child in split.Children)
        {
            if (shards.GetShard(child.Id) == shard)
            {
                Add(child);
            }
            else
            {
                shards.RecordTransfer(shard);
                Emit(new TransferSplitChild(child));
            }
        }
    }

    /// <summary>Unregisters a PG that has been removed from disk.</summary>
    public void OnRemoved(THost removed)
    {
        removed.IsRemoved = true;
        _pgs.Remove(removed.Group.Id);

        // This OSD may have become the primary of the removed PG, and then needs to recreate it.
        _needsAbsentCheck = true;
        IsIdle = false;
    }

    /// <param name="maps">The maps from the requested epoch to the newest; empty if the first has been trimmed.</param>
    public void OnMapHistoryFetched(PgId pg, IReadOnlyList<OsdMap> maps, long nowMs)
    {
        _absent.OnMapHistoryFetched(pg, maps, nowMs);
        IsIdle = false;
    }

    /// <summary>The shell calls this once a second.</summary>
    public void OnTick(long nowMs)
    {
        foreach (FetchMapHistory fetch in _absent.OnTick(nowMs))
        {
            Emit(fetch);
        }
    }

    /// <summary>
    /// Retries the waiting items. Called after <see cref="ScheduleRecheck"/>, and after the monitors have sent all
    /// their maps, so that items that are still waiting request their maps again.
    /// </summary>
    public void RetryWaiting()
    {
        _isWaitingForShards = false;
        _needsRedelivery = true;
        IsIdle = false;
    }

    /// <summary>Removes waiting items, so that the shell can reply to or drop them.</summary>
    public IReadOnlyList<IPendingItem> RemoveWaiting(Predicate<IPendingItem> match) => _pending.RemoveMatching(match);

    /// <summary>Routes a message from a peer.</summary>
    public RoutingResult Route(OsdId from, PgMessage message, IPendingItem item, out THost? found)
    {
        found = null;
        if (_map is null || message.Epoch > _map.Epoch)
        {
            return DeferUntilMap(message.Epoch, item);
        }

        if (_pgs.TryGetValue(message.Pg, out found))
        {
            return RoutingResult.Deliverable;
        }

        return RouteToAbsentPg(from, message, item, _map);
    }

    /// <summary>Routes a client's operation.</summary>
    /// <param name="item">What to queue if the operation has to wait.</param>
    /// <param name="found">The PG, if the result is <see cref="RoutingResult.Deliverable"/>.</param>
    /// <param name="refusal">The reply to send if the client is not authorized.</param>
    public RoutingResult Route(
        OsdOp op,
        ClientPermissions client,
        IPendingItem item,
        out THost? found,
        out OsdOpReply? refusal
    )
    {
        found = null;
        refusal = null;
        if (_map is null || op.RequiredEpoch > _map.Epoch)
        {
            // The client has a newer map, which may change its permissions or contain a new snapshot.
            return DeferUntilMap(op.RequiredEpoch, item);
        }

        refusal = ClientAuthorizer.Authorize(_map, client, op);
        if (refusal is not null)
        {
            return RoutingResult.Undeliverable;
        }

        found = Find(op.Pg);
        if (found is not null)
        {
            return RoutingResult.Deliverable;
        }

        bool isPrimary = environment.Mapper(_map, op.Pg).ActingPrimary == environment.Whoami;
        if (isPrimary)
        {
            // The local PG is still being created.
            return Defer(item);
        }

        return RoutingResult.Undeliverable;
    }

    /// <summary>
    /// Performs one step of the upkeep of the PGs (placement groups): creates a queued PG, or else brings one closer to
    /// the newest cluster map, or else queues follow-up work. Call it until <see cref="IsIdle"/> is true.
    /// </summary>
    /// <param name="effects">
    /// Receives the actions that the returned PG requests. The caller must execute them before doing anything else.
    /// </param>
    /// <returns>The PG that was created or advanced, or null if the step did neither.</returns>
    public THost? ProcessNextPg(PgTime now, EffectList effects)
    {
        THost? created = CreateNextQueuedPg(now, effects);
        if (created is not null)
        {
            return created;
        }

        THost? advanced = _advancer.AdvanceNextPg(now, effects);
        if (advanced is not null)
        {
            return advanced;
        }

        // All existing PGs are up to date, so it is now clear which ones are missing and must be created. The items
        // that were waiting for a map or a PG are also handed back for delivery.
        if (_map is not null)
        {
            QueueMissingPgsAndRedeliveries(_map);
        }

        IsIdle = !HasFollowUpWork();
        return null;
    }

    /// <summary>
    /// Like <see cref="ProcessNextPg"/>, for one PG that <see cref="HostedPg.IsBehind"/>. Call it before giving that PG
    /// any other input.
    /// </summary>
    /// <returns>False if the PG is up to date.</returns>
    public bool TryAdvancePg(THost pg, PgTime now, EffectList effects) => _advancer.TryAdvancePg(pg, now, effects);

    /// <summary>
    /// Dequeues the registry's next effect. Call it when <see cref="ProcessNextPg"/> has no work for any PG.
    /// </summary>
    public bool TryDequeueEffect([NotNullWhen(true)] out HostingEffect? effect) =>
        _registryEffects.TryDequeue(out effect);

    /// <returns>Null if no PG is left to create.</returns>
    private THost? CreateNextQueuedPg(PgTime now, EffectList effects)
    {
        // A PG may have been queued more than once, so those that exist are skipped.
        while (_pgsToCreate.TryDequeue(out (PgId Pg, PgConstructor Create) next))
        {
            if (!_pgs.ContainsKey(next.Pg))
            {
                PlacementGroup created = next.Create(now, effects);
                return Add(created);
            }
        }

        return null;
    }

    /// <summary>
    /// Whether a PG is queued for creation, the shell has an effect to collect with <see cref="TryDequeueEffect"/>, or
    /// the search for absent PGs must be repeated.
    /// </summary>
    private bool HasFollowUpWork() => _pgsToCreate.Count > 0 || _registryEffects.Count > 0 || _needsAbsentCheck;

    /// <summary>Runs once all local PGs are up to date, because only then is it clear which PGs are absent.</summary>
    private void QueueMissingPgsAndRedeliveries(OsdMap map)
    {
        if (_isMapNew)
        {
            _isMapNew = false;
            CreateNewPoolPgs();
            if (_pgsToCreate.Count > 0)
            {
                return;
            }
        }

        shards.RecordProgress(shard, map.Epoch, _adoptedCount);
        _adoptedCount = 0;

        UpdateAbsentPgs();
        CreateAbsentPgs(map);
        RedeliverWaitingItems();
    }

    private void RedeliverWaitingItems()
    {
        if (!_needsRedelivery)
        {
            return;
        }

        _needsRedelivery = false;
        IReadOnlyList<IPendingItem> items = _pending.RemoveMatching(static _ => true);
        foreach (IPendingItem item in items)
        {
            Emit(new RedeliverItem(item));
        }
    }

    /// <summary>
    /// Creates the PGs of a new pool on every OSD of their acting sets, in the epoch that creates the pool. This is
    /// skipped when that epoch is replayed after a restart: the PG may have moved away since, and its split children
    /// may have stayed.
    /// </summary>
    private void CreateNewPoolPgs()
    {
        if (!_advancer.CanAct)
        {
            return;
        }

        foreach ((PgId pg, PgMapping mapping) in _view!.LocalPgs)
        {
            bool isPoolNew = _map!.Pools[pg.Pool].CreatedIn == _map.Epoch;
            if (isPoolNew && IsAbsent(pg) && IsInActingSet(pg, mapping))
            {
                EnqueueCreate(pg, _factory.FromNewPool(pg, _map));
            }
        }
    }

    private bool IsInActingSet(PgId pg, PgMapping mapping)
    {
        ImmutableArray<PeerId> acting = PeerId.FromSet(mapping.Acting, isSharded: pg.Shard.IsValid);
        return acting.Contains(new PeerId(environment.Whoami, pg.Shard));
    }

    /// <summary>Fetches the map history of each PG that has become absent although this OSD is its primary.</summary>
    private void UpdateAbsentPgs()
    {
        if (!_needsAbsentCheck)
        {
            return;
        }

        _needsAbsentCheck = false;
        IReadOnlyList<FetchMapHistory> fetches = _absent.Update(_map!, ListAbsentPrimaries());
        foreach (FetchMapHistory fetch in fetches)
        {
            Emit(fetch);
        }
    }

    private PgId[] ListAbsentPrimaries()
    {
        if (!_advancer.CanAct)
        {
            return [];
        }

        var primaries = _view!.LocalPgs.Where(local => LocalPgMapping.IsPrimary(local, environment.Whoami));
        return [.. primaries.Select(static local => local.Pg).Where(IsAbsent)];
    }

    /// <summary>
    /// Queues the creation of the absent PGs (assigned to this OSD, but not stored here) whose old maps have arrived.
    /// </summary>
    private void CreateAbsentPgs(OsdMap newest)
    {
        foreach ((PgId pg, IReadOnlyList<OsdMap> maps) in _absent.ListWithHistory())
        {
            if (!AreAllShardsCurrent())
            {
                // A shard is a partition of this OSD's PGs. One that is behind the newest map may yet create this PG by
                // splitting its parent. The check is inside the loop so that a recheck is scheduled only if a PG is
                // waiting.
                ScheduleRecheckOnce();
                return;
            }

            _absent.Remove(pg);
            PgConstructor? constructor = _factory.FromMaps(pg, maps, newest);
            if (constructor is not null)
            {
                EnqueueCreate(pg, constructor);
            }
            else
            {
                // There is a gap between the fetched maps and the cached ones. The flag repeats the search for absent
                // PGs, which finds this one and fetches its maps again.
                _needsAbsentCheck = true;
            }
        }
    }

    /// <summary>
    /// Handles a message for a PG that does not exist here, by creating the PG or by replying on its behalf. The shards
    /// here are the partitions of this OSD's PGs, each with its own registry.
    /// </summary>
    private RoutingResult RouteToAbsentPg(OsdId from, PgMessage message, IPendingItem item, OsdMap map)
    {
        if (!AreAllShardsCurrent())
        {
            // A shard that is behind the newest map may yet split this PG, with its objects, off a parent PG. A reply
            // that the PG does not exist would make the sender overlook those objects, and could lose data.
            ScheduleRecheckOnce();
            return Defer(item);
        }

        // If the message creates the PG, it waits and is delivered once the PG exists.
        PgConstructor? constructor = _factory.FromMessage(message, map);
        if (constructor is not null)
        {
            EnqueueCreate(message.Pg, constructor);
            return Defer(item);
        }

        PgMessage? reply = PlacementGroup.CreateReplyForAbsentPg(message, map);
        if (reply is not null)
        {
            Emit(new ReplyForAbsentPg(from, reply));
        }

        // No PG receives the message, even if it was answered on the PG's behalf.
        return RoutingResult.Undeliverable;
    }

    /// <summary>Whether the PG belongs to this shard but does not exist here.</summary>
    private bool IsAbsent(PgId pg) => shards.GetShard(pg) == shard && !_pgs.ContainsKey(pg);

    private bool AreAllShardsCurrent() => shards.HaveAllShardsReached(_map!.Epoch);

    private void ScheduleRecheckOnce()
    {
        if (!_isWaitingForShards)
        {
            _isWaitingForShards = true;
            Emit(new ScheduleRecheck());
        }
    }

    private RoutingResult DeferUntilMap(Epoch epoch, IPendingItem item)
    {
        Emit(new FetchMap(epoch));
        return Defer(item);
    }

    /// <summary>Queues an item for redelivery, or drops it if the queue is full.</summary>
    private RoutingResult Defer(IPendingItem item)
    {
        bool isQueued = _pending.TryAdd(item);
        return isQueued ? RoutingResult.Queued : RoutingResult.Undeliverable;
    }

    private void Emit(HostingEffect effect)
    {
        _registryEffects.Enqueue(effect);
        IsIdle = false;
    }

    private void EnqueueCreate(PgId pg, PgConstructor constructor)
    {
        _pgsToCreate.Enqueue((pg, constructor));
        IsIdle = false;
    }

    private THost Add(PlacementGroup group)
    {
        THost pg = host(group);
        Invariant.Require(_pgs.TryAdd(group.Id, pg), $"pg {group.Id} must be registered only once");
        _needsRedelivery = true;
        ScheduleAdvance(pg);
        return pg;
    }

    private void ScheduleAdvanceForAll()
    {
        foreach (THost pg in _pgs.Values)
        {
            ScheduleAdvance(pg);
        }

        IsIdle = false;
    }

    private void ScheduleAdvance(THost pg)
    {
        IsIdle = false;
        _advancer.Enqueue(pg);
    }
}
