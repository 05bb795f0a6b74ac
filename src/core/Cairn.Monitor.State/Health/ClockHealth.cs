using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports hosts whose wall clocks differ from the leader's. No cluster decision depends on wall clocks, but
/// certificate validity and log timestamps do.
/// </summary>
internal static class ClockHealth
{
    private const string Advice =
        "on the affected host, check time synchronization with 'timedatectl', enable it with 'timedatectl set-ntp true', "
        + "and step the clock with 'chronyc makestep'";

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        List<ClockSkew> all =
        [
            .. input
                .MonitorClockSkewMs.OrderBy(static m => m.Key, StringComparer.Ordinal)
                .Select(static m => new ClockSkew($"mon.{m.Key}", "", m.Value)),
        ];

        // The OSDs of one host share a clock. The report with the lowest latency measures the offset best, and it is
        // the one with the largest guaranteed difference.
        all.AddRange(
            input
                .Stats.Osds.Where(s => input.Map.IsUp(new OsdId(s.Osd)))
                .GroupBy(s => GetHostLabel(input.Map, s.Osd))
                .Select(static host => new ClockSkew(
                    host.Key,
                    $" ({string.Join(", ", host.Select(static s => $"osd.{s.Osd}"))})",
                    host.MaxBy(static s => Math.Abs(s.ClockAheadMs))!.ClockAheadMs
                ))
        );
        ClockSkew[] skewed = [.. all.Where(c => Math.Abs(c.AheadMs) > input.ClockDriftAllowedMs)];
        if (skewed.Length == 0)
        {
            return;
        }

        List<string> detail =
        [
            .. skewed.Select(static c => $"{c.Name}{c.Members}: clock is {c.Difference} the leader's"),
        ];
        if (skewed.Length > 1 && skewed.Length == all.Count)
        {
            detail.Add(
                "all other clocks differ from the leader's, so the leader's clock may be wrong; "
                    + "run 'cairn mon stat' to identify the leader"
            );
        }

        detail.Add(Advice);
        string summary = $"clock skew detected on {string.Join(", ", skewed.Select(static c => c.Name))}";
        checks.Add("MON_CLOCK_SKEW", HealthSeverity.HealthWarn, summary, (ulong)skewed.Length, detail);
    }

    private static string GetHostLabel(OsdMap map, int osd) =>
        map.Crush.FindType("host") is int host && map.Crush.Tree.FindAncestorOfType(osd, host) is int bucket
            ? $"host {map.Crush.Tree.GetName(bucket)}"
            : $"osd.{osd}";

    private readonly record struct ClockSkew(string Name, string Members, long AheadMs)
    {
        public string Difference =>
            string.Create(
                CultureInfo.InvariantCulture,
                $"{Math.Abs(AheadMs) / 1000.0:0.###} s {(AheadMs > 0 ? "ahead of" : "behind")}"
            );
    }
}
