using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>
/// Finds the pools whose PGs have all reported that the objects of removed namespaces are purged. Those namespaces can
/// then be pruned from the map.
/// </summary>
public static class PurgeCompletionDetector
{
    /// <param name="getPgs">
    /// Lists the PGs. This is expensive, so it is called only while namespaces are being purged.
    /// </param>
    public static ImmutableArray<NamespacesRemoved> Evaluate(OsdMap map, Func<IReadOnlyList<PgView>> getPgs)
    {
        IReadOnlyList<PgView>? pgs = null;
        var changes = ImmutableArray.CreateBuilder<NamespacesRemoved>();
        foreach (long pool in map.Pools.Keys.Where(p => map.GetLastPurgeEpoch(p) > Epoch.None))
        {
            pgs ??= getPgs();

            // A PG's report of a completed purge stays true, because clients can no longer write to the namespace.
            uint through = pgs.Where(v => v.Pg.Pool == pool).Min(static v => v.Stat?.NamespacesRemovedThrough ?? 0);
            if (map.Namespaces.Values.Any(state => TrashHandler.IsPurged(state, pool, through)))
            {
                changes.Add(new NamespacesRemoved { Pool = pool, Through = through });
            }
        }

        return changes.ToImmutable();
    }
}
