using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Hosts whose wall clocks differ from the leader's. No decision goes by them, but certificates, and the times that people compare, do.
/// </summary>
internal static class ClockHealth
{
    private const string Help =
        "on that host, 'timedatectl' tells whether the clock is synchronised, 'timedatectl set-ntp true' sees to it, "
        + "and 'chronyc makestep' sets it at once";

    public static void Check(HealthInput input, HealthChecks checks)
    {
        List<Clock> all =
        [
            .. input.MonitorsAheadMs.OrderBy(static m => m.Key, StringComparer.Ordinal)
                .Select(static m => new Clock($"mon.{m.Key}", "", m.Value)),
        ];

        // The OSDs of one host share a clock. The report that arrived fastest measures its offset best, and that is the one with the
        // largest certain difference.
        all.AddRange(input.Stats.Osds
            .Where(s => input.Map.IsUp(new OsdId(s.Osd)))
            .GroupBy(s => HostOf(input.Map, s.Osd))
            .Select(static host => new Clock(
                host.Key,
                $" ({string.Join(", ", host.Select(static s => $"osd.{s.Osd}"))})",
                host.MaxBy(static s => Math.Abs(s.ClockAheadMs))!.ClockAheadMs)));
        Clock[] off = [.. all.Where(c => Math.Abs(c.AheadMs) > input.ClockDriftAllowedMs)];
        if (off.Length == 0)
        {
            return;
        }

        List<string> detail = [.. off.Select(static c => $"{c.Who}{c.Members}: its clock is {c.Difference} that of the leading monitor")];
        if (off.Length > 1 && off.Length == all.Count)
        {
            detail.Add("all others differ from the leading monitor ('cairn mon stat' names it): its own clock may be the wrong one");
        }

        detail.Add(Help);
        string summary = $"clock skew detected on {string.Join(", ", off.Select(static c => c.Who))}";
        checks.Add("MON_CLOCK_SKEW", HealthSeverity.HealthWarn, summary, (ulong)off.Length, detail);
    }

    private static string HostOf(OsdMap map, int osd) =>
        map.Crush.FindType("host") is int host && map.Crush.Tree.AncestorOfType(osd, host) is int bucket
            ? $"host {map.Crush.Tree.NameOf(bucket)}"
            : $"osd.{osd}";

    private readonly record struct Clock(string Who, string Members, long AheadMs)
    {
        public string Difference =>
            string.Create(CultureInfo.InvariantCulture, $"{Math.Abs(AheadMs) / 1000.0:0.###} s {(AheadMs > 0 ? "ahead of" : "behind")}");
    }
}
