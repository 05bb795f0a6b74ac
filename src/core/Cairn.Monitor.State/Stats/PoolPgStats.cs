using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Stats;

/// <summary>The latest report and the cached view of each PG in a pool, indexed by seed.</summary>
internal sealed class PoolPgStats
{
    private readonly PgStat _scratch = new();
    private PgStat?[] _stats = [];
    private PgView?[] _views = [];
    private uint[] _primarySince = [];

    public PgStat?[] Stats => _stats;

    public PgView?[] Views => _views;

    /// <summary>
    /// The epoch of the first report from the OSD that reported last. That report was verified against the map.
    /// </summary>
    public uint[] PrimarySince => _primarySince;

    public void EnsureCapacity(uint pgs)
    {
        if (_stats.Length < pgs)
        {
            Array.Resize(ref _stats, (int)pgs);
            Array.Resize(ref _views, (int)pgs);
            Array.Resize(ref _primarySince, (int)pgs);
        }
    }

    /// <summary>
    /// Stores a report. If only counters have changed, they are copied into the stored report, so an existing view may
    /// see them change. Every PG reports every five seconds, and in a large cluster, reports with that lifetime would
    /// produce 50 MB per second of the garbage that is most expensive to collect.
    /// </summary>
    public void Store(PgStat stat)
    {
        if (_stats[stat.Seed] is { } stored && DiffersOnlyInCounters(stat, stored))
        {
            CopyCounters(stat, stored);
        }
        else
        {
            _stats[stat.Seed] = stat;
        }
    }

    /// <summary>
    /// The generated Equals covers all fields, including future ones. The counters are made equal while it runs.
    /// </summary>
    private bool DiffersOnlyInCounters(PgStat stat, PgStat stored)
    {
        CopyCounters(stat, _scratch);
        CopyCounters(stored, stat);
        bool isSame = stat.Equals(stored);
        CopyCounters(_scratch, stat);
        return isSame;
    }

    /// <summary>Copies the fields that keep changing in a healthy PG.</summary>
    private static void CopyCounters(PgStat from, PgStat to)
    {
        (to.ReportedEpoch, to.ReportedSequence, to.LastEpochClean) = (
            from.ReportedEpoch,
            from.ReportedSequence,
            from.LastEpochClean
        );
        (to.LastUpdateEpoch, to.LastUpdateVersion, to.LogEntries) = (
            from.LastUpdateEpoch,
            from.LastUpdateVersion,
            from.LogEntries
        );
        (to.Objects, to.Bytes, to.ObjectCopies) = (from.Objects, from.Bytes, from.ObjectCopies);
        (to.ReadOps, to.ReadBytes, to.WriteOps, to.WriteBytes) = (
            from.ReadOps,
            from.ReadBytes,
            from.WriteOps,
            from.WriteBytes
        );
        (to.LastActiveUnixMs, to.LastCleanUnixMs) = (from.LastActiveUnixMs, from.LastCleanUnixMs);
    }
}
