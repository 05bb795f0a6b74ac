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
    /// <summary>
    /// Returns a change for each pool whose PGs have all finished trimming, which deletes the data of removed
    /// snapshots. Progress is an epoch: a PG reports the map version through which it has processed all removals.
    /// </summary>
    /// <param name="getPgs">Lists the PGs. This is expensive, so it is called only while trimming is pending.</param>
    public static ImmutableArray<SnapshotsTrimmed> Evaluate(OsdMap map, Func<IReadOnlyList<PgView>> getPgs)
    {
        if (map.SnapshotTrims.IsEmpty)
        {
            return [];
        }

        IReadOnlyList<PgView> pgs = getPgs();
        var changes = ImmutableArray.CreateBuilder<SnapshotsTrimmed>();
        foreach ((long pool, Epoch lastRemoval) in map.SnapshotTrims)
        {
            // A map can lack a pool that was not removed. No PG reports progress on such a pool.
            if (!map.Pools.ContainsKey(pool))
            {
                continue;
            }

            // The slowest PG decides, and one without a report counts as 0. Even an old report is reliable, because a
            // removed snapshot never gains new data to trim.
            uint trimmedThrough = pgs.Where(v => v.Pg.Pool == pool)
                .Min(static v => v.Stat?.SnapshotsTrimmedThrough ?? 0);
            if (trimmedThrough >= lastRemoval.Value)
            {
                changes.Add(new SnapshotsTrimmed { Pool = pool, Through = trimmedThrough });
            }
        }

        return changes.ToImmutable();
    }
}
