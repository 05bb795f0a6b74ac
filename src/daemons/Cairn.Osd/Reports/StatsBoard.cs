using Cairn.Maps;
using Cairn.Pg;
using Cairn.Pg.Info;

namespace Cairn.Osd.Reports;

/// <summary>The newest statistics of all PGs that this OSD leads. It also knows which of them the monitors don't have yet.</summary>
internal sealed class StatsBoard
{
    private readonly Lock _lock = new();
    private readonly SortedDictionary<PgId, PgStats> _latest = [];
    private readonly SortedSet<PgId> _changed = [];
    private long _recoveredObjects;
    private long _recoveredBytes;

    /// <summary>Called when the state of a PG has changed, which should be reported at once.</summary>
    public Action StateChanged { get; set; } = static () => { };

    /// <summary>The totals that PGs have recovered under this OSD as their primary, since its start.</summary>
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
        bool changed;
        lock (_lock)
        {
            changed = !_latest.TryGetValue(stats.Pg, out PgStats? before) || before.State != stats.State;
            _recoveredObjects += Grown(before?.RecoveredObjects ?? 0, stats.RecoveredObjects);
            _recoveredBytes += Grown(before?.RecoveredBytes ?? 0, stats.RecoveredBytes);
            _latest[stats.Pg] = stats;
            _changed.Add(stats.Pg);
        }

        if (changed)
        {
            StateChanged();
        }
    }

    public void Forget(PgId pg)
    {
        lock (_lock)
        {
            _latest.Remove(pg);
            _changed.Remove(pg);
        }
    }

    /// <summary>Takes what has to be reported now.</summary>
    /// <param name="all">Report everything, and not only what has changed since the last call.</param>
    public IReadOnlyList<PgStats> Take(bool all)
    {
        lock (_lock)
        {
            List<PgStats> taken = all ? [.. _latest.Values] : [.. _changed.Select(pg => _latest[pg])];
            _changed.Clear();
            return taken;
        }
    }

    /// <summary>Has PGs reported once more, because the report that had them was lost.</summary>
    public void PutBack(IEnumerable<PgStats> stats)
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

    // A PG counts anew each time that this OSD becomes its primary.
    private static long Grown(long before, long now) => now >= before ? now - before : now;
}
