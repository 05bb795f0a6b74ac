using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>
/// Finds the pools whose PGs have all reported that the objects of removed namespaces are gone. The map may then forget those namespaces.
/// </summary>
public static class RemovalJudge
{
    /// <param name="viewPgs">This is costly, and is needed only while namespaces are being removed.</param>
    public static ImmutableArray<NamespacesRemoved> Judge(OsdMap map, Func<IReadOnlyList<PgView>> viewPgs)
    {
        IReadOnlyList<PgView>? pgs = null;
        var changes = ImmutableArray.CreateBuilder<NamespacesRemoved>();
        foreach (long pool in map.Pools.Keys.Where(p => map.NewestRemovalIn(p) > Epoch.None))
        {
            pgs ??= viewPgs();
            // Once a PG has reported this it stays true, because no client may write there any more.
            uint through = pgs.Where(v => v.Pg.Pool == pool).Min(static v => v.Stat?.NamespacesRemovedThrough ?? 0);
            bool IsGone(NamespaceState state) =>
                state.Id.Pool == pool && state.Removal is { IsGoing: true } removal && removal.GoingSince.Value <= through;
            if (map.Namespaces.Values.Any(IsGone))
            {
                changes.Add(new NamespacesRemoved { Pool = pool, Through = through });
            }
        }

        return changes.ToImmutable();
    }
}
