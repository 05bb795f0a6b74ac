using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>
/// Bounds what the clients of one pool can add to the map, which every daemon and client holds. Locks and snapshots
/// have separate budgets, so that too many snapshots never keep a guest from writing.
/// </summary>
internal static class MapBudget
{
    /// <summary>Enough for about 20,000 volumes that are being written.</summary>
    public const long MaxLockBytes = 4 << 20;

    /// <summary>Enough for a snapshot of each of 150,000 volumes, or for 100 snapshots of each of 15,000.</summary>
    public const long MaxSnapshotBytes = 8 << 20;

    /// <summary>The limit for the snapshots of all pools. A full map has to fit into one gRPC message.</summary>
    public const long MaxTotalSnapshotBytes = 32 << 20;

    /// <summary>
    /// A lock that is already held can use this reserve, so that a guest can still migrate in a pool that is at its
    /// limit.
    /// </summary>
    private const long HeldLockReserveBytes = MaxLockBytes / 4;

    private const int ScheduleBytes = 64;

    /// <summary>
    /// Whether the pool's budget for locks allows this change of a namespace. A change that adds no bytes is always
    /// allowed.
    /// </summary>
    public static bool AllowsLockChange(OsdMap map, NamespaceState before, NamespaceState after)
    {
        IEnumerable<NamespaceState> inPool = map.Namespaces.Values.Where(state => state.Id.Pool == after.Id.Pool);
        long usedBytes = inPool.Sum(static state => (long)state.GetEncodedSize());
        long limit = before.Writers.IsEmpty ? MaxLockBytes : MaxLockBytes + HeldLockReserveBytes;
        return usedBytes < limit || after.GetEncodedSize() <= before.GetEncodedSize();
    }

    /// <summary>Returns the bytes of snapshots and schedules, by pool.</summary>
    public static Dictionary<long, long> GetSnapshotBytes(OsdMap map)
    {
        Dictionary<long, long> bytesByPool = [];
        foreach ((NamespaceId id, SnapshotSet snapshots) in map.Snapshots)
        {
            bytesByPool[id.Pool] = bytesByPool.GetValueOrDefault(id.Pool) + snapshots.GetEncodedSize(id);
        }

        foreach (SnapshotSchedule schedule in map.SnapshotSchedules.Values)
        {
            long pool = schedule.Id.Pool;
            bytesByPool[pool] = bytesByPool.GetValueOrDefault(pool) + ScheduleBytes + schedule.SnapshotIds.Length;
        }

        return bytesByPool;
    }
}
