using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Pg.Backfill;
using Cairn.Pg.Clients;
using Cairn.Pg.Effects;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Leases;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Recovery;
using Cairn.Pg.RecoveryControl;
using Cairn.Pg.Scrub;
using Cairn.Pg.Trimming;
using LossKind = Cairn.Maps.Wire.LossKind;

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
    /// <summary>
    /// An idle primary publishes at least this often, because the monitors lose the stats when their leader changes.
    /// </summary>
    private const long PublishIntervalMs = 5000;

    private ulong _sequence;
    private long _lastActiveUnixMs;
    private long _lastCleanUnixMs;
    private long _publishedAtMs;

    public void OnTick()
    {
        bool hadClientIo = clients.Counters.TestAndClearChanged();
        bool isRecovering = recoveryManager.Count > 0 || backfills.Count > 0;
        bool isOverdue = pg.NowMs - _publishedAtMs >= PublishIntervalMs;
        if (hadClientIo || isRecovering || isOverdue)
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

    /// <summary>
    /// Builds the PG's next statistics report for the monitors, which takes the next sequence number.
    /// </summary>
    public PgStats Build()
    {
        // A split only estimates the counts, so later removals can make them negative.
        long objects = Math.Max(0, pg.ObjectCount);
        long bytes = Math.Max(0, pg.Bytes);
        CopyCounts copies = CountCopies(objects);

        RecordActiveAndCleanTimes();
        _sequence++;

        int scrubErrors = scrub.ErrorCount;
        string state = FormatState(copies, scrubErrors);

        // With erasure coding, the other data shards are assumed to hold as many bytes of clones as this one.
        long snapshotBytes = pg.Catalog.GetCloneBytes(pg.Id) * pg.Backend.DataShards;

        // Every shard stores all of the metadata, so it takes as much raw space as that many times its size in data.
        long metadataBytes = pg.Catalog.GetMetadataBytes(pg.Id) * pg.Backend.DataShards;
        bool mayHaveUnfound = pg.IsActive && copies.Missing > 0;
        long unfound = mayHaveUnfound ? missingLocator.Unfound.Count() : 0;
        bool mayLackData = pg.State is Down or Incomplete || unfound > 0 || scrubErrors > 0;

        // A clean PG reports the epoch at which it was last saved, because its history has only the epoch at which it
        // became clean.
        return new PgStats
        {
            Pg = pg.Id.WithoutShard,
            ReportedBy = pg.Whoami.Osd,
            ReportedEpoch = pg.Map.Epoch,
            ReportedSequence = _sequence,
            State = state,
            Up = pg.Interval.UpOsds,
            Acting = pg.Interval.ActingOsds,
            ActingPrimary = pg.Interval.Primary.Osd,
            LastUpdate = pg.Log.Head,
            LogTail = pg.Log.Tail,
            LogSize = pg.Log.Count,
            Objects = objects,
            Bytes = bytes,
            SnapshotBytes = snapshotBytes,
            MetadataBytes = metadataBytes,
            Degraded = copies.Degraded,
            Misplaced = copies.Misplaced,
            Unfound = unfound,
            Created = pg.History.EpochCreated,
            LastEpochClean = pg.IsClean ? pg.StoredEpoch : pg.History.LastEpochClean,
            LastActiveUnixMs = _lastActiveUnixMs,
            LastCleanUnixMs = _lastCleanUnixMs,
            LastScrubUnixMs = pg.History.LastScrubUnixMs,
            LastDeepScrubUnixMs = pg.History.LastDeepScrubUnixMs,
            ScrubErrors = scrubErrors,
            UnrepairableScrubErrors = scrub.UnrepairableCount,
            ScrubErrorsByOsd = [.. scrub.ErrorsByOsd],
            CompleteReplicas = ListCompleteReplicas(),
            PossibleHolders = mayLackData ? ListPossibleHolders() : [],
            TrimmedThrough = snapshotTrimmer.TrimmedThrough,
            WaitingOps = clients.WaitingCount,
            BlockedBy = [.. pg.State.BlockedBy.Select(static p => p.Osd).Distinct().Order()],
            MissingShards = ListMissingShards(),
            PendingLoss = pg.State is Incomplete incomplete ? incomplete.Loss : LossKind.None,
            ReadOps = clients.Counters.ReadOps,
            WriteOps = clients.Counters.WriteOps,
            ReadBytes = clients.Counters.ReadBytes,
            WriteBytes = clients.Counters.WriteBytes,
            RecoveredObjects = recoveryManager.RecoveredObjects,
            RecoveredBytes = recoveryManager.RecoveredBytes,
        };
    }

    private void RecordActiveAndCleanTimes()
    {
        if (pg.IsActive)
        {
            _lastActiveUnixMs = pg.Now.UnixMs;
        }

        if (pg.IsClean)
        {
            _lastCleanUnixMs = pg.Now.UnixMs;
        }
    }

    private string FormatState(CopyCounts copies, int scrubErrors)
    {
        bool hasTooFewMembers = pg.Interval.ActingCount < pg.Pool.Size;
        bool isDegraded = pg.IsActive && (copies.Missing > 0 || hasTooFewMembers);
        return PgStateFormatter.Format(
            pg,
            lease,
            coordinator,
            scrub,
            isDegraded,
            coordinator.IsUndersized,
            scrubErrors
        );
    }

    private CopyCounts CountCopies(long objects)
    {
        long missing = pg.Missing.Count + CountMissingOnReplicas() + pg.Damage.RepairCount;
        long backfilled = backfills.BackfilledCount;
        int incompleteTargets = pg.IsActive ? pg.BackfillTargets.Count(o => pg.Peers[o].Info.IsIncomplete) : 0;

        // If the acting set is too small, backfill creates copies that the PG lacks. Otherwise it only moves copies.
        int absentMembers = pg.Pool.Size - pg.Interval.ActingCount;
        if (absentMembers > 0)
        {
            long degraded = (absentMembers * objects) + missing - backfilled;
            return new CopyCounts(missing, Degraded: Math.Max(0, degraded), Misplaced: 0);
        }

        long toBackfill = (incompleteTargets * objects) - backfilled;
        return new CopyCounts(missing, Degraded: missing, Misplaced: Math.Max(0, toBackfill));
    }

    private long CountMissingOnReplicas()
    {
        long count = 0;
        foreach (PeerId osd in pg.Replicas)
        {
            if (pg.Peers.TryGet(osd, out Peer? peer) && peer.Missing is not null)
            {
                count += peer.Missing.Count;
            }
        }

        return count;
    }

    private ImmutableArray<OsdId> ListCompleteReplicas()
    {
        if (!pg.IsActive)
        {
            return [];
        }

        return [.. pg.Interval.Acting.Where(HasAllObjects).Select(static p => p.Osd).Order()];
    }

    private ImmutableArray<OsdId> ListPossibleHolders()
    {
        ImmutableArray<PastInterval> past = pg.PastIntervals.Intervals;
        if (past.Any(static interval => interval.IsUnknown))
        {
            return [];
        }

        // The up set counts too, because a backfill target has some of the objects.
        IEnumerable<OsdId> former = past.SelectMany(static interval => interval.Acting.Concat(interval.Up));
        IEnumerable<OsdId> all = former.Concat(pg.Interval.ActingOsds).Concat(pg.Interval.UpOsds);
        return [.. all.Where(static osd => osd.IsValid).Distinct().Order()];
    }

    private bool HasAllObjects(PeerId osd)
    {
        if (pg.Damage.NeedsRepair(osd))
        {
            return false;
        }

        if (osd == pg.Whoami)
        {
            return pg.Missing.IsEmpty;
        }

        if (!pg.Peers.TryGet(osd, out Peer? peer) || peer.Missing is null)
        {
            return false;
        }

        return peer.Missing.IsEmpty && !peer.Info.IsIncomplete;
    }

    /// <summary>
    /// Lists the shards whose absence blocks an erasure-coded PG, each with the OSD that last held it. The primary has
    /// asked the OSDs for their copies. A shard is missing if no up-to-date copy was reported, and none is expected.
    /// </summary>
    private ImmutableArray<PeerId> ListMissingShards()
    {
        bool isBlocked = pg.State is Down or Incomplete;
        bool isErasureCoded = pg.Id.Shard.IsValid;
        if (!isErasureCoded || !isBlocked)
        {
            return [];
        }

        HashSet<ShardId> available = FindShardsWithUpToDateCopy();
        var missing = ImmutableArray.CreateBuilder<PeerId>();
        for (int position = 0; position < pg.Pool.Size; position++)
        {
            var shard = new ShardId(position);
            if (available.Contains(shard))
            {
                continue;
            }

            var lastHolder = new PeerId(FindLastHolder(position), shard);
            bool isCopyExpected = IsUpButHasNotReplied(lastHolder);
            if (!isCopyExpected)
            {
                missing.Add(lastHolder);
            }
        }

        return missing.ToImmutable();
    }

    /// <summary>Finds the shards for which a complete copy of the latest activation is known.</summary>
    private HashSet<ShardId> FindShardsWithUpToDateCopy()
    {
        HashSet<ShardId> shards = [.. pg.Peers.All.Where(p => IsCurrent(p.Info)).Select(static p => p.Id.Shard)];
        if (IsCurrent(pg.BuildInfo()))
        {
            shards.Add(pg.Whoami.Shard);
        }

        return shards;
    }

    private bool IsCurrent(PgInfo info) => !info.IsIncomplete && info.LastEpochStarted >= pg.History.LastEpochStarted;

    /// <summary>
    /// Finds the last OSD that had this position in an interval that may have accepted writes, or returns
    /// <see cref="OsdId.None"/>.
    /// </summary>
    private OsdId FindLastHolder(int position)
    {
        OsdId last = OsdId.None;
        foreach (PastInterval interval in pg.PastIntervals.Intervals)
        {
            if (interval.MaybeWentRw && position < interval.Acting.Length && interval.Acting[position].IsValid)
            {
                last = interval.Acting[position];
            }
        }

        return last;
    }

    private bool IsUpButHasNotReplied(PeerId osd)
    {
        bool hasReplied = osd == pg.Whoami || pg.Peers.Contains(osd);
        return osd.IsValid && pg.Map.IsUp(osd.Osd) && !hasReplied;
    }

    /// <summary>The numbers of object copies that are not where they should be.</summary>
    /// <param name="Missing">The copies that are missing or damaged on the primary and its replicas.</param>
    /// <param name="Degraded">See <see cref="PgStats.Degraded"/>.</param>
    /// <param name="Misplaced">See <see cref="PgStats.Misplaced"/>.</param>
    private readonly record struct CopyCounts(long Missing, long Degraded, long Misplaced);
}
