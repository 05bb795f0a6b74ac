using Cairn.Maps.Monitors;

namespace Cairn.Monitor.State.Membership;

/// <summary>
/// Decides whether the membership may change now. After each change, a majority of the voting monitors must be reachable.
/// </summary>
public static class MemberJudge
{
    /// <param name="inQuorum">The names of the monitors that the leader can reach, including itself.</param>
    /// <returns>Why not; null: it may go.</returns>
    public static string? ObjectionToRemoval(MonitorMap monitors, string name, IReadOnlyCollection<string> inQuorum)
    {
        int left = monitors.Members.Count(m => m.Name != name);
        int reached = monitors.Members.Count(m => m.Name != name && inQuorum.Contains(m.Name));
        string there = reached switch
        {
            0 => "none is",
            1 => "only 1 is",
            _ => $"only {reached} are",
        };
        return left == 0 ? $"mon.{name} is the only monitor"
            : reached > left / 2 ? null
            : $"without mon.{name} there would be no quorum: "
                + $"of the other {left} monitors {there} in reach ({Out(monitors, name, inQuorum)})";
    }

    /// <summary>The joining monitor itself counts as reachable.</summary>
    public static string? ObjectionToJoining(MonitorMap monitors, IReadOnlyCollection<string> inQuorum)
    {
        int all = monitors.Members.Length + 1;
        int reached = monitors.Members.Count(m => inQuorum.Contains(m.Name)) + 1;
        return reached > all / 2 ? null : $"another monitor would have to wait for those out of the quorum ({Out(monitors, "", inQuorum)})";
    }

    private static string Out(MonitorMap monitors, string but, IReadOnlyCollection<string> inQuorum) =>
        string.Join(", ", monitors.Members
            .Where(m => m.Name != but && !inQuorum.Contains(m.Name))
            .Select(static m => $"no answer from mon.{m.Name}"));
}
