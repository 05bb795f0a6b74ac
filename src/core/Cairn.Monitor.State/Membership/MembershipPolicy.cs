using Cairn.Maps.Monitors;

namespace Cairn.Monitor.State.Membership;

/// <summary>
/// Decides whether the membership can change now. After each change, a majority of the voting monitors must be
/// reachable.
/// </summary>
public static class MembershipPolicy
{
    /// <summary>Checks that a majority of the remaining monitors is reachable if one is removed.</summary>
    /// <param name="inQuorum">The names of the monitors that the leader can reach, including itself.</param>
    /// <returns>The reason why the monitor cannot be removed, or null if it can.</returns>
    public static string? ValidateRemoval(MonitorMap monitors, string name, IReadOnlyCollection<string> inQuorum)
    {
        int remaining = monitors.Members.Count(m => m.Name != name);
        if (remaining == 0)
        {
            return $"mon.{name} is the only monitor and cannot be removed";
        }

        int reachable = monitors.Members.Count(m => m.Name != name && inQuorum.Contains(m.Name));
        if (reachable > remaining / 2)
        {
            return null;
        }

        string reachableText = reachable switch
        {
            0 => "none is",
            1 => "only 1 is",
            _ => $"only {reachable} are",
        };
        return $"removing mon.{name} would break quorum: of the other {remaining} monitor(s), "
            + $"{reachableText} reachable ({FormatUnreachable(monitors, name, inQuorum)})";
    }

    /// <summary>
    /// Returns the reason why a monitor cannot join now, or null. The joining monitor itself counts as reachable.
    /// </summary>
    public static string? ValidateJoin(MonitorMap monitors, IReadOnlyCollection<string> inQuorum)
    {
        int all = monitors.Members.Length + 1;
        int reachable = monitors.Members.Count(m => inQuorum.Contains(m.Name)) + 1;
        if (reachable > all / 2)
        {
            return null;
        }

        string unreachable = FormatUnreachable(monitors, excluded: "", inQuorum);
        return $"adding a monitor while others are down would break quorum ({unreachable})";
    }

    private static string FormatUnreachable(MonitorMap monitors, string excluded, IReadOnlyCollection<string> inQuorum)
    {
        var unreachable = monitors.Members.Where(m => m.Name != excluded && !inQuorum.Contains(m.Name));
        return string.Join(", ", unreachable.Select(static m => $"mon.{m.Name} is not responding"));
    }
}
