using Cairn.Maps;
using Cairn.Pg;
using Cairn.Pg.Info;

namespace Cairn.Osd.Reports;

/// <summary>
/// Holds the latest statistics of the PGs for which this OSD is the primary, and tracks which of them have not been
/// reported to the monitors.
/// </summary>
internal sealed class PgStatsTable
{
    private readonly Lock _lock = new();
    private readonly SortedDictionary<PgId, PgStats> _latest = [];
    private readonly SortedSet<PgId> _changed = [];
    private long _recoveredObjects;
    private long _recoveredBytes;

    /// <summary>Called when a PG has changed state, which should be reported immediately.</summary>
    public Action StateChanged { get; set; } = static () => { };

    /// <summary>The objects and bytes that this OSD has recovered as a primary since it started.</summary>
    public (long Objects, long Bytes) Recovered
    {
        get
        {
            lock (_lock)
            {
                return (_recoveredObjects, _recoveredBytes);
            }
        }
    }

    public void Publish(PgStats stats)
    {
        bool hasNewState;
        lock (_lock)
        {
            PgStats? before = _latest.GetValueOrDefault(stats.Pg);
            hasNewState = before is null || before.State != stats.State;

            _recoveredObjects += GetCounterDelta(before?.RecoveredObjects ?? 0, stats.RecoveredObjects);
            _recoveredBytes += GetCounterDelta(before?.RecoveredBytes ?? 0, stats.RecoveredBytes);

            _latest[stats.Pg] = stats;
            _changed.Add(stats.Pg);
        }

        if (hasNewState)
        {
            StateChanged();
        }
    }

    public void Remove(PgId pg)
    {
        lock (_lock)
        {
            _latest.Remove(pg);
            _changed.Remove(pg);
        }
    }

    /// <summary>Returns the statistics to report now, and marks them as reported.</summary>
    /// <param name="all">Whether to return all PGs instead of only those that have changed since the last call.</param>
    public IReadOnlyList<PgStats> CollectForReport(bool all)
    {
        lock (_lock)
        {
            List<PgStats> report = all ? [.. _latest.Values] : [.. _changed.Select(pg => _latest[pg])];
            _changed.Clear();
            return report;
        }
    }

    /// <summary>Marks PGs as unreported again after a report was lost.</summary>
    public void MarkUnreported(IEnumerable<PgStats> stats)
    {
        lock (_lock)
        {
            foreach (PgStats lost in stats)
            {
                if (_latest.ContainsKey(lost.Pg))
                {
                    _changed.Add(lost.Pg);
                }
            }
        }
    }

    public PgStats? Find(PgId pg)
    {
        lock (_lock)
        {
            return _latest.GetValueOrDefault(pg);
        }
    }

    // A PG's counters restart each time this OSD becomes its primary.
    private static long GetCounterDelta(long before, long now) => now >= before ? now - before : now;
}
