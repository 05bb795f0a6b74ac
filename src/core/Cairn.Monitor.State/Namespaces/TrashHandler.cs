using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>
/// Handles removed namespaces. The OSDs purge their objects, and once all PGs are done, they are pruned from the map.
/// </summary>
internal static class TrashHandler
{
    /// <summary>
    /// Marks the namespaces whose retention period has expired, so that the OSDs purge them from the next epoch on.
    /// </summary>
    public static void StartPurgingExpired(Draft draft)
    {
        foreach (NamespaceState state in draft.Map.Namespaces.Values)
        {
            if (state.Removal is { IsBeingDeleted: false } removal && removal.PurgeAtMs <= draft.ClockMs)
            {
                draft.SetNamespace(state with { Removal = removal with { PurgeStartedIn = draft.NextEpoch } });
            }
        }
    }

    /// <summary>Prunes the namespaces whose objects every PG has purged.</summary>
    public static ChangeResult RemovePurgedNamespaces(Draft draft, NamespacesRemoved change)
    {
        NamespaceId[] purged = draft
            .Map.Namespaces.Values.Where(state => IsPurged(state, change.Pool, change.Through))
            .Select(static state => state.Id)
            .ToArray();
        draft.Map = draft.Map with
        {
            Namespaces = draft.Map.Namespaces.RemoveRange(purged),
            Snapshots = draft.Map.Snapshots.RemoveRange(purged),
            SnapshotSchedules = draft.Map.SnapshotSchedules.RemoveRange(purged),
            NamespacesPrunedIn = purged.Length > 0 ? draft.NextEpoch : draft.Map.NamespacesPrunedIn,
        };
        return ChangeResult.Ok();
    }

    /// <summary>
    /// Whether a namespace is purged, given that all PGs of a pool have completed the purges that started up to the
    /// epoch <paramref name="through"/>.
    /// </summary>
    public static bool IsPurged(NamespaceState state, long pool, uint through) =>
        state.Id.Pool == pool
        && state.Removal is { IsBeingDeleted: true } removal
        && removal.PurgeStartedIn.Value <= through;
}
