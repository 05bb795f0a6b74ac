using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Namespaces;

namespace Cairn.Monitor.State.Health;

internal static class SnapshotHealth
{
    /// <summary>Each snapshot takes about four bytes in every full map, and an unbounded schedule adds them without end.</summary>
    private const int ManyFrom = 100_000;

    private const int NamedMax = 10;

    public static void Check(HealthInput input, HealthChecks checks)
    {
        long count = input.Map.Snapshots.Values.Sum(static s => (long)s.Count);
        if (count > ManyFrom)
        {
            IEnumerable<KeyValuePair<NamespaceId, SnapshotSet>> most =
                input.Map.Snapshots.OrderByDescending(static s => s.Value.Count).Take(NamedMax);
            checks.Add(
                "SNAPSHOTS_MANY",
                HealthSeverity.HealthWarn,
                $"{count} snapshots: remove those that nobody needs",
                (ulong)count,
                [.. most.Select(s => $"{NamespaceChecks.Describe(input.Map, s.Key)} has {s.Value.Count}")]);
        }
    }
}
