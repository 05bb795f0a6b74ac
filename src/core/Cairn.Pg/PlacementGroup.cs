using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Backends.Erasure;
using Cairn.Pg.Clients;
using Cairn.Pg.Effects;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Reservations;
using Cairn.Pg.Scrub;
using Cairn.Pg.Split;
using Cairn.Pg.Storage;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg;

/// <summary>
/// One replica of one PG, as a deterministic state machine. The input, the time and the catalog's contents determine
/// the new state and the effects. It does no I/O itself. Only one thread may call it at a time, with inputs in the
/// order in which they occurred.
/// </summary>
public sealed class PlacementGroup
{
    private readonly PgCore _core;

    /// <summary>
    /// Whether the start of the current interval was requested. Peering may still be waiting for the store.
    /// </summary>
    private bool _isIntervalStartRequested;

    /// <summary>Whether peering has begun in the current interval.</summary>
    private bool _hasPeeringBegun;

    /// <summary>
    /// The newest map if it does not contain the PG's pool, or else null. The core never receives such a map.
    /// </summary>
    private OsdMap? _mapWithoutPool;

    /// <summary>A change of the store's fullness that arrived while the PG was ignoring inputs.</summary>
    private StoreFullnessChanged? _deferredFullness;

    private PlacementGroup(PgCore core) => _core = core;

    public PgId Id => _core.Id;

    /// <summary>The newest map that the PG was given.</summary>
    public OsdMap Map => _mapWithoutPool ?? _core.Map;

    public bool IsPrimary => _core.IsPrimary;

    /// <summary>Whether this OSD is the primary and has finished peering.</summary>
    public bool IsActive => _core.IsActive;

    /// <summary>
    /// Whether the map neither contains the PG's pool nor records its removal. The PG then keeps its data but stays
    /// inactive.
    /// </summary>
    public bool IsOrphan { get; private set; }

    public Interval Interval => _core.Interval;

    public PgInfo Info => _core.BuildInfo();

    /// <summary>
    /// The inconsistent objects that this primary's scrubs have found and that have not been repaired, for
    /// <c>pg list-inconsistent</c>.
    /// </summary>
    public IReadOnlyList<InconsistentObject> Inconsistencies => _core.Scrub.Inconsistencies;

    /// <summary>Whether this OSD is the primary but cannot serve clients at the moment.</summary>
    public bool IsBlockingClients => _core.Clients.MustWait;

    /// <summary>
    /// Whether no peer known to the primary has the object's newest version. Requests for it wait until one appears or
    /// an administrator marks it lost.
    /// </summary>
    public bool IsUnfound(ObjectId? id)
    {
        if (id is null)
        {
            return false;
        }

        if (_core.Missing.TryGet(id, out MissingItem item))
        {
            return _core.MissingLocator.FindSource(id, item.Need) is null;
        }

        return IsActive && !_core.Backend.IsReadable(id);
    }

    /// <summary>
    /// The objects for which <see cref="IsUnfound"/> is true, for <c>pg query</c>. It is empty until the PG is active.
    /// </summary>
    public IEnumerable<ObjectId> Unfound => IsActive ? _core.MissingLocator.Unfound.Select(static m => m.Object) : [];

    /// <summary>Estimates the memory that an operation would need now. It need not have been validated.</summary>
    public OpMemory EstimateMemory(OsdOp op) => _core.Clients.EstimateMemory(op);

    internal PgCore Core => _core;

    /// <summary>
    /// Creates an empty PG at the epoch of <paramref name="map"/>. In the epoch that creates the pool, pass a history
    /// with only <see cref="PgHistory.EpochCreated"/> and no past intervals; later, pass the result of
    /// <see cref="PastIntervals.Build"/>.
    /// </summary>
    /// <remarks>The caller executes the effects (requested I/O), delivers later maps, and then <c>ActMap</c>.</remarks>
    public static PlacementGroup Create(
        PgId pg,
        OsdMap map,
        PgHistory history,
        PastIntervals past,
        PgEnvironment environment,
        PgTime now,
        EffectList effects
    )
    {
        var tracker = new IntervalTracker(pg, map, environment.Mapper);

        // An interval is a run of map epochs in which the PG's OSDs stay the same. Restore copies its start from the
        // history to the tracker, which otherwise assumes this map. UpdateHistory then copies the result back.
        bool knowsIntervalStart = history.SameIntervalSince > Epoch.None && history.SameIntervalSince <= map.Epoch;
        if (knowsIntervalStart)
        {
            tracker.Restore(history);
        }

        var info = new PgInfo { Pg = pg, History = tracker.UpdateHistory(history) };
        var empty = new StoredPg(info, map.Epoch, tracker.Pool.PgNum, past, new PgLog(), new MissingSet());
        var core = new PgCore(pg, environment, tracker, empty);

        // BeginInput gives the core the current time, and the list to which Save adds its store request.
        core.BeginInput(now, effects);
        core.Save(new StoreTransaction().Add(new CreateCollection()));
        return new PlacementGroup(core);
    }

    /// <summary>
    /// Creates a PG to handle a message with <see cref="PgMessage.CreatesPg"/>: a stray's notify to a primary that does
    /// not have the PG, or a primary's activation. Do not call this if the pool has been removed or has fewer PGs in
    /// the current map.
    /// </summary>
    /// <param name="map">
    /// The map of the message's epoch. Deliver any later epochs, then <see cref="ActMap"/>, then the message.
    /// </param>
    public static PlacementGroup CreateForMessage(
        PgMessage message,
        OsdMap map,
        PgEnvironment environment,
        PgTime now,
        EffectList effects
    )
    {
        (PgHistory history, PastIntervals past) = message switch
        {
            PgNotify notify => (notify.Info.History, notify.PastIntervals),
            PgActivate activate => (activate.Info.History, activate.PastIntervals),
            _ => throw new ArgumentException(
                $"cannot create a PG from a {message.GetType().Name} message",
                nameof(message)
            ),
        };
        return Create(message.Pg, map, history, past, environment, now, effects);
    }

    /// <summary>
    /// Creates the reply to a message for a PG that does not exist on this OSD, or returns null if none is needed.
    /// </summary>
    public static PgMessage? CreateReplyForAbsentPg(PgMessage message, OsdMap map)
    {
        PgMessage? reply = CreateUnaddressedReply(message, map.Epoch);
        if (reply is null)
        {
            return null;
        }

        PgId senderPg = message.Pg with { Shard = message.FromShard };
        return reply with { Pg = senderPg, FromShard = message.Pg.Shard };
    }

    /// <summary>Creates the reply for <see cref="CreateReplyForAbsentPg"/>, which then sets the shards in it.</summary>
    private static PgMessage? CreateUnaddressedReply(PgMessage message, Epoch epoch)
    {
        const string Absent = "the PG does not exist on that OSD";
        PgId pg = message.Pg;
        var emptyInfo = new PgInfo { Pg = pg };
        switch (message)
        {
            case PgQuery { Kind: QueryKind.Info }:
                return new PgNotify(emptyInfo, PastIntervals.None, []) { Pg = pg, Epoch = epoch };
            case PgQuery { Kind: QueryKind.Log }:
                var emptyLog = new LogSegment(Eversion.Zero, Eversion.Zero, [], []);
                return new PgLogReply(emptyInfo, emptyLog, []) { Pg = pg, Epoch = epoch };
            case Pull pull:
                return new PullRefused(pull.Object, pull.Version, Absent) { Pg = pg, Epoch = epoch };
            case ShardRead read:
                return new ShardReadReply(read.Sequence, Absent, default, []) { Pg = pg, Epoch = epoch };
            default:
                return null;
        }
    }

    /// <summary>
    /// Returns the epoch at which to <see cref="Load"/> a stored PG, or null if the collection is left over from an
    /// interrupted split, which its parent will repeat.
    /// </summary>
    public static Epoch? GetStoredEpoch(IObjectCatalog catalog, PgId pg) => PgStorage.ReadStoredEpoch(catalog, pg);

    /// <summary>
    /// Loads a PG from the store. Execute the effects, deliver any later epochs, then <see cref="ActMap"/>.
    /// </summary>
    /// <param name="map">
    /// The map of the epoch that <see cref="GetStoredEpoch"/> returned. If that has been trimmed, pass the oldest map,
    /// and then deliver that one as well.
    /// </param>
    public static PlacementGroup Load(PgId pg, OsdMap map, PgEnvironment environment, PgTime now, EffectList effects)
    {
        StoredPg stored = PgStorage.Read(environment.Catalog, pg);
        Invariant.Require(
            stored.Epoch <= map.Epoch,
            $"pg {pg} must not be loaded at an epoch earlier than its stored epoch"
        );
        if (stored.Epoch < map.Epoch)
        {
            (stored, map) = MapGapHandler.SkipGap(stored, map);
        }

        var tracker = new IntervalTracker(pg, map, environment.Mapper);
        tracker.Restore(stored.Info.History);

        var core = new PgCore(pg, environment, tracker, stored, isStored: true);
        core.BeginInput(now, effects);
        core.Lease.AssumePriorLeases();
        return new PlacementGroup(core);
    }

    /// <summary>Handles one input, and appends the effects that the shell must execute before the next one.</summary>
    public void Handle(PgInput input, PgTime now, EffectList effects)
    {
        _core.BeginInput(now, effects);
        if (CanHandle(input))
        {
            Dispatch(input);
        }
        else if (input is ClientOp clientOp)
        {
            effects.Add(new DropClientOp(clientOp.ConnectionToken, clientOp.Op.Id, Map.Epoch));
        }
        else if (input is StoreFullnessChanged fullness)
        {
            _deferredFullness = fullness;
        }

        _core.Stats.PublishIfChanged();
    }

    /// <summary>
    /// Checks the invariants that are too expensive to check in an OSD. The simulator and the tests call this between
    /// inputs.
    /// </summary>
    internal void CheckInvariants()
    {
        _core.Log.CheckInvariants(Id);
        _core.Missing.CheckInvariants();
        _core.WriteReplicator.CheckInvariants();
        _core.Durability.CheckInvariants();
        _core.Backend.CheckInvariants();

        Invariant.Require(
            !IsActive || _core.LastBackfill.IsComplete,
            $"the primary of pg {Id} must be completely backfilled while it is active"
        );
    }

    /// <summary>
    /// Whether the PG handles the input in its current state. Notifications of durability are always handled.
    /// Apart from those, a PG without a pool handles only maps, and a removed PG handles nothing.
    /// </summary>
    private bool CanHandle(PgInput input)
    {
        if (input is Persisted or SplitDurable)
        {
            return true;
        }

        if (_core.IsRemoved)
        {
            return false;
        }

        return _mapWithoutPool is null || input is MapAdvanced or ActMap;
    }

    /// <summary>Passes an input to the component that handles it.</summary>
    private void Dispatch(PgInput input)
    {
        switch (input)
        {
            case ClientOp op:
                _core.Clients.OnClientOp(op);
                break;
            case MessageReceived received:
                var sender = new PeerId(received.From, received.Message.FromShard);
                _core.Router.OnMessage(sender, received.Message, canAct: _hasPeeringBegun);
                break;
            case Persisted persisted:
                _core.Durability.OnPersisted(persisted.Token);
                break;
            case DataRead read:
                _core.Reads.OnRead(read);
                break;
            case MapAdvanced map:
                OnMapAdvanced(map.Map);
                break;
            case ActMap:
                OnActMap();
                break;
            case Tick:
                OnTick();
                break;
            case ReservationGranted or ReservationRevoked:
                OnReservation(input);
                break;
            case SplitDurable:
                _core.Durability.Release();
                break;
            case StoreFullnessChanged changed:
                _core.OnFullnessChanged(changed.Fullness);
                break;
            case BackoffRequested:
                _core.Clients.SendBackoffs();
                break;
            case AdminCommand command:
                _core.Admin.OnCommand(command);
                break;
            default:
                throw new ArgumentException($"unknown PG input type {input.GetType().Name}", nameof(input));
        }
    }

    /// <summary>Passes a granted or revoked reservation to the component that requested it.</summary>
    private void OnReservation(PgInput input)
    {
        switch (input)
        {
            case ReservationGranted { Kind: ReservationKind.Local }:
                _core.RecoveryCoordinator.OnLocalGranted();
                break;
            case ReservationGranted { Kind: ReservationKind.Remote }:
                _core.RemoteReservation.OnGranted();
                break;
            case ReservationGranted { Kind: ReservationKind.Scrub }:
                _core.Scrub.OnReserved();
                break;
            case ReservationGranted { Kind: ReservationKind.Removal }:
                _core.SnapshotTrimmer.OnReserved();
                break;
            case ReservationRevoked { Kind: ReservationKind.Local }:
                _core.RecoveryCoordinator.OnLocalRevoked();
                break;
            case ReservationRevoked { Kind: ReservationKind.Remote }:
                _core.RemoteReservation.OnRevoked();
                break;
            default:
                throw new ArgumentException($"unexpected reservation event {input}", nameof(input));
        }
    }

    /// <summary>
    /// Moves to the next map epoch, and ends the current interval (a period with unchanged OSDs) if that epoch changes
    /// it. The next interval starts only with <c>ActMap</c>, the input that follows the newest map.
    /// </summary>
    private void OnMapAdvanced(OsdMap map)
    {
        Invariant.Require(map.Epoch == Map.Epoch.Next, $"pg {Id} must receive every epoch in order");
        if (!map.Pools.ContainsKey(Id.Pool))
        {
            // The PG cannot adopt a map that lacks its pool, so the map is set aside. The next ActMap decides whether
            // the PG is removed, or is orphaned (keeps its data but stays inactive).
            _mapWithoutPool = map;
            return;
        }

        _mapWithoutPool = null;
        IsOrphan = false;

        // Advance replaces _core.Pool, so the old PG count is saved first to detect a split.
        uint oldPgNum = _core.Pool.PgNum;
        PastInterval? endedInterval = _core.Tracker.Advance(map, _core.History.LastEpochClean);
        if (endedInterval is null)
        {
            return;
        }

        _core.EndInterval(endedInterval);
        _isIntervalStartRequested = false;
        _hasPeeringBegun = false;
        SplitIfNeeded(oldPgNum);
    }

    /// <summary>
    /// Splits off the children that this PG has gained since the pool had <paramref name="oldPgNum"/> PGs.
    /// </summary>
    private void SplitIfNeeded(uint oldPgNum)
    {
        PgId[] childIds = [.. PgSplit.GetChildren(Id, oldPgNum, _core.Pool.PgNum)];
        if (childIds.Length == 0 || Id.Seed >= oldPgNum)
        {
            return;
        }

        ImmutableArray<PgCore> cores = PgSplitter.Split(_core, childIds);
        ImmutableArray<PlacementGroup> children = [.. cores.Select(static core => new PlacementGroup(core))];
        _core.Effects.Add(new PgsSplit(children));
    }

    /// <summary>
    /// Acts on the newest map: continues the current interval (a period with unchanged OSDs), or starts a new one with
    /// peering, in which those OSDs agree on the PG's state.
    /// </summary>
    private void OnActMap()
    {
        // OnMapAdvanced sets this field while the newest map lacks the PG's pool.
        if (_mapWithoutPool is not null)
        {
            OnPoolMissing(_mapWithoutPool);
            return;
        }

        // The copy is removed before it can send anything, so its history never mixes with that of the recreated PG.
        Epoch recreatedIn = _core.Map.Losses.GetAcceptedIn(Id, LossKind.AllObjects);
        if (_core.History.EpochCreated < recreatedIn)
        {
            _core.Clients.DropAll();
            _core.RemoveSelf($"its loss was accepted in {recreatedIn}");
            return;
        }

        if (_hasPeeringBegun)
        {
            _core.Peers.RemoveStale(Map);
            _core.State.OnActMap();
            _core.SaveIfStale();
            ResumeWaitingWork();
        }
        else if (!_isIntervalStartRequested)
        {
            // The start may have to wait for the store, and further maps do nothing here until OnIntervalStarted sets
            // _hasPeeringBegun. OnMapAdvanced clears both flags when the interval ends.
            _isIntervalStartRequested = true;
            _core.StartInterval(OnIntervalStarted);
        }
    }

    private void OnIntervalStarted()
    {
        _hasPeeringBegun = true;
        ResumeWaitingWork();
    }

    /// <summary>
    /// Removes the PG if the map records the removal of its pool, and otherwise keeps it as an orphan.
    /// </summary>
    private void OnPoolMissing(OsdMap map)
    {
        if (map.IsPoolRemoved(Id.Pool))
        {
            _core.Clients.RejectAll();
            _core.RemoveSelf("its pool was removed");
        }
        else if (!IsOrphan)
        {
            IsOrphan = true;
            _core.LogEvent(
                PgEventLevel.Error,
                $"is orphaned: map epoch {map.Epoch} does not contain pool {Id.Pool} and does not record its removal; "
                    + "the data is retained but inaccessible"
            );
        }
    }

    /// <summary>Resumes whatever was waiting for this map, or for peering to begin.</summary>
    private void ResumeWaitingWork()
    {
        StoreFullnessChanged? missed = _deferredFullness;
        if (missed is not null)
        {
            _deferredFullness = null;
            _core.OnFullnessChanged(missed.Fullness);
        }

        _core.Router.OnActMap();
        _core.Clients.OnActMap();
        _core.SnapshotTrimmer.RunNextBatch();
    }

    private void OnTick()
    {
        if (!_hasPeeringBegun)
        {
            return;
        }

        _core.State.OnTick();
        _core.Lease.OnTick();
        _core.WriteReplicator.OnTick();
        _core.Recovery.OnTick();
        _core.Scrub.OnTick();
        _core.SnapshotTrimmer.RunNextBatch();
        _core.Clients.OnTick();
        _core.Stats.OnTick();
        _core.Backend.OnTick();
    }
}
