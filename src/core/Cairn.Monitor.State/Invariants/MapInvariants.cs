using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;

namespace Cairn.Monitor.State.Invariants;

/// <summary>The part of <see cref="StateInvariants"/> that checks a new epoch of the map.</summary>
internal static class MapInvariants
{
    public static void Check(OsdMap before, OsdMap after)
    {
        Invariant.Require(
            after.Epoch == before.Epoch.Next,
            $"a change of map {before.Epoch} must create exactly one epoch"
        );

        CheckPools(before, after);
        CheckLocks(after);
        CheckSnapshots(before, after);
    }

    private static void CheckPools(OsdMap before, OsdMap after)
    {
        HashSet<string> poolNames = [];
        foreach (Pool pool in after.Pools.Values)
        {
            bool isNameUnique = poolNames.Add(pool.Name);
            Invariant.Require(isNameUnique, $"at most one pool may have the name '{pool.Name}'");
            Invariant.Require(pool.Id <= after.MaxPoolId, $"pool {pool.Id} must have an ID that has been assigned");
            CheckPool(before, pool);
        }
    }

    private static void CheckLocks(OsdMap after)
    {
        foreach (NamespaceState state in after.Namespaces.Values)
        {
            Invariant.Require(
                !after.RemovedPools.Contains(state.Id.Pool),
                $"the lock on {state.Id} must be removed with its pool"
            );
            CheckLock(state);
        }
    }

    private static void CheckSnapshots(OsdMap before, OsdMap after)
    {
        foreach ((NamespaceId id, SnapshotSet snapshots) in after.Snapshots)
        {
            Invariant.Require(
                !after.RemovedPools.Contains(id.Pool),
                $"the snapshots of {id} must be removed with their pool"
            );
            Invariant.Require(!snapshots.IsEmpty, $"{id} must have no entry in the map without a snapshot");
            Invariant.Require(
                snapshots.Newest <= after.NewestSnapshot,
                $"snapshot {snapshots.Newest} of {id} must have an ID that has been assigned"
            );
            CheckNewSnapshots(before, id, snapshots);
        }
    }

    private static void CheckPool(OsdMap before, Pool pool)
    {
        Invariant.Require(
            pool.MinSize >= 1 && pool.MinSize <= pool.Size,
            $"the min_size of pool {pool.Id} must be between 1 and its size"
        );
        Invariant.Require(
            pool.MinSize >= pool.DataShards,
            $"pool {pool.Id} must not accept writes with too few shards to read them"
        );
        Invariant.Require(pool.PgpNum <= pool.PgNum, $"the pgp_num of pool {pool.Id} must not exceed its pg_num");

        if (!before.Pools.TryGetValue(pool.Id, out Pool? earlier))
        {
            Invariant.Require(pool.Id > before.MaxPoolId, $"pool ID {pool.Id} must not be reused");
            return;
        }

        Invariant.Require(pool.PgNum >= earlier.PgNum, $"the pg_num of pool {pool.Id} must not decrease");
        Invariant.Require(
            pool.DataShards == earlier.DataShards && pool.StripeUnitBytes == earlier.StripeUnitBytes,
            $"the layout of the objects in pool {pool.Id} must not change"
        );
    }

    private static void CheckLock(NamespaceState state)
    {
        Invariant.Require(
            state.Removal is null || state.Writers.IsEmpty,
            $"{state.Id} must have no writers in the trash"
        );
        foreach (NamespaceWriter writer in state.Writers)
        {
            int entries = state.Writers.Count(other =>
                other.Matches(writer.Entity, writer.Incarnation) && other.Attachment == writer.Attachment
            );
            Invariant.Require(entries == 1, $"{writer} must hold the lock on {state.Id} only once");
        }
    }

    private static void CheckNewSnapshots(OsdMap before, NamespaceId id, SnapshotSet snapshots)
    {
        SnapshotSet earlier = before.Snapshots.GetValueOrDefault(id, SnapshotSet.Empty);
        if (ReferenceEquals(earlier, snapshots))
        {
            return;
        }

        foreach (Snapshot snapshot in snapshots.All)
        {
            Invariant.Require(
                snapshot.Id > before.NewestSnapshot || earlier.Contains(snapshot.Id),
                $"snapshot ID {snapshot.Id} must not be reused for {id}"
            );
        }
    }
}
