using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>
/// Finds the pools whose PGs have all reported that removed snapshots are trimmed. The pool's pending trim can then be
/// dropped from the map.
/// </summary>
public static class TrimCompletionDetector
{
    /// <param name="getPgs">Lists the PGs. This is expensive, so it is called only while trimming is pending.</param>
    public static ImmutableArray<SnapshotsTrimmed> Evaluate(OsdMap map, Func<IReadOnlyList<PgView>> getPgs)
    {
        if (map.SnapshotTrims.IsEmpty)
        {
            return [];
        }

        IReadOnlyList<PgView> pgs = getPgs();
        var changes = ImmutableArray.CreateBuilder<SnapshotsTrimmed>();
        foreach ((long pool, Epoch since) in map.SnapshotTrims)
        {
            // A map can lack a pool that was not removed. No PG reports on such a pool.
            if (!map.Pools.ContainsKey(pool))
            {
                continue;
            }

            // A PG's report of a completed trim stays true, because no clones are created for a removed snapshot.
            uint through = pgs.Where(v => v.Pg.Pool == pool).Min(static v => v.Stat?.SnapshotsTrimmedThrough ?? 0);
            if (through >= since.Value)
            {
                changes.Add(new SnapshotsTrimmed { Pool = pool, Through = through });
            }
        }

        return changes.ToImmutable();
    }
}
