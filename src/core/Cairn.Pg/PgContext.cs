using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Backends;
using Cairn.Pg.Effects;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Storage;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg;

/// <summary>
/// The state that all components of a PG share: its identity, mapping, log and info, the time, and the effect list. It
/// is modified in place. A component that needs another one receives it through its constructor.
/// </summary>
internal abstract class PgContext
{
    /// <summary>
    /// An idle PG is saved once in this many epochs, which is well below the minimum of 500 that monitors retain.
    /// </summary>
    private const uint SaveIntervalEpochs = 64;

    private ImmutableSortedSet<PeerId> _backfillTargets = [];

    protected PgContext(PgId id, PgEnvironment environment, IntervalTracker tracker, StoredPg stored)
    {
        Id = id;
        Environment = environment;
        Tracker = tracker;
        Log = stored.Log;
        Missing = stored.Missing;
        PastIntervals = stored.Past;
        StoredEpoch = stored.Epoch;

        PgInfo info = stored.Info;
        History = info.History;
        LastBackfill = info.LastBackfill;
        LastEpochStarted = info.LastEpochStarted;
        LastIntervalStarted = info.LastIntervalStarted;
        ObjectCount = info.ObjectCount;
        Bytes = info.Bytes;

        Durability = new CommitCallbackQueue(this, OnWriteDurable);
        Reads = new ReadTracker(this);
    }

    public PgId Id { get; }

    public PgEnvironment Environment { get; }

    public PeerId Whoami => new(Environment.Whoami, Id.Shard);

    public PgOptions Options => Environment.Options;

    public abstract PoolBackend Backend { get; }

    public IObjectCatalog Catalog => Backend.Catalog;

    public IntervalTracker Tracker { get; }

    public OsdMap Map => Tracker.Map;

    public Pool Pool => Tracker.Pool;

    public Interval Interval => Tracker.Current;

    public bool IsPrimary => Interval.Primary == Whoami;

    public abstract PeeringState State { get; }

    public PgLog Log { get; private set; }

    public MissingSet Missing { get; private set; }

    public PastIntervals PastIntervals { get; set; }

    public PgHistory History { get; set; }

    public BackfillCursor LastBackfill { get; set; }

    public Epoch LastEpochStarted { get; private set; }

    public Epoch LastIntervalStarted { get; private set; }

    /// <summary>The number of objects in the PG, including those missing here.</summary>
    public long ObjectCount { get; set; }

    /// <summary>
    /// The primary's recount (see <see cref="PgHistory.MustRecount"/>), or null. It starts again after any recovery.
    /// </summary>
    public StatsRecount? Recount { get; set; }

    /// <summary>
    /// On a replica, the <see cref="Messages.PgProtocol"/> version negotiated with the primary that activated it.
    /// </summary>
    public uint PrimaryProtocolVersion { get; set; }

    public long Bytes { get; set; }

    /// <summary>The map epoch at which the PG was last saved.</summary>
    public Epoch StoredEpoch { get; private set; }

    public bool IsRemoved { get; protected set; }

    public PeerTable Peers { get; } = new();

    public CopySearch CopySearch => field ??= new CopySearch(this);

    /// <summary>The last updates of lost copies that <see cref="VerifyLostCopies"/> has found in the PG's log.</summary>
    public IReadOnlyList<Eversion> VerifiedLastUpdates { get; set; } = [];

    /// <summary>The other OSDs that get writes: the acting set, then the backfill targets.</summary>
    public ImmutableArray<PeerId> Replicas { get; protected set; } = [];

    public ImmutableSortedSet<PeerId> BackfillTargets => _backfillTargets;

    public CommitCallbackQueue Durability { get; }

    public ReadTracker Reads { get; }

    /// <summary>How full this OSD's store is.</summary>
    public StoreFullness Fullness { get; protected set; }

    public PgTime Now { get; private set; }

    public long NowMs => Now.MonotonicMs;

    /// <summary>See <see cref="MarkStatsDirty"/>.</summary>
    public bool AreStatsDirty { get; set; }

    /// <summary>
    /// The serial number of the current input. It identifies the writes of this input, which are not visible in the
    /// catalog yet.
    /// </summary>
    public ulong InputSerial { get; private set; }

    public EffectList Effects { get; private set; } = null!;

    public bool IsActive => State is Active;

    /// <summary>
    /// Whether enough replicas or shards are acting to serve clients. Shards on one OSD fail together, so those of the
    /// OSD that has the most count as one.
    /// </summary>
    public bool HasMinSize => Interval.ActingCount - Interval.ColocatedShards >= Pool.MinSize;

    /// <summary>
    /// Whether the PG has as many complete replicas as the pool's size, so that its past intervals no longer matter.
    /// </summary>
    public bool IsClean { get; set; }

    /// <summary>Whether the PG has been clean in this interval, so that only its members have any of its data.</summary>
    public bool HasBeenClean => History.LastIntervalClean == Interval.Since;

    /// <summary>The bad blocks that the primary knows about. It is always empty in a replicated pool.</summary>
    public DamageTable Damage { get; } = new();

    /// <summary>Whether the map records that this OSD was alive in the current interval.</summary>
    public bool HasUpThru
    {
        get
        {
            OsdState? self = Map.GetOsd(Whoami.Osd);
            return self is not null && self.UpThru >= Interval.Since;
        }
    }

    /// <summary>
    /// The map epoch and the counter of the log's head. Every later write of this PG is executed at a higher position,
    /// because the counter goes back only in a new interval.
    /// </summary>
    public Eversion Position => new(Map.Epoch, Log.Head.Version);

    /// <summary>The members of the acting set other than this one.</summary>
    protected IEnumerable<PeerId> OtherActingMembers => Interval.Acting.Where(o => o.IsValid && o != Whoami);

    /// <summary>Sets the time and the effect list for the input that is about to be handled.</summary>
    public void BeginInput(PgTime now, EffectList effects)
    {
        Now = now;
        Effects = effects;
        InputSerial++;
    }

    /// <summary>Marks the stats as changed. They are published at the end of this input.</summary>
    public void MarkStatsDirty() => AreStatsDirty = true;

    /// <summary>Makes recovery choose its next work again, because something it depends on has changed.</summary>
    public abstract void ReevaluateRecovery();

    /// <summary>Stores the PG's history and sends it to the replicas.</summary>
    public abstract void ShareHistory();

    public void Send(PeerId to, PgMessage message) =>
        Effects.Add(new SendMessage(to.Osd, Backend.Address(to, message)));

    /// <summary>Sends a peering message with this OSD's protocol version.</summary>
    public void Send(PeerId to, VersionedPgMessage message)
    {
        PgMessage announcement = message with { ProtocolVersion = Options.ProtocolVersion };
        Send(to, announcement);
    }

    /// <summary>Returns the newest protocol version that both this OSD and the message's sender support.</summary>
    public uint NegotiateProtocolVersion(VersionedPgMessage message) =>
        Math.Min(Options.ProtocolVersion, message.ProtocolVersion);

    public void LogEvent(PgEventLevel level, string text) => Effects.Add(new PgEvent(level, $"pg {Id} {text}"));

    public void WakeAt(long atMs) => Effects.Add(new WakeAt(atMs));

    public void RequestUpThru() => Effects.Add(new RequestUpThru(Interval.Since));

    public void RequestPgTemp(ImmutableArray<PeerId> acting) =>
        Effects.Add(new RequestPgTemp([.. acting.Select(static p => p.Osd)]));

    public PgInfo BuildInfo() =>
        new()
        {
            Pg = Id,
            LastUpdate = Log.Head,
            LastComplete = GetLastComplete(),
            LogTail = Log.Tail,
            LastEpochStarted = LastEpochStarted,
            LastIntervalStarted = LastIntervalStarted,
            LastBackfill = LastBackfill,
            History = History,
            ObjectCount = ObjectCount,
            Bytes = Bytes,
        };

    /// <summary>Returns the version up to which this replica has applied every change.</summary>
    private Eversion GetLastComplete()
    {
        if (Missing.IsEmpty)
        {
            return Log.Head;
        }

        Eversion oldestNeed = Missing.OldestNeed;
        return new Eversion(oldestNeed.Epoch, oldestNeed.Version - 1);
    }

    /// <summary>Persists the info together with a transaction's other changes.</summary>
    /// <param name="onDurable">Runs when the transaction is durable, unless the interval has ended.</param>
    public void Save(StoreTransaction transaction, Action? onDurable = null)
    {
        AddInfo(transaction);
        Durability.Persist(transaction, onDurable);
    }

    /// <summary>Like <see cref="Save"/>, but the end of the interval does not cancel the callback.</summary>
    /// <param name="onDurable">Runs when the transaction is durable, even if the interval has ended.</param>
    public void SaveAcrossIntervals(StoreTransaction transaction, Action onDurable)
    {
        AddInfo(transaction);
        Durability.PersistAcrossIntervals(transaction, onDurable);
    }

    private void AddInfo(StoreTransaction transaction)
    {
        StoredEpoch = Map.Epoch;
        PgStorage.AddInfo(transaction, BuildInfo(), StoredEpoch, Pool.PgNum, PastIntervals);
    }

    /// <summary>
    /// Persists the PG periodically even if it is idle, because a restart needs all maps since the stored epoch and
    /// monitors eventually trim them. The saves are staggered, so that only a few PGs save in each epoch.
    /// </summary>
    public void SaveIfStale()
    {
        uint phase = Id.Seed + (uint)Id.Pool;
        uint currentPeriod = (Map.Epoch.Value + phase) / SaveIntervalEpochs;
        uint storedPeriod = (StoredEpoch.Value + phase) / SaveIntervalEpochs;
        if (currentPeriod != storedPeriod)
        {
            Save(new StoreTransaction());
        }
    }

    /// <summary>Determines the OSDs that peering must query, given the infos that have arrived so far.</summary>
    public PriorSet BuildPriorSet()
    {
        HashSet<PeerId> withMissing = [.. Peers.All.Where(static p => !p.Info.HasNoMissing).Select(static p => p.Id)];
        if (!Missing.IsEmpty)
        {
            withMissing.Add(Whoami);
        }

        Pool? shardedPool = Id.Shard.IsValid ? Pool : null;
        return PriorSet.Build(Map, Interval, PastIntervals, History.LastEpochStarted, withMissing, shardedPool);
    }

    /// <summary>
    /// Chooses the authoritative log and the acting set, from outdated copies if there are no others. Returns null if
    /// there are too few complete copies.
    /// </summary>
    public ActingChoice? ChooseActing()
    {
        List<(PeerId, PgInfo)> copies = [];
        foreach ((PeerId osd, PgInfo info) in ListCopies())
        {
            copies.Add((osd, MarkIncompleteIfLost(osd, info)));
        }

        return Backend.ChooseActing(copies) ?? RollbackChoice.Calculate(this);
    }

    /// <summary>Lists this copy of the PG, and those of the peers that have reported.</summary>
    public List<(PeerId Osd, PgInfo Info)> ListCopies()
    {
        List<(PeerId, PgInfo)> copies = [(Whoami, BuildInfo())];
        foreach (Peer peer in Peers.All)
        {
            copies.Add((peer.Id, peer.Info));
        }

        return copies;
    }

    private PgInfo MarkIncompleteIfLost(PeerId osd, PgInfo info) =>
        MayHaveAbandonedWrites(osd, info) ? info with { LastBackfill = BackfillCursor.Start } : info;

    public void MergeHistory(PgHistory history, PastIntervals past)
    {
        History = History.MergeWith(history, Now.UnixMs);
        PastIntervals = PastIntervals.MergeWith(past);
    }

    public void SetLastEpochStarted(Epoch epoch, Epoch interval)
    {
        LastEpochStarted = epoch;
        LastIntervalStarted = interval;
    }

    public void SetBackfillTargets(ImmutableSortedSet<PeerId> targets)
    {
        _backfillTargets = targets;
        Replicas = [.. OtherActingMembers, .. targets];
    }

    /// <summary>Returns a peer. One that has not sent its info is added with an empty info.</summary>
    public Peer GetOrAddPeer(PeerId osd)
    {
        if (!Peers.Contains(osd))
        {
            Peers.SetInfo(osd, new PgInfo { Pg = Id }, Map.Epoch);
        }

        return Peers[osd];
    }

    /// <summary>Whether the peer can catch up from our log, without a backfill.</summary>
    public bool CanRecoverFromLog(Peer peer) => HasOverlappingLog(peer) && !MayHaveAbandonedWrites(peer.Id, peer.Info);

    public bool HasOverlappingLog(Peer peer) => peer.Info.IsContiguousWith(Log.Tail) && peer.Info.LogTail <= Log.Head;

    /// <summary>
    /// Whether a copy may have writes that the PG has given up. Its log may appear to match by version numbers
    /// alone, so it must be backfilled from the start.
    /// </summary>
    public bool MayHaveAbandonedWrites(PeerId osd, PgInfo info) =>
        HasContinuedWithoutLostCopy(osd, info) && !VerifiedLastUpdates.Contains(info.LastUpdate);

    /// <summary>
    /// Whether a copy's OSD was marked lost or the PG's latest writes were given up, and the PG has since become active
    /// without that copy.
    /// </summary>
    public bool HasContinuedWithoutLostCopy(PeerId osd, PgInfo info)
    {
        Epoch currentSince = GetOldestCurrentActivation();
        if (info.LastEpochStarted >= currentSince)
        {
            return false;
        }

        Epoch acceptedIn = Map.Losses.GetAcceptedIn(Id, LossKind.RecentWrites);
        if (!info.IsEmpty && info.LastEpochStarted < acceptedIn && acceptedIn <= currentSince)
        {
            return true;
        }

        OsdState? state = Map.GetOsd(osd.Osd);
        return state is not null && state.LostAt > info.LastEpochStarted;
    }

    /// <summary>Returns the epoch in or after which a copy must have been activated to have no abandoned writes.</summary>
    public Epoch GetOldestCurrentActivation()
    {
        Epoch acceptedIn = Map.Losses.GetAcceptedIn(Id, LossKind.RecentWrites);
        if (acceptedIn <= History.LastEpochStarted)
        {
            return History.LastEpochStarted;
        }

        // The first activation after the loss may have been interrupted before the history recorded it.
        bool hasContinued = ActingChoice.GetMaxLastEpochStarted(ListCopies()).Epoch >= acceptedIn;
        return hasContinued ? acceptedIn : History.LastEpochStarted;
    }

    /// <summary>
    /// Queries a peer for its missing set, and for enough of its log to find divergent entries: none if our log
    /// contains its newest entry, otherwise everything that ours covers. The depth of the divergence cannot be derived
    /// from its info, because a replica may have adopted another's divergent entries in an interval that never accepted
    /// writes.
    /// </summary>
    public void QueryMissing(Peer peer)
    {
        Eversion since = IsCommonVersion(peer.Info.LastUpdate) ? peer.Info.LastUpdate : Log.Tail;
        Send(peer.Id, new PgQuery(QueryKind.Log, since) { Pg = Id, Epoch = Map.Epoch });
    }

    /// <summary>Whether every log that has this version agrees with ours up to it.</summary>
    public bool IsCommonVersion(Eversion version) => version <= Log.Tail || Log.Contains(version);

    /// <summary>Computes the missing set that a peer will have once it has adopted our log.</summary>
    public void ComputePeerMissing(Peer peer, PgLogReply reply)
    {
        PgLog peerLog = PgLog.From(reply.Log);
        var missing = new MissingSet(reply.Missing);
        LogSegment authoritative = Log.GetSegmentAfter(reply.Log.Tail);
        LogMergeResult result = LogMerger.Merge(
            peerLog,
            missing,
            reply.Info.LastBackfill,
            authoritative,
            reply.Pending
        );
        peer.SetMissing(reply.Info, missing, result.CommonVersion);
    }

    /// <summary>Adopts the authoritative log, and adds the result to a transaction.</summary>
    public void MergeLog(LogSegment authoritative, StoreTransaction transaction)
    {
        LogMergeResult result = LogMerger.Merge(Log, Missing, LastBackfill, authoritative, Backend.PendingVersions);
        Backend.OnLogMerged(transaction, result);
        PgStorage.AddLogMergeResult(transaction, Log, result, Missing);

        bool hasDivergent = result.Divergent.Count > 0;
        if (hasDivergent || result.Cases != LogMergeCases.None)
        {
            LogEvent(
                hasDivergent ? PgEventLevel.Info : PgEventLevel.Debug,
                $"merged log: {result.Added.Count} entries added, {result.Divergent.Count} divergent entries after "
                    + $"{result.CommonVersion} rolled back ({result.Cases})"
            );
        }
    }

    /// <summary>Removes the unapplied writes after a version from the log, which thereby becomes the authoritative one.</summary>
    public void DiscardWritesAfter(Eversion version)
    {
        LogEvent(PgEventLevel.Info, $"discards the interrupted writes after {version}, which too few shards have");

        var transaction = new StoreTransaction();
        MergeLog(new LogSegment(Tail: version, Head: version, Entries: [], Dups: []), transaction);

        // The counts include the discarded writes, and no copy has the counts from before them.
        History = History with { LastEpochMiscounted = Map.Epoch };
        Save(transaction);
    }

    /// <summary>
    /// Adopts the object and byte counts of the authoritative replica. After a merge, this replica has the same
    /// objects, including those that are missing.
    /// </summary>
    public void CopyAuthoritativeStats(PgInfo authority)
    {
        if (!LastBackfill.IsComplete)
        {
            return;
        }

        ObjectCount = authority.ObjectCount;
        Bytes = authority.Bytes;
        if (authority.History.MustRecount)
        {
            InvalidateStats();
        }
    }

    /// <summary>
    /// Marks the counts for a recount. A history that was merged from a peer may show that the PG has been clean since
    /// the counts became invalid, but it was then clean with another replica's counts.
    /// </summary>
    protected void InvalidateStats()
    {
        if (!History.MustRecount)
        {
            History = History with { LastEpochMiscounted = History.LastEpochClean };
        }
    }

    /// <summary>Replaces the log with the primary's, and restarts backfill from the first object.</summary>
    public void ResetForBackfill(LogSegment log)
    {
        Log = PgLog.From(log);
        Missing = new MissingSet();
        LastBackfill = BackfillCursor.Start;
        ObjectCount = 0;
        Bytes = 0;
    }

    /// <summary>Sets the missing set and counts that remain with this PG after a split.</summary>
    public void ApplySplit(MissingSet missing, long objectCount, long bytes)
    {
        Missing = missing;
        ObjectCount = objectCount;
        Bytes = bytes;
    }

    /// <summary>Called when the writes up to this version are durable on this OSD.</summary>
    protected abstract void OnWriteDurable(Eversion version);

    /// <summary>Discards all peers at the end of an interval. They must report and be activated again.</summary>
    protected void ClearPeers()
    {
        Peers.Clear();
        CopySearch.Clear();
        VerifiedLastUpdates = [];
        _backfillTargets = [];
        Replicas = [];
    }
}
