using Cairn.Maps;
using Cairn.Pg.Backfill;
using Cairn.Pg.Clients;
using Cairn.Pg.Effects;
using Cairn.Pg.Info;
using Cairn.Pg.Leases;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Recovery;
using Cairn.Pg.RecoveryControl;
using Cairn.Pg.Scrub;
using Cairn.Pg.Trimming;

namespace Cairn.Pg.Stats;

/// <summary>Builds and publishes the PG's stats: immediately when its state changes, otherwise on a tick.</summary>
internal sealed class StatsReporter(
    PgContext pg,
    ReadLease lease,
    MissingLocator missingLocator,
    RecoveryManager recoveryManager,
    BackfillManager backfills,
    RecoveryCoordinator coordinator,
    Scrubber scrub,
    SnapshotTrimmer snapshotTrimmer,
    ClientOpDispatcher clients
)
{
    private ulong _sequence;
    private long _lastActiveUnixMs;
    private long _lastCleanUnixMs;
    private long _publishedAtMs;

    /// <summary>
    /// An idle primary publishes at least this often, because the monitors lose the stats when their leader changes.
    /// </summary>
    private const long PublishIntervalMs = 5000;

    public void OnTick()
    {
        if (
            clients.Counters.TestAndClearChanged()
            || recoveryManager.Count > 0
            || backfills.Count > 0
            || pg.NowMs - _publishedAtMs >= PublishIntervalMs
        )
        {
            pg.MarkStatsDirty();
        }
    }

    public void PublishIfChanged()
    {
        if (pg.AreStatsDirty && pg.IsPrimary && !pg.IsRemoved)
        {
            pg.AreStatsDirty = false;
            _publishedAtMs = pg.NowMs;
            pg.Effects.Add(new PublishStats(Build()));
        }
    }

    public PgStats Build()
    {
        int acting = pg.Interval.ActingCount;
        int shortfall = Math.Max(0, pg.Pool.Size - acting);
        long missingOnReplicas = pg.Replicas.Sum(o =>
            pg.Peers.TryGet(o, out Peer? peer) ? peer.Missing?.Count ?? 0 : 0
        );
        long backfilled = backfills.BackfilledCount;
        long objects = Math.Max(0, pg.ObjectCount); // Removals can exceed the estimates of a split.
        long incomplete = pg.IsActive ? pg.BackfillTargets.Count(o => pg.Peers[o].Info.IsIncomplete) * objects : 0;
        long toBackfill = Math.Max(0, incomplete - backfilled);
        long degraded = (shortfall * objects) + missingOnReplicas + pg.Missing.Count;
        int scrubErrors = scrub.ErrorCount;
        bool isActive = pg.State is Active;
        _lastActiveUnixMs = isActive ? pg.Now.UnixMs : _lastActiveUnixMs;
        _lastCleanUnixMs = pg.IsClean ? pg.Now.UnixMs : _lastCleanUnixMs;
        return new PgStats
        {
            Pg = pg.Id.WithoutShard,
            ReportedBy = pg.Whoami.Osd,
            ReportedEpoch = pg.Map.Epoch,
            ReportedSequence = ++_sequence,
            State = PgStateFormatter.Format(
                pg,
                lease,
                coordinator,
                scrub,
                isActive && (degraded > 0 || shortfall > 0),
                coordinator.IsUndersized,
                scrubErrors
            ),
            Up = pg.Interval.UpOsds,
            Acting = pg.Interval.ActingOsds,
            ActingPrimary = pg.Interval.Primary.Osd,
            LastUpdate = pg.Log.Head,
            LogTail = pg.Log.Tail,
            LogSize = pg.Log.Count,
            Objects = objects,
            Bytes = Math.Max(0, pg.Bytes),
            // Other shards are assumed to hold as much.
            SnapshotBytes = pg.Catalog.GetCloneBytes(pg.Id) * pg.Backend.DataShards,
            Degraded = shortfall > 0 ? Math.Max(0, degraded - backfilled) : degraded,
            Misplaced = shortfall > 0 ? 0 : toBackfill,
            Unfound = isActive && missingOnReplicas + pg.Missing.Count > 0 ? missingLocator.Unfound.Count() : 0,
            Created = pg.History.EpochCreated,
            LastEpochClean = pg.IsClean ? pg.StoredEpoch : pg.History.LastEpochClean,
            LastActiveUnixMs = _lastActiveUnixMs,
            LastCleanUnixMs = _lastCleanUnixMs,
            LastScrubUnixMs = pg.History.LastScrubUnixMs,
            LastDeepScrubUnixMs = pg.History.LastDeepScrubUnixMs,
            ScrubErrors = scrubErrors,
            ScrubErrorsByOsd = [.. scrub.ErrorsByOsd],
            CompleteReplicas = isActive
                ? [.. pg.Interval.Acting.Where(HasAllObjects).Select(static p => p.Osd).Order()]
                : [],
            TrimmedThrough = snapshotTrimmer.TrimmedThrough,
            WaitingOps = clients.WaitingCount,
            BlockedBy = [.. pg.State.BlockedBy.Select(static p => p.Osd).Distinct().Order()],
            MissingShards = pg.Id.Shard.IsValid && pg.State is (Down or Incomplete) ? [.. FindMissingShards()] : [],
            ReadOps = clients.Counters.ReadOps,
            WriteOps = clients.Counters.WriteOps,
            ReadBytes = clients.Counters.ReadBytes,
            WriteBytes = clients.Counters.WriteBytes,
            RecoveredObjects = recoveryManager.RecoveredObjects,
            RecoveredBytes = recoveryManager.RecoveredBytes,
        };
    }

    /// <summary>
    /// A shard is missing unless a complete copy of the latest activation has replied, or its OSD may still do so.
    /// </summary>
    private IEnumerable<PeerId> FindMissingShards()
    {
        HashSet<ShardId> current =
        [
            .. pg
                .Peers.All.Select(static p => (p.Id, p.Info))
                .Append((Id: pg.Whoami, Info: pg.BuildInfo()))
                .Where(c => !c.Info.IsIncomplete && c.Info.LastEpochStarted >= pg.History.LastEpochStarted)
                .Select(static c => c.Id.Shard),
        ];
        return from position in Enumerable.Range(0, pg.Pool.Size)
            where !current.Contains(new ShardId(position))
            let holders = pg
                .PastIntervals.Intervals.Where(i => i.MaybeWentRw && i.Acting.Length > position)
                .Select(i => i.Acting[position])
            let last = new PeerId(holders.LastOrDefault(static o => o.IsValid, OsdId.None), new ShardId(position))
            where !last.IsValid || !pg.Map.IsUp(last.Osd) || last == pg.Whoami || pg.Peers.Contains(last)
            select last;
    }

    private bool HasAllObjects(PeerId osd) =>
        osd == pg.Whoami
            ? pg.Missing.IsEmpty
            : pg.Peers.TryGet(osd, out Peer? peer) && peer is { Missing.IsEmpty: true, Info.IsIncomplete: false };
}
