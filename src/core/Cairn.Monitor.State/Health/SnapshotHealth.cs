using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Namespaces;

namespace Cairn.Monitor.State.Health;

internal static class SnapshotHealth
{
    /// <summary>
    /// Each snapshot takes about four bytes in every full map, and an unbounded schedule keeps adding them.
    /// </summary>
    private const int WarningThreshold = 100_000;

    private const int MaxListed = 10;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        long count = input.Map.Snapshots.Values.Sum(static s => (long)s.Count);
        if (count > WarningThreshold)
        {
            IEnumerable<KeyValuePair<NamespaceId, SnapshotSet>> most = input
                .Map.Snapshots.OrderByDescending(static s => s.Value.Count)
                .Take(MaxListed);
            checks.Add(
                "TOO_MANY_SNAPSHOTS",
                HealthSeverity.HealthWarn,
                $"too many snapshots ({count}); remove those that are no longer needed",
                (ulong)count,
                [
                    .. most.Select(s =>
                        $"{NamespaceValidator.FormatName(input.Map, s.Key)} has {s.Value.Count} snapshot(s)"
                    ),
                ]
            );
        }
    }
}
