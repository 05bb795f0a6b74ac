using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Invariants;

/// <summary>The part of <see cref="StateInvariants"/> that checks the volume catalog.</summary>
/// <remarks>
/// A catalog that was loaded from a volume directory may have damaged volumes, such as clones without a parent. Most
/// checks therefore compare two states, and require that a log entry has caused no further damage.
/// </remarks>
internal static class CatalogInvariants
{
    /// <summary>
    /// Checks that the indexes equal those that a monitor rebuilds from a Raft snapshot. Otherwise the monitors could
    /// apply the same entry differently.
    /// </summary>
    public static void CheckIndexes(VolumeCatalog catalog)
    {
        MonitorSnapshot snapshot = new();
        catalog.WriteTo(snapshot);
        VolumeCatalog rebuilt = VolumeCatalog.FromWire(snapshot);

        Invariant.Require(
            AreEqual(catalog.Children, rebuilt.Children),
            "the index of clones must agree with the records"
        );
        Invariant.Require(AreEqual(catalog.Moves, rebuilt.Moves), "the index of moves must agree with the records");
        Invariant.Require(
            AreEqual(catalog.FormerPaths, rebuilt.FormerPaths),
            "the index of former paths must agree with the records"
        );
        Invariant.Require(
            AreEqual(catalog.Sessions, rebuilt.Sessions),
            "the index of sessions must agree with the handles"
        );
        Invariant.Require(
            AreEqual(catalog.Exports, rebuilt.Exports),
            "the index of exports must agree with the handles"
        );
        Invariant.Require(
            catalog.Released.SequenceEqual(rebuilt.Released),
            "exactly the removed snapshots without clones must be released"
        );
        Invariant.Require(
            catalog.AttendedCounts.SequenceEqual(rebuilt.AttendedCounts),
            "the counts of attended attachments must be exact"
        );
        Invariant.Require(
            catalog.UnattendedCounts.SequenceEqual(rebuilt.UnattendedCounts),
            "the counts of unattended attachments must be exact"
        );

        foreach ((long id, PoolCatalog pool) in catalog.Pools)
        {
            CheckPoolIndexes(id, pool, expected: rebuilt.Pools[id]);
        }
    }

    /// <summary>Checks the changes to the volumes of the pools that were loaded before and after an entry.</summary>
    public static void CheckVolumes(MonitorState before, MonitorState after)
    {
        foreach ((long id, PoolCatalog earlier) in before.Volumes.Pools)
        {
            if (!earlier.IsLoaded || !after.Map!.Pools.ContainsKey(id))
            {
                continue;
            }

            Invariant.Require(after.Volumes.IsLoaded(id), $"the catalog of pool {id} must stay loaded");
            PoolCatalog pool = after.Volumes.Pools[id];
            Invariant.Require(pool.Version >= earlier.Version, $"the catalog version of pool {id} must not decrease");

            foreach (CatalogVolume volume in earlier.Volumes.Values)
            {
                CheckVolume(volume, pool, after.Map);
            }

            if (after.ActiveFeatureLevel >= FeatureLevel.Release02)
            {
                CheckAttachments(new CatalogView(after.Map, after.Volumes), pool);
            }
        }
    }

    private static void CheckAttachments(CatalogView view, PoolCatalog pool)
    {
        foreach (CatalogVolume volume in pool.Volumes.Values)
        {
            Invariant.Require(
                AttachmentProjection.IsCurrent(view, volume),
                $"the map must agree with the attachments of volume {volume.Key}"
            );

            Attachment[] writers = [.. volume.Attachments.Where(static a => a.IsWriter)];
            Invariant.Require(
                !writers.Any(static a => a.Fenced || a.IsRevoked),
                $"a fenced holder must not own the lock of volume {volume.Key}"
            );

            Attachment[] active = [.. writers.Where(static a => a.Generation != Attachment.SuspendedGeneration)];
            Invariant.Require(
                active.Length <= 1 || active.All(static a => a.Shared),
                $"volume {volume.Key} must have one writer, unless all of them share it"
            );
            Invariant.Require(
                volume.Attachments.Count(static a => a.IsIncoming) <= 1,
                $"volume {volume.Key} must have at most one incoming holder"
            );
        }
    }

    /// <summary>Checks that a log entry has not removed a snapshot that a clone still has as its parent.</summary>
    public static void CheckParents(MonitorState before, MonitorState after)
    {
        if (before.Map is null || after.Map is null)
        {
            return; // The cluster has not been initialized yet.
        }

        // The clones in a pool whose catalog is still loading are unknown, and loading may reveal some whose parent was
        // already removed. The rule therefore holds only once all pools are loaded.
        if (before.Volumes.GetPendingPools(before.Map).Any())
        {
            return;
        }

        // The earlier state shows which clones were intact (undamaged). Only those must keep their parent.
        CatalogView earlier = new(before.Map, before.Volumes);
        foreach ((VolumeSnapshotKey parent, ImmutableSortedSet<VolumeKey> remainingClones) in after.Volumes.Children)
        {
            bool wasParentRemoved = Exists(before.Map, parent) && !Exists(after.Map, parent);
            if (wasParentRemoved)
            {
                CheckNoIntactCloneRemains(earlier, parent, remainingClones);
            }
        }
    }

    /// <summary>
    /// Checks the clones that still refer to a removed snapshot. Only those that were intact before the entry count,
    /// because a damaged clone does not keep its parent from being removed.
    /// </summary>
    private static void CheckNoIntactCloneRemains(
        CatalogView earlier,
        VolumeSnapshotKey parent,
        ImmutableSortedSet<VolumeKey> remainingClones
    )
    {
        foreach (CatalogVolume intactClone in earlier.GetClones(parent.Volume, parent.Snapshot))
        {
            Invariant.Require(
                !remainingClones.Contains(intactClone.Key),
                $"snapshot {parent.Snapshot} must be kept for its clone {intactClone.Key}"
            );
        }
    }

    private static void CheckPoolIndexes(long id, PoolCatalog pool, PoolCatalog expected)
    {
        Invariant.Require(
            pool.Names.SequenceEqual(expected.Names),
            $"the names in pool {id} must agree with its records"
        );
        Invariant.Require(
            pool.Trash.SequenceEqual(expected.Trash),
            $"the trash of pool {id} must agree with its records"
        );
        Invariant.Require(
            pool.Unsettled.SequenceEqual(expected.Unsettled),
            $"the unsettled volumes of pool {id} must agree with its records"
        );
        Invariant.Require(
            pool.Bytes == expected.Bytes,
            $"the size of the catalog of pool {id} must agree with its records"
        );
    }

    /// <summary>Checks that a log entry has changed a volume only in permitted ways.</summary>
    /// <param name="earlier">The volume before the entry.</param>
    /// <param name="pool">The catalog of its pool after the entry.</param>
    /// <param name="map">The map after the entry.</param>
    private static void CheckVolume(CatalogVolume earlier, PoolCatalog pool, OsdMap map)
    {
        VolumeKey key = earlier.Key;
        if (!pool.Volumes.TryGetValue(key.Id, out CatalogVolume? volume))
        {
            CheckPurgeStarted(key, map);
            return;
        }

        Invariant.Require(
            volume.Record.Version >= earlier.Record.Version,
            $"the version of volume {key} must not decrease"
        );
        Invariant.Require(
            volume.Record.Version <= pool.Version,
            $"the version of volume {key} must not be ahead of that of its pool"
        );
        Invariant.Require(
            volume.Record.ObjectSize == earlier.Record.ObjectSize,
            $"the object size of volume {key} must not change"
        );

        bool hasEnteredTrash = earlier.Record.Trash is null && volume.Record.Trash is not null;
        if (hasEnteredTrash)
        {
            NamespaceState? state = map.Namespaces.GetValueOrDefault(key.Namespace);
            bool hasNoWriters = state is null || state.Writers.IsEmpty;
            Invariant.Require(hasNoWriters, $"the writers of volume {key} must be fenced when it is removed");
        }
    }

    /// <summary>Checks a volume that has left the catalog.</summary>
    private static void CheckPurgeStarted(VolumeKey key, OsdMap map)
    {
        NamespaceTrashInfo? removal = map.Namespaces.GetValueOrDefault(key.Namespace)?.Removal;
        Invariant.Require(removal is { IsBeingDeleted: true }, $"volume {key} may leave the catalog only to be purged");
        Invariant.Require(
            !map.Snapshots.ContainsKey(key.Namespace),
            $"the snapshots of volume {key} must be removed when it is purged"
        );
    }

    private static bool Exists(OsdMap map, VolumeSnapshotKey key) =>
        map.Snapshots.GetValueOrDefault(key.Volume.Namespace, SnapshotSet.Empty).Contains(key.Snapshot);

    private static bool AreEqual<T>(
        ImmutableSortedDictionary<T, ImmutableSortedSet<VolumeKey>> index,
        ImmutableSortedDictionary<T, ImmutableSortedSet<VolumeKey>> expected
    )
        where T : notnull
    {
        if (!index.Keys.SequenceEqual(expected.Keys))
        {
            return false;
        }

        return index.All(entry => entry.Value.SetEquals(expected[entry.Key]));
    }
}
