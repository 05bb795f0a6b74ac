using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Stats;

/// <summary>The newest report of each PG of a pool, and the view that was last made of it, by seed.</summary>
internal sealed class PoolReports
{
    private readonly PgStat _aside = new();
    private PgStat?[] _stats = [];
    private PgView?[] _views = [];
    private uint[] _ledSince = [];

    public PgStat?[] Stats => _stats;

    public PgView?[] Views => _views;

    /// <summary>The epoch of the first report by the OSD that has reported last. That one was held against the map.</summary>
    public uint[] LedSince => _ledSince;

    public void Reserve(uint pgs)
    {
        if (_stats.Length < pgs)
        {
            Array.Resize(ref _stats, (int)pgs);
            Array.Resize(ref _views, (int)pgs);
            Array.Resize(ref _ledSince, (int)pgs);
        }
    }

    /// <summary>
    /// Keeps a report. If only counters have changed, they are written into the one that is there, so whoever holds a view may see them
    /// go on. Every PG reports every five seconds: in a large cluster, reports that each lived that long would be 50 MB a second of the
    /// garbage that is dearest to collect.
    /// </summary>
    public void Keep(PgStat stat)
    {
        if (_stats[stat.Seed] is { } kept && DiffersOnlyInCounters(stat, kept))
        {
            CopyCounters(stat, kept);
        }
        else
        {
            _stats[stat.Seed] = stat;
        }
    }

    /// <summary>The generated Equals covers all fields, including future ones. The counters are made equal while it runs.</summary>
    private bool DiffersOnlyInCounters(PgStat stat, PgStat kept)
    {
        CopyCounters(stat, _aside);
        CopyCounters(kept, stat);
        bool isSame = stat.Equals(kept);
        CopyCounters(_aside, stat);
        return isSame;
    }

    /// <summary>Copies the fields that keep changing in a healthy PG.</summary>
    private static void CopyCounters(PgStat from, PgStat to)
    {
        (to.ReportedEpoch, to.ReportedSequence, to.LastEpochClean) = (from.ReportedEpoch, from.ReportedSequence, from.LastEpochClean);
        (to.LastUpdateEpoch, to.LastUpdateVersion, to.LogEntries) = (from.LastUpdateEpoch, from.LastUpdateVersion, from.LogEntries);
        (to.Objects, to.Bytes, to.ObjectCopies) = (from.Objects, from.Bytes, from.ObjectCopies);
        (to.ReadOps, to.ReadBytes, to.WriteOps, to.WriteBytes) = (from.ReadOps, from.ReadBytes, from.WriteOps, from.WriteBytes);
        (to.LastActiveUnixMs, to.LastCleanUnixMs) = (from.LastActiveUnixMs, from.LastCleanUnixMs);
    }
}
