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
        PgStat? stored = _stats[stat.Seed];
        if (stored is not null && DiffersOnlyInCounters(stat, stored))
        {
            CopyCounters(from: stat, to: stored);
        }
        else
        {
            _stats[stat.Seed] = stat;
        }
    }

    /// <summary>
    /// Compares two reports with the generated Equals, which covers all fields, including future ones. The counters of
    /// the new report are overwritten for the comparison, and restored afterward.
    /// </summary>
    private bool DiffersOnlyInCounters(PgStat stat, PgStat stored)
    {
        CopyCounters(from: stat, to: _scratch);
        CopyCounters(from: stored, to: stat);
        bool isSame = stat.Equals(stored);
        CopyCounters(from: _scratch, to: stat);
        return isSame;
    }

    /// <summary>Copies the fields that keep changing in a healthy PG.</summary>
    private static void CopyCounters(PgStat from, PgStat to)
    {
        to.ReportedEpoch = from.ReportedEpoch;
        to.ReportedSequence = from.ReportedSequence;
        to.LastEpochClean = from.LastEpochClean;

        to.LastUpdateEpoch = from.LastUpdateEpoch;
        to.LastUpdateVersion = from.LastUpdateVersion;
        to.LogEntries = from.LogEntries;

        to.Objects = from.Objects;
        to.Bytes = from.Bytes;
        to.ObjectCopies = from.ObjectCopies;

        to.ReadOps = from.ReadOps;
        to.ReadBytes = from.ReadBytes;
        to.WriteOps = from.WriteOps;
        to.WriteBytes = from.WriteBytes;

        to.LastActiveUnixMs = from.LastActiveUnixMs;
        to.LastCleanUnixMs = from.LastCleanUnixMs;
    }
}
