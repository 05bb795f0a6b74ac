using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Namespaces;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports that the cluster has too many snapshots, and lists the namespaces that have the most.</summary>
internal static class SnapshotHealth
{
    /// <summary>
    /// Each snapshot takes about four bytes in every full map, and an unbounded schedule keeps adding them.
    /// </summary>
    private const int WarningThreshold = 100_000;

    private const int MaxListed = 10;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        long count = input.Map.Snapshots.Values.Sum(static snapshots => (long)snapshots.Count);
        if (count <= WarningThreshold)
        {
            return;
        }

        List<string> detail = [];
        var largestFirst = input.Map.Snapshots.OrderByDescending(static entry => entry.Value.Count);
        foreach ((NamespaceId id, SnapshotSet snapshots) in largestFirst.Take(MaxListed))
        {
            detail.Add($"{NamespaceValidator.FormatName(input.Map, id)} has {snapshots.Count} snapshot(s)");
        }

        string summary = $"too many snapshots ({count})";
        checks.Add("TOO_MANY_SNAPSHOTS", HealthSeverity.HealthWarn, summary, (ulong)count, detail);
    }
}
