using Cairn.Messaging;
using Cairn.Objects;
using Cairn.Objects.Transactions;

namespace Cairn.Client.Requests;

/// <summary>Reads the counts of allocated bytes that the PGs' stores keep for each namespace.</summary>
internal static class NamespaceUsageReader
{
    /// <inheritdoc cref="PoolContext.GetNamespaceUsageAsync"/>
    public static async Task<NamespaceUsage?> GetAsync(PoolContext pool, TimeSpan timeout, CancellationToken token)
    {
        UsageQuery query = new(pool.Namespace, IsPrefix: false);
        Dictionary<UsageKey, long>? counts = await pool
            .Scanner.SumUsageAsync(query, isWanted: static _ => true, timeout, token)
            .NoContext();
        if (counts is null)
        {
            return null;
        }

        ulong[] snapshots =
        [
            .. pool.Objecter.Map!.GetSnapshots(pool.PoolId, pool.Namespace).All.Select(static s => s.Id),
        ];
        long currentBytes = counts.GetValueOrDefault(new UsageKey(pool.Namespace, ObjectId.Head));
        return new NamespaceUsage(currentBytes, counts.Values.Sum(), AttributeToSnapshots(counts, snapshots));
    }

    /// <inheritdoc cref="PoolContext.GetNamespaceTotalsAsync"/>
    public static async Task<IReadOnlyList<long>?> GetTotalsAsync(
        PoolContext pool,
        string prefix,
        IReadOnlyList<string> suffixes,
        TimeSpan timeout,
        CancellationToken token
    )
    {
        UsageKey[] keys = [.. suffixes.Select(suffix => new UsageKey(prefix + suffix, UsageKey.Total))];
        HashSet<UsageKey> wanted = [.. keys];
        Dictionary<UsageKey, long>? counts = await pool
            .Scanner.SumUsageAsync(new UsageQuery(prefix, IsPrefix: true), wanted.Contains, timeout, token)
            .NoContext();
        return counts is null ? null : [.. keys.Select(key => counts.GetValueOrDefault(key))];
    }

    /// <summary>
    /// Charges the bytes of each clone to the newest snapshot that it can serve. A clone keeps the ID of the snapshot
    /// for which it was created, even after that one has been removed.
    /// </summary>
    /// <param name="snapshots">The IDs of the existing snapshots, in ascending order.</param>
    private static Dictionary<long, long> AttributeToSnapshots(Dictionary<UsageKey, long> counts, ulong[] snapshots)
    {
        Dictionary<long, long> bytesBySnapshot = [];
        foreach ((UsageKey key, long bytes) in counts.Where(static count => count.Key.Snapshot != ObjectId.Head))
        {
            // A clone that is older than all snapshots is about to be trimmed, and counts only toward the total.
            int found = Array.BinarySearch(snapshots, key.Snapshot);
            int newestServed = found >= 0 ? found : ~found - 1;
            if (newestServed >= 0)
            {
                long snapshot = (long)snapshots[newestServed];
                bytesBySnapshot[snapshot] = bytesBySnapshot.GetValueOrDefault(snapshot) + bytes;
            }
        }

        return bytesBySnapshot;
    }
}
