using Cairn.Maps.Namespaces;

namespace Cairn.Maps.Snapshots;

/// <summary>Decides whether clients must pause so that a snapshot is the same point in time for all of them.</summary>
/// <remarks>
/// A single process needs no pause: the reply to a write that is not in the snapshot informs it of the snapshot, and it
/// passes that on to the next OSD. Two processes, however, may communicate in ways that the cluster cannot observe.
/// </remarks>
public static class SnapshotBarrier
{
    /// <summary>Whether more than one process may write these namespaces.</summary>
    public static bool NeedsPause(OsdMap map, IEnumerable<NamespaceId> namespaces)
    {
        HashSet<(string, ulong)> processes = [];
        foreach (NamespaceId id in namespaces)
        {
            IReadOnlyList<NamespaceWriter> writers = map.Namespaces.GetValueOrDefault(id)?.Writers ?? [];
            if (writers.Count == 0 && !VolumeNamespace.IsVolume(id.Name))
            {
                return true; // Any client may write the namespace.
            }

            processes.UnionWith(writers.Select(static w => (w.Entity, w.Incarnation)));
        }

        return processes.Count > 1;
    }

    /// <summary>
    /// Whether a snapshot that was created without a pause really did not need one. Writers may have been added since
    /// the decision.
    /// </summary>
    /// <param name="map">A map that contains the snapshot.</param>
    /// <param name="decidedIn">The epoch of the map that was passed to <see cref="NeedsPause"/>.</param>
    public static bool WasSafeWithoutPause(OsdMap map, IEnumerable<NamespaceId> namespaces, Epoch decidedIn) =>
        namespaces.All(id => TakeoverProtocol.IsUnchangedSince(map, id, decidedIn));
}
