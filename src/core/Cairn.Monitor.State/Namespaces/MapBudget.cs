using Cairn.Maps;
using Cairn.Maps.Namespaces;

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

    private const int ScheduleBytes = 64;

    /// <summary>
    /// A lock that is already held has a reserve, so that a guest can still migrate in a pool that is at its limit.
    /// </summary>
    public static bool AllowsLockChange(OsdMap map, NamespaceState before, NamespaceState after) =>
        map.Namespaces.Values.Where(n => n.Id.Pool == after.Id.Pool).Sum(static n => (long)n.GetEncodedSize())
            < (before.Writers.IsEmpty ? MaxLockBytes : MaxLockBytes * 5 / 4)
        || after.GetEncodedSize() <= before.GetEncodedSize();

    /// <summary>Returns the bytes of snapshots and schedules, by pool.</summary>
    public static Dictionary<long, long> GetSnapshotBytes(OsdMap map) =>
        map
            .Snapshots.Select(static s => (s.Key.Pool, Bytes: (long)s.Value.GetEncodedSize(s.Key)))
            .Concat(
                map.SnapshotSchedules.Values.Select(static s =>
                    (s.Id.Pool, Bytes: (long)ScheduleBytes + s.SnapshotIds.Length)
                )
            )
            .AggregateBy(static s => s.Pool, 0L, static (sum, s) => sum + s.Bytes)
            .ToDictionary();
}
