using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Admin;
using Cairn.Pg.Backends;
using Cairn.Pg.Backends.Erasure;
using Cairn.Pg.Backfill;
using Cairn.Pg.Clients;
using Cairn.Pg.Effects;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Intervals;
using Cairn.Pg.Leases;
using Cairn.Pg.Locking;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Recovery;
using Cairn.Pg.RecoveryControl;
using Cairn.Pg.Reservations;
using Cairn.Pg.Scrub;
using Cairn.Pg.Stats;
using Cairn.Pg.Storage;
using Cairn.Pg.Trimming;
using Cairn.Pg.Writes;

namespace Cairn.Pg;

/// <summary>Holds the components of one PG, and coordinates them across interval and state changes.</summary>
internal sealed class PgCore : PgContext, IWriteObserver
{
    private PeeringState _state;

    /// <summary>Creates the PG's components, each after those that it depends on.</summary>
    /// <param name="isStored">Whether the PG is being loaded from the store.</param>
    public PgCore(PgId id, PgEnvironment environment, IntervalTracker tracker, StoredPg stored, bool isStored = false)
        : base(id, environment, tracker, stored)
    {
        _state = new Reset(this);
        Backend = id.Shard.IsValid ? new ErasureBackend(this, isStored) : new ReplicatedBackend(this);
        Router = new MessageRouter(this);
        ObjectLocks = new ObjectLockTable(this, TryRun);
        Lease = new ReadLease(this, AreReadsWaiting, OnReadable);

        WriteReplicator = new WriteReplicator(this, ObjectLocks, this);
        ReplicaWrites = new ReplicaWriteHandler(this);

        PushReceiver = new PushReceiver(this, isStored ? TempCopies.Load(this) : new TempCopies(this));
        BackfillReceiver = new BackfillReceiver(this);
        RemoteReservation = new ReplicaReservation(this);
        MissingLocator = new MissingLocator(this, ObjectLocks);
        Recovery = new RecoveryManager(this, ObjectLocks, WriteReplicator, PushReceiver);
        Scrub = new Scrubber(this, ObjectLocks, WriteReplicator, MissingLocator, stored.Findings);
        RecoveryScheduler = new RecoveryScheduler(
            this,
            ObjectLocks,
            WriteReplicator,
            MissingLocator,
            Recovery,
            Scrub.OnRepairFailed
        );
        Backfills = new BackfillManager(this, ObjectLocks, WriteReplicator, Recovery, RecoveryScheduler, CanBackfill);
        RecoveryCoordinator = new RecoveryCoordinator(
            this,
            Lease,
            WriteReplicator,
            MissingLocator,
            Recovery,
            RecoveryScheduler,
            Backfills,
            Scrub
        );

        Clients = new ClientOpDispatcher(
            this,
            ObjectLocks,
            Lease,
            WriteReplicator,
            RecoveryScheduler,
            RecoveryCoordinator
        );
        SnapshotTrimmer = new SnapshotTrimmer(this, ObjectLocks, WriteReplicator, RecoveryCoordinator);
        LostObjects = new LostObjectHandler(this, ObjectLocks, WriteReplicator, MissingLocator, Recovery);
        Admin = new AdminCommandHandler(this, LostObjects, RecoveryCoordinator, Scrub);
        Stats = new StatsReporter(
            this,
            Lease,
            MissingLocator,
            Recovery,
            Backfills,
            RecoveryCoordinator,
            Scrub,
            SnapshotTrimmer,
            Clients
        );
    }

    public override PeeringState State => _state;

    public override PoolBackend Backend { get; }

    public MessageRouter Router { get; }

    public ObjectLockTable ObjectLocks { get; }

    public ReadLease Lease { get; }

    public WriteReplicator WriteReplicator { get; }

    public ReplicaWriteHandler ReplicaWrites { get; }

    public PushReceiver PushReceiver { get; }

    public BackfillReceiver BackfillReceiver { get; }

    public ReplicaReservation RemoteReservation { get; }

    public MissingLocator MissingLocator { get; }

    public RecoveryManager Recovery { get; }

    public RecoveryScheduler RecoveryScheduler { get; }

    public BackfillManager Backfills { get; }

    public Scrubber Scrub { get; }

    public RecoveryCoordinator RecoveryCoordinator { get; }

    public ClientOpDispatcher Clients { get; }

    public SnapshotTrimmer SnapshotTrimmer { get; }

    public LostObjectHandler LostObjects { get; }

    public AdminCommandHandler Admin { get; }

    public StatsReporter Stats { get; }

    public void TransitionTo(PeeringState state)
    {
        _state = state;
        MarkStatsDirty();
        state.Enter();
    }

    /// <summary>Cancels all work of the previous interval.</summary>
    public void EndInterval(PastInterval ended)
    {
        PastIntervals = PastIntervals.Add(ended);
        History = Tracker.UpdateHistory(History);

        Durability.EndInterval();
        Reads.EndInterval();
        Backend.EndInterval();
        Lease.EndInterval();
        RecoveryCoordinator.EndInterval();
        Recovery.EndInterval();
        LostObjects.EndInterval();
        PushReceiver.EndInterval();
        RemoteReservation.EndInterval();
        Scrub.EndInterval();
        SnapshotTrimmer.EndInterval();
        WriteReplicator.EndInterval();
        ReplicaWrites.EndInterval();
        Clients.EndInterval();
        ClearPeers();

        _state = new Reset(this);
        MarkStatsDirty();
    }

    /// <summary>
    /// Starts peering once everything that this replica logged in earlier intervals is durable. Otherwise peers could
    /// adopt those entries as missing objects, and if this replica then lost them, the objects would be permanently
    /// unfound.
    /// </summary>
    /// <param name="onStarted">Runs once peering has begun.</param>
    public void StartInterval(Action onStarted)
    {
        bool isAllDurable = Durability.Count == 0 && !Durability.IsHeld;
        Replicas = [.. OtherActingMembers];
        if (isAllDurable)
        {
            Save(new StoreTransaction());
            BeginPeering(onStarted);
        }
        else
        {
            Save(new StoreTransaction(), onDurable: () => BeginPeering(onStarted));
        }
    }

    private void BeginPeering(Action onStarted)
    {
        TransitionTo(IsPrimary ? new GetInfo(this) : new Stray(this));
        Clients.OnIntervalStarted();
        onStarted();
    }

    public void OnFullnessChanged(StoreFullness fullness)
    {
        bool wasFull = Fullness == StoreFullness.Full;
        bool isFull = fullness == StoreFullness.Full;
        Fullness = fullness;
        if (isFull != wasFull)
        {
            ReplicaWrites.OnFullnessChanged();
            Clients.OnReplicaFull();
        }

        RemoteReservation.OnFullnessChanged();
        RecoveryCoordinator.OnFullnessChanged();
    }

    /// <summary>Records a peer's info, and merges its history and its lease bounds into this replica's.</summary>
    public void ProcessNotify(PeerId from, PgNotify message)
    {
        Peers.SetInfo(from, message.Info, message.Epoch);
        Peers[from].ProtocolVersion = NegotiateProtocolVersion(message);

        bool wereStatsInvalid = History.MustRecount;
        MergeHistory(message.Info.History, message.PastIntervals);
        if (wereStatsInvalid)
        {
            InvalidateStats();
        }

        Lease.MergeBounds(message.Leases);
    }

    /// <summary>
    /// Merges and persists the history that the active primary has sent, such as when the PG was last scrubbed, and
    /// when it was last clean (completely replicated).
    /// </summary>
    public void MergePrimaryHistory(PgHistory history)
    {
        // Once the PG is clean, the temporary copies of unfinished transfers are discarded. The primary also sends its
        // history during a repair, whose transfer must continue, so only a clean epoch after the local one counts.
        bool hasBecomeClean = history.LastEpochClean > History.LastEpochClean;
        if (hasBecomeClean)
        {
            PushReceiver.OnClean();
        }

        // The primary runs the scrubs, so its timestamps replace the merged ones, even if they are earlier.
        PgHistory merged = History.MergeWith(history, Now.UnixMs);
        History = merged with
        {
            LastScrubUnixMs = history.LastScrubUnixMs,
            LastDeepScrubUnixMs = history.LastDeepScrubUnixMs,
        };

        // If the current members have had everything, the record of the earlier members is no longer needed.
        bool wasCleanInThisInterval = History.LastIntervalClean == Interval.Since;
        if (wasCleanInThisInterval)
        {
            PastIntervals = PastIntervals.None;
        }

        // Save adds the PG's metadata, including the history, to the empty transaction and submits it to the store.
        Save(new StoreTransaction());
    }

    /// <summary>
    /// Records that all members have durably activated. From now on peering can ignore the intervals before this
    /// activation.
    /// </summary>
    public void OnAllActivated(Epoch started)
    {
        History = History with { LastEpochStarted = started, LastIntervalStarted = Interval.Since };
        ShareHistory();
    }

    public override void ReevaluateRecovery() => RecoveryCoordinator.ScheduleWork();

    public override void ShareHistory()
    {
        // A clean PG has no running transfers, so any temporary copy was abandoned.
        if (IsClean)
        {
            PushReceiver.OnClean();
        }

        Save(new StoreTransaction());
        foreach (PeerId osd in Replicas)
        {
            Send(osd, new PgHistoryUpdate(History) { Pg = Id, Epoch = Map.Epoch });
        }

        Scrub.ShareFindings();
    }

    /// <summary>Removes this replica from the store, and emits <see cref="PgRemoved"/> once that is durable.</summary>
    public void RemoveSelf(string reason)
    {
        if (IsRemoved)
        {
            return;
        }

        IsRemoved = true;
        _state = new Reset(this);
        LogEvent(PgEventLevel.Info, $"is being removed from this OSD: {reason}");

        // The callbacks of earlier transactions are canceled, because they would write after the removal.
        Durability.EndInterval();
        RecoveryCoordinator.EndInterval();
        RemoteReservation.EndInterval();
        Scrub.EndInterval();
        SnapshotTrimmer.EndInterval();

        StoreTransaction removal = new StoreTransaction().Add(new RemoveCollection());
        Durability.PersistAcrossIntervals(removal, () => Effects.Add(new PgRemoved()));
    }

    void IWriteObserver.OnLogged(ObjectId id) => Scrub.OnWrite(id);

    void IWriteObserver.OnCommitted(ObjectId id)
    {
        Clients.OnCommitted(id);
        Backfills.OnObjectQuiesced(id);
    }

    void IWriteObserver.OnCommitsProcessed() => Scrub.OnCommitted();

    void IWriteObserver.OnInterrupted(InFlightWrite write) => Clients.Requeue(write);

    void IWriteObserver.OnReplicaFull() => Clients.OnReplicaFull();

    // The constructor passes the following four methods to components that it creates before the ones that they call.
    private bool TryRun(WaitingOp op, ObjectId id, ObjectLockState lockState) => Clients.TryRun(op, id, lockState);

    private bool CanBackfill() => RecoveryCoordinator.CanBackfill;

    private bool AreReadsWaiting() => Clients.HasReadsWaiting;

    private void OnReadable() => Clients.OnReadable();

    protected override void OnWriteDurable(Eversion version)
    {
        if (IsPrimary)
        {
            WriteReplicator.OnDurableLocally(version);
        }
        else
        {
            ReplicaWrites.OnDurable(version);
        }
    }
}
