using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Admin;
using Cairn.Pg.Backfill;
using Cairn.Pg.Clients;
using Cairn.Pg.Effects;
using Cairn.Pg.Gates;
using Cairn.Pg.Healing;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Intervals;
using Cairn.Pg.Leases;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Recovery;
using Cairn.Pg.Removal;
using Cairn.Pg.Reservations;
using Cairn.Pg.Scrub;
using Cairn.Pg.Stats;
using Cairn.Pg.Storage;
using Cairn.Pg.Writes;

namespace Cairn.Pg;

/// <summary>Holds the parts of one PG, and takes them through interval and state changes together.</summary>
internal sealed class PgCore : PgContext, IWriteWatcher
{
    private PeeringState _state;

    public PgCore(PgId id, PgEnvironment environment, IntervalTracker tracker, StoredPg stored)
        : base(id, environment, tracker, stored)
    {
        _state = new Reset(this);
        Gates = new ObjectGates(this, TryRun);
        Lease = new ReadLease(this, AreReadsWaiting, OnReadable);
        Replication = new Replication(this, Gates, this);
        Replica = new ReplicaWrites(this);
        Receiver = new PushReceiver(this);
        BackfillReceiver = new BackfillReceiver(this);
        RemoteReservation = new ReplicaReservation(this);
        Sources = new ObjectSources(this, Gates);
        Recovery = new ObjectRecoveries(this, Gates, Receiver);
        Order = new RecoveryOrder(this, Gates, Replication, Sources, Recovery);
        Backfills = new BackfillTasks(this, Gates, Replication, Recovery, Order, MayBackfill);
        Scrub = new Scrubber(this, Gates, Replication, Sources, stored.Findings);
        Progress = new RecoveryProgress(this, Lease, Replication, Sources, Recovery, Order, Backfills, Scrub);
        Clients = new ClientOps(this, Gates, Lease, Replication, Order, Progress);
        Clearing = new Clearing(this, Gates, Replication, Progress);
        Admin = new AdminCommands(this, Gates, Replication, Sources, Recovery, Progress, Scrub);
        Stats = new StatsReporter(this, Lease, Sources, Recovery, Backfills, Progress, Scrub, Clearing, Clients);
    }

    public override PeeringState State => _state;

    public ObjectGates Gates { get; }

    public ReadLease Lease { get; }

    public Replication Replication { get; }

    public ReplicaWrites Replica { get; }

    public PushReceiver Receiver { get; }

    public BackfillReceiver BackfillReceiver { get; }

    public ReplicaReservation RemoteReservation { get; }

    public ObjectSources Sources { get; }

    public ObjectRecoveries Recovery { get; }

    public RecoveryOrder Order { get; }

    public BackfillTasks Backfills { get; }

    public Scrubber Scrub { get; }

    public RecoveryProgress Progress { get; }

    public ClientOps Clients { get; }

    public Clearing Clearing { get; }

    public AdminCommands Admin { get; }

    public StatsReporter Stats { get; }

    public void Become(PeeringState state)
    {
        _state = state;
        StatsChanged();
        state.Enter();
    }

    /// <summary>Ends everything that was under way in the interval before.</summary>
    public void EndInterval(PastInterval ended)
    {
        Past = Past.Add(ended);
        History = Tracker.Stamp(History);
        Durability.EndInterval();
        Reads.EndInterval();
        Lease.EndInterval();
        Progress.EndInterval();
        Recovery.EndInterval();
        Receiver.EndInterval();
        RemoteReservation.EndInterval();
        Scrub.EndInterval();
        Clearing.EndInterval();
        Replication.EndInterval();
        Replica.EndInterval();
        Clients.EndInterval();
        ForgetPeers();
        _state = new Reset(this);
        StatsChanged();
    }

    /// <summary>
    /// What this copy logged in intervals before must be on stable media before it tells anybody: others would take it over as something
    /// they miss, and if this copy then lost it, it would be unfound for ever.
    /// </summary>
    /// <param name="then">Runs once peering has begun.</param>
    public void StartInterval(Action then)
    {
        bool isAllDurable = Durability is { Count: 0, IsHeld: false };
        Replicas = [.. Interval.Acting.Where(o => o.IsReal && o != Whoami)];
        Save(new StoreTransaction(), isAllDurable ? null : () => Begin(then));
        if (isAllDurable)
        {
            Begin(then);
        }
    }

    private void Begin(Action then)
    {
        Become(IsPrimary ? new GetInfo(this) : new Stray(this));
        Clients.OnIntervalStarted();
        then();
    }

    public void OnRoom(StoreRoom room)
    {
        bool isFullnessNew = (room == StoreRoom.Full) != (Room == StoreRoom.Full);
        Room = room;
        if (isFullnessNew)
        {
            Replica.OnRoom();
            Clients.OnFull();
        }

        RemoteReservation.OnRoom();
        Progress.OnRoom();
    }

    public void Hear(OsdId from, PgNotify message)
    {
        Peers.Hear(from, message.Info, message.Epoch);
        Peers[from].Knows = message.Knows;
        bool mustRecount = History.MustRecount;
        AdoptHistory(message.Info.History, message.PastIntervals);
        DistrustCounts(mustRecount);
        Lease.Inherit(message.Leases);
    }

    /// <summary>Merges the history that the active primary has sent.</summary>
    public void TakeHistory(PgHistory history)
    {
        bool mustRecount = History.MustRecount;
        History = History.MergeWith(history, Now.UnixMs) with
        {
            LastScrubUnixMs = history.LastScrubUnixMs, LastDeepScrubUnixMs = history.LastDeepScrubUnixMs,
        };
        if (History.LastIntervalClean == Interval.Since)
        {
            Past = PastIntervals.None;
            if (mustRecount)
            {
                Recount();
            }
        }

        Save(new StoreTransaction());
    }

    /// <summary>
    /// Records that all members have durably activated. From now on peering can ignore the intervals before this activation.
    /// </summary>
    public void ShareActivation(Epoch started)
    {
        History = History with { LastEpochStarted = started, LastIntervalStarted = Interval.Since };
        ShareHistory();
    }

    public override void Reconsider() => Progress.Evaluate();

    public override void ShareHistory()
    {
        Save(new StoreTransaction());
        foreach (OsdId osd in Replicas)
        {
            Send(osd, new PgHistoryUpdate(History) { Pg = Id, Epoch = Map.Epoch });
        }

        Scrub.ShareFindings();
    }

    public void RemoveSelf(string why)
    {
        if (!IsRemoved)
        {
            IsRemoved = true;
            _state = new Reset(this);
            Tell(PgEventLevel.Info, $"removes itself: {why}");
            Durability.EndInterval(); // Otherwise callbacks of earlier transactions would write after the removal.
            Progress.EndInterval();
            RemoteReservation.EndInterval();
            Scrub.EndInterval();
            Clearing.EndInterval();
            Durability.PersistFinally(new StoreTransaction().Add(new RemoveCollection()), () => Effects.Add(new PgRemoved()));
        }
    }

    void IWriteWatcher.OnLogged(ObjectId id) => Scrub.OnWrite(id);

    void IWriteWatcher.OnCommitted(ObjectId id)
    {
        Clients.OnCommitted(id);
        Backfills.OnQuiet(id);
    }

    void IWriteWatcher.OnAllCommitted() => Scrub.OnCommitted();

    void IWriteWatcher.OnTakenBack(InFlightWrite write) => Clients.TakeBack(write);

    void IWriteWatcher.OnReplicaFull() => Clients.OnFull();

    private bool TryRun(WaitingOp op, ObjectId id, ObjectGate gate) => Clients.TryRun(op, id, gate);

    private bool MayBackfill() => Progress.MayBackfill;

    private bool AreReadsWaiting() => Clients.HasReadsWaiting;

    private void OnReadable() => Clients.OnReadable();

    protected override void OnWritten(Eversion version)
    {
        if (IsPrimary)
        {
            Replication.OnDurableHere(version);
        }
        else
        {
            Replica.OnDurable(version);
        }
    }
}
