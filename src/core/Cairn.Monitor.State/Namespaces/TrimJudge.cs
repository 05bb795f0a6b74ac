using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>
/// Finds the pools whose PGs have all reported that removed snapshots are trimmed. The map may then forget those snapshots.
/// </summary>
public static class TrimJudge
{
    /// <param name="viewPgs">This is costly, and is needed only while there is something to trim.</param>
    public static ImmutableArray<SnapshotsTrimmed> Judge(OsdMap map, Func<IReadOnlyList<PgView>> viewPgs)
    {
        if (map.SnapshotTrims.IsEmpty)
        {
            return [];
        }

        IReadOnlyList<PgView> pgs = viewPgs();
        var changes = ImmutableArray.CreateBuilder<SnapshotsTrimmed>();
        // A map can lack a pool that was not removed. No PG reports on such a pool.
        foreach ((long pool, Epoch since) in map.SnapshotTrims.Where(t => map.Pools.ContainsKey(t.Key)))
        {
            // Once a PG has reported this it stays true, because nothing is kept for a removed snapshot.
            uint through = pgs.Where(v => v.Pg.Pool == pool).Min(static v => v.Stat?.SnapshotsTrimmedThrough ?? 0);
            if (through >= since.Value)
            {
                changes.Add(new SnapshotsTrimmed { Pool = pool, Through = through });
            }
        }

        return changes.ToImmutable();
    }
}
