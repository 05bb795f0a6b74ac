using System.Collections.Immutable;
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
using Cairn.Pg.Storage;

namespace Cairn.Pg;

/// <summary>
/// The state that all parts of a PG share: its identity, its place in the map, its log and info, the time, and the effect list. It is
/// changed in place. A part that needs another part gets it through its constructor.
/// </summary>
internal abstract class PgContext
{
    private const int RecountBatch = 1024;

    /// <summary>This is well below the 500 epochs that monitors keep at least.</summary>
    private const uint SaveEveryEpochs = 64;

    /// <summary>A PG gets an input at least once a second, so a longer gap means that the process was stalled.</summary>
    private const long StillMinMs = 1_500;

    private static readonly PgTime NoTime = new(0, 0);

    private long _stillMs;
    private long _stillUntilMs = long.MinValue;

    private ImmutableSortedSet<OsdId> _backfillTargets = [];

    protected PgContext(PgId id, PgEnvironment environment, IntervalTracker tracker, StoredPg stored)
    {
        Id = id;
        Environment = environment;
        Tracker = tracker;
        Log = stored.Log;
        Missing = stored.Missing;
        Past = stored.Past;
        StoredEpoch = stored.Epoch;
        PgInfo info = stored.Info;
        History = info.History;
        LastBackfill = info.LastBackfill;
        LastEpochStarted = info.LastEpochStarted;
        LastIntervalStarted = info.LastIntervalStarted;
        ObjectCount = info.ObjectCount;
        Bytes = info.Bytes;
        Durability = new DurabilityQueue(this, OnWritten);
        Reads = new DataReads(this);
    }

    public PgId Id { get; }

    public PgEnvironment Environment { get; }

    public OsdId Whoami => Environment.Whoami;

    public PgOptions Options => Environment.Options;

    public IObjectCatalog Catalog => Environment.Catalog;

    public IntervalTracker Tracker { get; }

    public OsdMap Map => Tracker.Map;

    public Pool Pool => Tracker.Pool;

    public Interval Interval => Tracker.Current;

    public bool IsPrimary => Interval.Primary == Whoami;

    public abstract PeeringState State { get; }

    public PgLog Log { get; private set; }

    public MissingSet Missing { get; private set; }

    public PastIntervals Past { get; set; }

    public PgHistory History { get; set; }

    public BackfillCursor LastBackfill { get; set; }

    public Epoch LastEpochStarted { get; private set; }

    public Epoch LastIntervalStarted { get; private set; }

    /// <summary>The number of objects in the PG, including those missing here.</summary>
    public long ObjectCount { get; set; }

    public long Bytes { get; set; }

    public Epoch StoredEpoch { get; private set; }

    public bool IsRemoved { get; protected set; }

    public PeerTable Peers { get; } = new();

    /// <summary>The other OSDs that get writes: the acting set, then the backfill targets.</summary>
    public ImmutableArray<OsdId> Replicas { get; protected set; } = [];

    public ImmutableSortedSet<OsdId> BackfillTargets => _backfillTargets;

    public DurabilityQueue Durability { get; }

    public DataReads Reads { get; }

    /// <summary>How full this OSD's store is.</summary>
    public StoreRoom Room { get; protected set; }

    public PgTime Now { get; private set; } = NoTime;

    public long NowMs => Now.MonotonicMs;

    /// <summary>See <see cref="StatsChanged"/>.</summary>
    public bool AreStatsNew { get; set; }

    /// <summary>Counts the inputs. It identifies the writes of the current input, which the catalog can't show yet.</summary>
    public ulong InputSerial { get; private set; }

    public EffectList Effects { get; private set; } = null!;

    public bool IsActive => State is Active;

    public bool HasMinSize => Interval.ActingCount >= Pool.MinSize;

    /// <summary>Whether the PG has as many complete copies as the pool's size, so that its past intervals no longer matter.</summary>
    public bool IsClean { get; set; }

    public bool HasUpThru => Map.Osd(Whoami) is { } self && self.UpThru >= Interval.Since;

    /// <summary>If the process was stalled a moment ago, how long a request may have waited because of that; otherwise 0.</summary>
    public long StoodStillMs => NowMs <= _stillUntilMs ? _stillMs : 0;

    public void BeginInput(PgTime now, EffectList effects)
    {
        if (Now != NoTime && now.MonotonicMs - NowMs is > StillMinMs and var still)
        {
            (_stillMs, _stillUntilMs) = (still, now.MonotonicMs + still);
        }

        Now = now;
        Log.Now = now;
        Effects = effects;
        InputSerial++;
    }

    /// <summary>Marks the stats as changed. They are published at the end of this input.</summary>
    public void StatsChanged() => AreStatsNew = true;

    /// <summary>Makes recovery choose its next work again, because something it depends on has changed.</summary>
    public abstract void Reconsider();

    /// <summary>Stores the PG's history and sends it to the replicas.</summary>
    public abstract void ShareHistory();

    public void Send(OsdId to, PgMessage message) => Effects.Add(new Send(to, message));

    public void Tell(PgEventLevel level, string text) => Effects.Add(new PgEvent(level, $"pg {Id} {text}"));

    public void WakeAt(long atMs) => Effects.Add(new WakeAt(atMs));

    public void RequestUpThru() => Effects.Add(new RequestUpThru(Interval.Since));

    public void RequestPgTemp(ImmutableArray<OsdId> acting) => Effects.Add(new RequestPgTemp(acting));

    public PgInfo BuildInfo() => new()
    {
        Pg = Id,
        LastUpdate = Log.Head,
        LastComplete = Missing.IsEmpty ? Log.Head : new Eversion(Missing.OldestNeed.Epoch, Missing.OldestNeed.Version - 1),
        LogTail = Log.Tail,
        LastEpochStarted = LastEpochStarted,
        LastIntervalStarted = LastIntervalStarted,
        LastBackfill = LastBackfill,
        History = History,
        ObjectCount = ObjectCount,
        Bytes = Bytes,
    };

    /// <summary>Stores the info with a transaction's other changes.</summary>
    /// <param name="then">Runs when the transaction is durable, unless the interval has ended.</param>
    public void Save(StoreTransaction transaction, Action? then = null)
    {
        StoredEpoch = Map.Epoch;
        PgStorage.AddInfo(transaction, BuildInfo(), StoredEpoch, Pool.PgNum, Past);
        Durability.Persist(transaction, then);
    }

    /// <param name="then">Runs when the transaction is durable, even if the interval has ended.</param>
    public void SaveFinally(StoreTransaction transaction, Action then)
    {
        StoredEpoch = Map.Epoch;
        PgStorage.AddInfo(transaction, BuildInfo(), StoredEpoch, Pool.PgNum, Past);
        Durability.PersistFinally(transaction, then);
    }

    /// <summary>
    /// After a restart all maps since the stored epoch are needed, and monitors do not keep them for ever: a PG in peace saves itself now
    /// and then, few of them at each epoch.
    /// </summary>
    public void SaveIfOld()
    {
        uint phase = Id.Seed + (uint)Id.Pool;
        if ((Map.Epoch.Value + phase) / SaveEveryEpochs != (StoredEpoch.Value + phase) / SaveEveryEpochs)
        {
            Save(new StoreTransaction());
        }
    }

    public PriorSet BuildPriorSet()
    {
        HashSet<OsdId> lacking = [.. Peers.All.Where(static p => !p.Info.IsWhole).Select(static p => p.Osd)];
        if (!Missing.IsEmpty)
        {
            lacking.Add(Whoami);
        }

        return PriorSet.Build(Map, Interval, Past, History.LastEpochStarted, lacking);
    }

    /// <summary>Chooses the authority and the acting set. Returns null if no known copy can be the authority.</summary>
    public ActingChoice? ChooseActing()
    {
        List<(OsdId, PgInfo)> copies = [(Whoami, BuildInfo()), .. Peers.All.Select(static p => (p.Osd, p.Info))];
        copies =
        [
            .. copies.Select(c => WasGivenUp(c.Item1, c.Item2) ? (c.Item1, c.Item2 with { LastBackfill = BackfillCursor.Nothing }) : c),
        ];

        // If an older release is to be primary, choose by its rules. Otherwise it would hand the role straight back, over and over.
        bool ChoosesAsWe(OsdId osd) => osd == Whoami || Peers[osd].Knows >= PgProtocol.Changes;
        OsdId? found = ActingChoice.FindAuthority(copies, Whoami);
        found = found is { } whole && !ChoosesAsWe(whole) ? ActingChoice.FindAuthority(copies, Whoami, isWholeFirst: false) : found;
        return found is { } authority
            ? ActingChoice.Make(authority, copies, Interval, Pool.Size, ChoosesAsWe(authority) ? Options.PrimaryBehindMax : int.MaxValue)
            : null;
    }

    public void AdoptHistory(PgHistory history, PastIntervals past)
    {
        History = History.MergeWith(history, Now.UnixMs);
        Past = Past.MergeWith(past);
    }

    public void MarkStarted(Epoch epoch, Epoch interval)
    {
        LastEpochStarted = epoch;
        LastIntervalStarted = interval;
    }

    public void SetBackfillTargets(ImmutableSortedSet<OsdId> targets)
    {
        _backfillTargets = targets;
        Replicas = [.. Interval.Acting.Where(o => o.IsReal && o != Whoami), .. targets];
    }

    public Peer PeerOrEmpty(OsdId osd)
    {
        if (!Peers.Contains(osd))
        {
            Peers.Hear(osd, new PgInfo { Pg = Id }, Map.Epoch);
        }

        return Peers[osd];
    }

    /// <summary>Whether the copy can catch up by our log, without a backfill.</summary>
    public bool CanContinueByLog(Peer peer) => peer.Info.CanGoOnFrom(Log.Tail) && !WasGivenUp(peer.Osd, peer.Info);

    /// <summary>
    /// An admin declared the OSD lost, the PG went on without what only that had, and now it is back with all of it. By its numbers
    /// alone its log may seem to fit: it is to be filled anew.
    /// </summary>
    private bool WasGivenUp(OsdId osd, PgInfo info) =>
        info.LastEpochStarted < History.LastEpochStarted && Map.Osd(osd) is { } state && state.LostAt > info.LastEpochStarted;

    /// <summary>
    /// Asks a copy for what it lacks, and for enough of its log to see what in it is divergent: nothing, if our log has its newest entry;
    /// else all that ours covers. How deep the divergence goes can't be told from its info: a copy may have taken over another's divergent
    /// entries in an interval that never took writes.
    /// </summary>
    public void QueryMissing(Peer peer) =>
        Send(peer.Osd, new PgQuery(QueryKind.Log, IsCommonPoint(peer.Info.LastUpdate) ? peer.Info.LastUpdate : Log.Tail)
        {
            Pg = Id, Epoch = Map.Epoch,
        });

    /// <summary>Whether every log that has this version agrees with ours up to it.</summary>
    public bool IsCommonPoint(Eversion version) => version <= Log.Tail || Log.Contains(version);

    /// <summary>Works out what a copy will lack once it has adopted our log.</summary>
    public void LearnMissing(Peer peer, PgLogReply reply)
    {
        PgLog log = PgLog.From(reply.Log);
        var missing = new MissingSet(reply.Missing);
        LogMergeOutcome outcome = LogMerge.Merge(log, missing, reply.Info.LastBackfill, Log.After(reply.Log.Tail));
        peer.Learn(reply.Info, missing, outcome.Common);
    }

    public void Note(LogMergeOutcome outcome)
    {
        if (outcome.Divergent.Count > 0 || outcome.Cases != LogMergeCases.None)
        {
            Tell(
                outcome.Divergent.Count > 0 ? PgEventLevel.Info : PgEventLevel.Debug,
                $"merges a log: {outcome.Added.Count} entries added, "
                + $"{outcome.Divergent.Count} divergent undone after {outcome.Common}: {outcome.Cases}");
        }
    }

    /// <summary>Takes over the authority's counts. After a merge this copy has the same objects, counting those that are missing.</summary>
    public void AdoptCounts(PgInfo authority)
    {
        if (LastBackfill.IsComplete)
        {
            ObjectCount = authority.ObjectCount;
            Bytes = authority.Bytes;
            DistrustCounts(authority.History.MustRecount);
        }
    }

    /// <summary>Keeps wrong counts marked for a recount. The PG may have been clean since, but with another copy's counts.</summary>
    protected void DistrustCounts(bool areWrong)
    {
        if (areWrong && !History.MustRecount)
        {
            History = History with { LastEpochMiscounted = History.LastEpochClean };
        }
    }

    public void StartBeingFilled(LogSegment log)
    {
        Log = PgLog.From(log, Now);
        Missing = new MissingSet();
        LastBackfill = BackfillCursor.Nothing;
        ObjectCount = 0;
        Bytes = 0;
    }

    public void Recount()
    {
        (ObjectCount, Bytes) = (0, 0);
        IReadOnlyList<(ObjectId Id, ObjectStat Stat)> batch;
        ObjectId? after = null;
        do
        {
            batch = Catalog.ListObjects(Id, after, RecountBatch);
            ObjectCount += batch.Count(static o => !o.Stat.IsGone);
            Bytes += batch.Sum(static o => (long)o.Stat.Size);
            after = batch.Count > 0 ? batch[^1].Id : after;
        }
        while (batch.Count == RecountBatch);
    }

    /// <summary>Sets what stays with this PG after a split.</summary>
    public void Keep(MissingSet missing, long objectCount, long bytes)
    {
        Missing = missing;
        ObjectCount = objectCount;
        Bytes = bytes;
    }

    /// <summary>Called when the writes up to this version are durable on this OSD.</summary>
    protected abstract void OnWritten(Eversion version);

    /// <summary>Forgets all peers at the end of an interval. They must report and be activated again.</summary>
    protected void ForgetPeers()
    {
        Peers.Clear();
        _backfillTargets = [];
        Replicas = [];
    }
}
