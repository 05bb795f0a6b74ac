using Cairn.Maps.Namespaces;

namespace Cairn.Maps.Snapshots;

/// <summary>Decides whether clients have to pause, so that a snapshot is one instant for all of them.</summary>
/// <remarks>
/// A single process needs no pause. The reply to a write that is not in the snapshot tells it of the snapshot, and it tells the next OSD.
/// But two processes may talk to each other in ways that the cluster does not see.
/// </remarks>
public static class SnapshotCut
{
    /// <summary>Whether more than one process may write these namespaces.</summary>
    public static bool NeedsPause(OsdMap map, IEnumerable<NamespaceId> namespaces)
    {
        HashSet<(string, ulong)> processes = [];
        foreach (NamespaceId id in namespaces)
        {
            IReadOnlyList<NamespaceWriter> writers = map.Namespaces.GetValueOrDefault(id)?.Writers ?? [];
            if (writers.Count == 0 && !VolumeNamespace.IsOne(id.Name))
            {
                return true; // Any client may write the namespace.
            }

            processes.UnionWith(writers.Select(static w => (w.Entity, w.Incarnation)));
        }

        return processes.Count > 1;
    }

    /// <summary>
    /// Whether a snapshot that was made without a pause really needed none. Writers may have been added since the decision.
    /// </summary>
    /// <param name="map">A map that has the snapshot.</param>
    /// <param name="decidedIn">The epoch of the map that was passed to <see cref="NeedsPause"/>.</param>
    public static bool NeededNoPause(OsdMap map, IEnumerable<NamespaceId> namespaces, Epoch decidedIn) =>
        namespaces.All(id => TakeOver.IsAsSeen(map, id, decidedIn));
}
