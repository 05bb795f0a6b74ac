using Cairn.Maps;
using Cairn.Pg.Backfill;
using Cairn.Pg.Clients;
using Cairn.Pg.Effects;
using Cairn.Pg.Healing;
using Cairn.Pg.Info;
using Cairn.Pg.Leases;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Recovery;
using Cairn.Pg.Removal;
using Cairn.Pg.Scrub;

namespace Cairn.Pg.Stats;

/// <summary>Counts what the PG does and publishes its stats: at once when its state changes, otherwise on a tick.</summary>
internal sealed class StatsReporter(
    PgContext pg,
    ReadLease lease,
    ObjectSources sources,
    ObjectRecoveries recoveries,
    BackfillTasks backfills,
    RecoveryProgress progress,
    Scrubber scrub,
    Clearing clearing,
    ClientOps clients)
{
    private ulong _sequence;
    private long _lastActiveUnixMs;
    private long _lastCleanUnixMs;
    private long _publishedAtMs;

    /// <summary>An idle primary publishes at least this often, because the monitors forget the stats when their leader changes.</summary>
    private const long PublishEveryMs = 5000;

    public void OnTick()
    {
        if (clients.Counts.HaveGrown() || recoveries.Count > 0 || backfills.Count > 0 || pg.NowMs - _publishedAtMs >= PublishEveryMs)
        {
            pg.StatsChanged();
        }
    }

    public void PublishIfChanged()
    {
        if (pg.AreStatsNew && pg.IsPrimary && !pg.IsRemoved)
        {
            pg.AreStatsNew = false;
            _publishedAtMs = pg.NowMs;
            pg.Effects.Add(new PublishStats(Build()));
        }
    }

    public PgStats Build()
    {
        int acting = pg.Interval.ActingCount;
        int lacking = Math.Max(0, pg.Pool.Size - acting);
        long missingThere = pg.Replicas.Sum(o => pg.Peers.TryGet(o, out Peer? peer) ? peer.Missing?.Count ?? 0 : 0);
        long unfilled = backfills.ObjectsDone;
        long incomplete = pg.IsActive ? pg.BackfillTargets.Count(o => pg.Peers[o].Info.IsIncomplete) * pg.ObjectCount : 0;
        long toFill = Math.Max(0, incomplete - unfilled);
        long degraded = (lacking * pg.ObjectCount) + missingThere + pg.Missing.Count;
        int scrubErrors = scrub.ErrorCount;
        bool isActive = pg.State is Active;
        _lastActiveUnixMs = isActive ? pg.Now.UnixMs : _lastActiveUnixMs;
        _lastCleanUnixMs = pg.IsClean ? pg.Now.UnixMs : _lastCleanUnixMs;
        return new PgStats
        {
            Pg = pg.Id,
            ReportedBy = pg.Whoami,
            ReportedEpoch = pg.Map.Epoch,
            ReportedSequence = ++_sequence,
            State = PgStateText.Of(
                pg, lease, progress, scrub, isActive && degraded > 0 || lacking > 0 && isActive, lacking > 0, scrubErrors),
            Up = pg.Interval.Up,
            Acting = pg.Interval.Acting,
            ActingPrimary = pg.Interval.Primary,
            LastUpdate = pg.Log.Head,
            LogTail = pg.Log.Tail,
            LogSize = pg.Log.Count,
            Objects = pg.ObjectCount,
            Bytes = pg.Bytes,
            Degraded = lacking > 0 ? Math.Max(0, degraded - unfilled) : degraded,
            Misplaced = lacking > 0 ? 0 : toFill,
            Unfound = isActive && !pg.Missing.IsEmpty ? sources.Unfound.Count() : 0,
            Created = pg.History.EpochCreated,
            LastEpochClean = pg.IsClean ? pg.StoredEpoch : pg.History.LastEpochClean,
            LastActiveUnixMs = _lastActiveUnixMs,
            LastCleanUnixMs = _lastCleanUnixMs,
            LastScrubUnixMs = pg.History.LastScrubUnixMs,
            LastDeepScrubUnixMs = pg.History.LastDeepScrubUnixMs,
            ScrubErrors = scrubErrors,
            ScrubErrorsByOsd = [.. scrub.ErrorsByOsd],
            WholeCopies = isActive ? [.. pg.Interval.Acting.Where(HasAll).Order()] : [],
            ClearedThrough = clearing.DoneThrough,
            WaitingOps = clients.WaitingCount,
            BlockedBy = [.. pg.State.BlockedBy.Distinct().Order()],
            ReadOps = clients.Counts.ReadOps,
            WriteOps = clients.Counts.WriteOps,
            ReadBytes = clients.Counts.ReadBytes,
            WriteBytes = clients.Counts.WriteBytes,
            RecoveredObjects = recoveries.RecoveredObjects,
            RecoveredBytes = recoveries.RecoveredBytes,
        };
    }

    private bool HasAll(OsdId osd) => osd == pg.Whoami
        ? pg.Missing.IsEmpty
        : pg.Peers.TryGet(osd, out Peer? peer) && peer is { Missing.IsEmpty: true, Info.IsIncomplete: false };
}
