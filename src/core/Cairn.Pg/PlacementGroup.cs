using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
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

namespace Cairn.Pg;

/// <summary>
/// One copy of one PG, as a deterministic state machine. An input, the time and the catalog's contents decide the new state and the
/// effects. It does no I/O itself. Only one thread may call it at a time, with inputs in the order they happened.
/// </summary>
public sealed class PlacementGroup
{
    private readonly PgCore _core;
    private readonly MessageRouter _router;
    private bool _intervalStarting;
    private bool _intervalStarted;
    private OsdMap? _mapWithoutPool;

    /// <summary>A change of the store's fullness that arrived while the PG was ignoring inputs.</summary>
    private StoreRoomChanged? _missedRoom;

    private PlacementGroup(PgCore core)
    {
        _core = core;
        _router = new MessageRouter(core);
    }

    public PgId Id => _core.Id;

    /// <summary>The newest map that the PG was given.</summary>
    public OsdMap Map => _mapWithoutPool ?? _core.Map;

    public bool IsPrimary => _core.IsPrimary;

    /// <summary>Whether this copy is the primary and has finished peering.</summary>
    public bool IsActive => _core.IsActive;

    /// <summary>
    /// Whether the map neither has the PG's pool nor says that it was removed. The PG then keeps its data but does nothing.
    /// </summary>
    public bool IsOrphan { get; private set; }

    public Interval Interval => _core.Interval;

    public PgInfo Info => _core.BuildInfo();

    /// <summary>Bad copies that scrubs of this primary found and nobody repaired since, for <c>pg list-inconsistent</c>.</summary>
    public IReadOnlyList<InconsistentObject> Inconsistencies => _core.Scrub.Inconsistencies;

    /// <summary>Whether this copy is the primary but can't serve clients at the moment.</summary>
    public bool LetsClientsWait => _core.Clients.MustWait;

    /// <summary>
    /// No copy that the primary knows of has the object's newest version: requests for it wait until one turns up, or for an admin.
    /// </summary>
    public bool IsUnfound(ObjectId? id) =>
        id is not null && _core.Missing.TryGet(id, out MissingItem item) && _core.Sources.Find(id, item.Need) is null;

    /// <summary>The objects for which <see cref="IsUnfound"/> is true, for <c>pg query</c>. It is empty until the PG is active.</summary>
    public IEnumerable<ObjectId> Unfound => IsActive ? _core.Sources.Unfound.Select(static m => m.Object) : [];

    internal PgCore Core => _core;

    /// <summary>
    /// A new, empty copy at the epoch of <paramref name="map"/>. On the epoch a pool is created: with a history that has only
    /// <see cref="PgHistory.EpochCreated"/>, and no past intervals; later: with what <see cref="PastIntervals.Build"/> gave.
    /// </summary>
    /// <remarks>Carry out the effects, feed later epochs, then <see cref="ActMap"/>.</remarks>
    public static PlacementGroup Create(
        PgId pg, OsdMap map, PgHistory history, PastIntervals past, PgEnvironment environment, PgTime now, EffectList effects)
    {
        var tracker = new IntervalTracker(pg, map, environment.Mapper);
        if (history.SameIntervalSince > Epoch.None && history.SameIntervalSince <= map.Epoch)
        {
            tracker.Restore(history);
        }

        var info = new PgInfo { Pg = pg, History = tracker.Stamp(history) };
        var core = new PgCore(
            pg, environment, tracker, new StoredPg(info, map.Epoch, tracker.Pool.PgNum, past, new PgLog(), new MissingSet()));
        core.BeginInput(now, effects);
        core.Save(new StoreTransaction().Add(new CreateCollection()));
        return new PlacementGroup(core);
    }

    /// <summary>
    /// A new copy to handle a message with <see cref="PgMessage.CreatesPg"/> (a stray's notify to a primary without the PG; a primary's
    /// order to activate). Not if the pool is gone or has fewer PGs in the current map.
    /// </summary>
    /// <param name="map">The map of the message's epoch. Feed later epochs, then <see cref="ActMap"/>, then the message.</param>
    public static PlacementGroup CreateFor(PgMessage message, OsdMap map, PgEnvironment environment, PgTime now, EffectList effects)
    {
        var (history, past) = message switch
        {
            PgNotify notify => (notify.Info.History, notify.PastIntervals),
            PgActivate activate => (activate.Info.History, activate.PastIntervals),
            _ => throw new ArgumentException($"{message.GetType().Name} does not create a PG", nameof(message)),
        };
        return Create(message.Pg, map, history, past, environment, now, effects);
    }

    /// <summary>The reply to a message for a PG that this OSD has no copy of, or null if none is needed.</summary>
    public static PgMessage? AnswerForAbsent(PgMessage message, OsdMap map)
    {
        var nothing = new PgInfo { Pg = message.Pg };
        return message switch
        {
            PgQuery { Kind: QueryKind.Info } => new PgNotify(nothing, PastIntervals.None, []) { Pg = message.Pg, Epoch = map.Epoch },
            PgQuery { Kind: QueryKind.Log } => new PgLogReply(nothing, new LogSegment(Eversion.Zero, Eversion.Zero, [], []), [])
            {
                Pg = message.Pg,
                Epoch = map.Epoch,
            },
            Pull pull => new PullRefused(pull.Object, pull.Version, "it has no copy of the PG") { Pg = message.Pg, Epoch = map.Epoch },
            _ => null,
        };
    }

    /// <summary>
    /// The epoch to <see cref="Load"/> a stored PG at; null if the collection holds no whole PG (a split that was cut off: its parent
    /// repeats it).
    /// </summary>
    public static Epoch? StoredEpochOf(IObjectCatalog catalog, PgId pg) => PgStorage.ReadStoredEpoch(catalog, pg);

    /// <summary>Loads a copy from the store. Carry out the effects, feed later epochs, then <see cref="ActMap"/>.</summary>
    /// <param name="map">
    /// The map of the epoch that <see cref="StoredEpochOf"/> returned. If that is no longer kept, pass the oldest map, and then feed that
    /// one as well.
    /// </param>
    public static PlacementGroup Load(PgId pg, OsdMap map, PgEnvironment environment, PgTime now, EffectList effects)
    {
        StoredPg stored = PgStorage.Read(environment.Catalog, pg, now);
        Invariant.Require(stored.Epoch <= map.Epoch, $"pg {pg} is loaded at the epoch it was stored at, or the oldest since");
        if (stored.Epoch < map.Epoch)
        {
            (stored, map) = MapGap.Cross(stored, map);
        }

        var tracker = new IntervalTracker(pg, map, environment.Mapper);
        tracker.Restore(stored.Info.History);
        var core = new PgCore(pg, environment, tracker, stored);
        core.BeginInput(now, effects);
        if (PgStorage.ConvertOldLog(environment.Catalog, pg) is { } conversion)
        {
            core.Durability.Persist(conversion, null);
        }

        core.Lease.AssumeWorst();
        return new PlacementGroup(core);
    }

    public void Handle(PgInput input, PgTime now, EffectList effects)
    {
        _core.BeginInput(now, effects);
        bool takesPart = !_core.IsRemoved && (_mapWithoutPool is null || input is MapAdvanced or ActMap);
        if (takesPart || input is Persisted or SplitDurable)
        {
            Dispatch(input);
        }
        else if (input is ClientOp late)
        {
            effects.Add(new DropClientOp(late.ConnectionToken, late.Op.Id, Map.Epoch));
        }
        else if (input is StoreRoomChanged room)
        {
            _missedRoom = room;
        }

        _core.Stats.PublishIfChanged();
    }

    private void Dispatch(PgInput input)
    {
        switch (input)
        {
            case ClientOp op:
                _core.Clients.OnClientOp(op);
                break;
            case MessageReceived message:
                _router.OnMessage(message.From, message.Message, canAct: _intervalStarted);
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
            case StoreRoomChanged changed:
                _core.OnRoom(changed.Room);
                break;
            case GiveWay:
                _core.Clients.GiveWay();
                break;
            case AdminCommand command:
                _core.Admin.OnCommand(command);
                break;
            default:
                throw new ArgumentException($"unknown input {input.GetType().Name}", nameof(input));
        }
    }

    private void OnReservation(PgInput input)
    {
        switch (input)
        {
            case ReservationGranted { Side: ReservationSide.Local }:
                _core.Progress.OnLocalGranted();
                break;
            case ReservationGranted { Side: ReservationSide.Remote }:
                _core.RemoteReservation.OnGranted();
                break;
            case ReservationGranted { Side: ReservationSide.Scrub }:
                _core.Scrub.OnReserved();
                break;
            case ReservationGranted { Side: ReservationSide.Removal }:
                _core.Clearing.OnReserved();
                break;
            case ReservationRevoked { Side: ReservationSide.Local }:
                _core.Progress.OnLocalRevoked();
                break;
            case ReservationRevoked { Side: ReservationSide.Remote }:
                _core.RemoteReservation.OnRevoked();
                break;
            default:
                throw new ArgumentException($"no reservation ends by {input}", nameof(input));
        }
    }

    private void OnMapAdvanced(OsdMap map)
    {
        Invariant.Require(map.Epoch == Map.Epoch.Next, $"pg {Id} is told every epoch in order");
        bool hasPool = map.Pools.ContainsKey(Id.Pool);
        _mapWithoutPool = hasPool ? null : map;
        if (!hasPool)
        {
            return;
        }

        IsOrphan = false;
        uint pgNum = _core.Pool.PgNum;
        if (_core.Tracker.Advance(map, _core.History.LastEpochClean) is not { } ended)
        {
            return;
        }

        _core.EndInterval(ended);
        _intervalStarting = _intervalStarted = false;
        PgId[] children = [.. PgSplit.ChildrenOf(Id, pgNum, _core.Pool.PgNum)];
        if (children.Length > 0 && Id.Seed < pgNum)
        {
            ImmutableArray<PgCore> cores = PgSplitter.Split(_core, children);
            _core.Effects.Add(new PgsSplit([.. cores.Select(static c => new PlacementGroup(c))]));
        }
    }

    private void OnActMap()
    {
        if (_mapWithoutPool is { } map)
        {
            OnPoolGone(map);
            return;
        }

        if (_intervalStarted)
        {
            _core.Peers.ForgetGone(Map);
            _core.State.OnActMap();
            _core.SaveIfOld();
            GoOn();
        }
        else if (!_intervalStarting)
        {
            _intervalStarting = true;
            _core.StartInterval(() =>
            {
                _intervalStarted = true;
                GoOn();
            });
        }
    }

    private void OnPoolGone(OsdMap map)
    {
        if (map.HasRemoved(Id.Pool))
        {
            _core.Clients.RefuseAll();
            _core.RemoveSelf("its pool was removed");
        }
        else if (!IsOrphan)
        {
            IsOrphan = true;
            _core.Tell(PgEventLevel.Error,
                $"map {map.Epoch} has no pool {Id.Pool}, and does not say that it was removed: the data stays, and serves nobody");
        }
    }

    // Resumes whatever was waiting for this map, or for peering to begin.
    private void GoOn()
    {
        if (_missedRoom is { } missed)
        {
            _missedRoom = null;
            _core.OnRoom(missed.Room);
        }

        _router.OnActMap();
        _core.Clients.OnActMap();
        _core.Clearing.GoOn();
    }

    private void OnTick()
    {
        if (!_intervalStarted)
        {
            return;
        }

        _core.State.OnTick();
        _core.Lease.OnTick();
        _core.Replication.OnTick();
        _core.Recovery.OnTick();
        _core.Scrub.OnTick();
        _core.Clearing.GoOn();
        _core.Clients.OnTick();
        _core.Stats.OnTick();
    }
}
