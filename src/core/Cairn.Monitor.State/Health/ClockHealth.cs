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
    /// <summary>Raises MON_CLOCK_SKEW if any clock differs from the leader's by more than the allowed drift.</summary>
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        List<ClockSkew> clocks = GetClockSkews(input);
        ClockSkew[] skewed = [.. clocks.Where(clock => Math.Abs(clock.AheadMs) > input.ClockDriftAllowedMs)];
        if (skewed.Length == 0)
        {
            return;
        }

        List<string> detail = [.. skewed.Select(static clock => clock.Describe())];
        if (skewed.Length > 1 && skewed.Length == clocks.Count)
        {
            detail.Add("all other clocks differ from the leader's, so the leader's clock may be wrong");
        }

        string names = string.Join(", ", skewed.Select(static clock => clock.Name));
        string summary = $"clock skew detected on {names}";
        checks.Add("MON_CLOCK_SKEW", HealthSeverity.HealthWarn, summary, (ulong)skewed.Length, detail);
    }

    /// <summary>Returns the skew of each other monitor, and of each host that has an up OSD.</summary>
    private static List<ClockSkew> GetClockSkews(HealthInput input)
    {
        List<ClockSkew> clocks = [];
        var monitorsByName = input.MonitorClockSkewMs.OrderBy(static monitor => monitor.Key, StringComparer.Ordinal);
        foreach ((string name, long aheadMs) in monitorsByName)
        {
            clocks.Add(new ClockSkew($"mon.{name}", Members: "", aheadMs));
        }

        // The OSDs of one host share a clock. Each reports only a lower bound on its skew, because it discounts the
        // network latency. The report with the largest magnitude is therefore the closest to the truth.
        var hosts = input.GetUpOsdStats().GroupBy(stat => GetHostLabel(input.Map, stat.Osd));
        foreach (IGrouping<string, OsdStat> host in hosts)
        {
            OsdStat bestReport = host.OrderByDescending(static stat => Math.Abs(stat.ClockAheadMs)).First();
            string osds = string.Join(", ", host.Select(static stat => $"osd.{stat.Osd}"));
            clocks.Add(new ClockSkew(host.Key, Members: $" ({osds})", bestReport.ClockAheadMs));
        }

        return clocks;
    }

    /// <summary>Returns a label such as "host h1", or the OSD's own name if it is not under a host.</summary>
    private static string GetHostLabel(OsdMap map, int osd)
    {
        int? hostType = map.Crush.FindType("host");
        int? host = hostType is null ? null : map.Crush.Tree.FindAncestorOfType(osd, hostType.Value);
        return host is null ? $"osd.{osd}" : $"host {map.Crush.Tree.GetName(host.Value)}";
    }

    /// <param name="Name">The monitor or host that has the clock.</param>
    /// <param name="Members">For a host, a phrase that lists its OSDs. It is empty for a monitor.</param>
    /// <param name="AheadMs">How far the clock is ahead of the leader's. It is negative if the clock is behind.</param>
    private readonly record struct ClockSkew(string Name, string Members, long AheadMs)
    {
        public string Describe()
        {
            double seconds = Math.Abs(AheadMs) / 1000.0;
            string direction = AheadMs > 0 ? "ahead of" : "behind";
            return string.Create(
                CultureInfo.InvariantCulture,
                $"{Name}{Members}: clock is {seconds:0.###} s {direction} the leader's"
            );
        }
    }
}
