using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Monitor.State.Keys;

/// <summary>
/// A monitor learns of a revocation only from the Raft log. One that is down or cut off therefore still accepts entries
/// from the thief of another monitor's key, and could spread them if it were elected. Only its removal prevents that.
/// </summary>
public static class AbsentMonitorWarning
{
    /// <summary>Returns the monitors, as entity names, that have lost a key between two maps.</summary>
    public static string[] FindRevokedMonitors(OsdMap before, OsdMap after)
    {
        RevocationList old = before.Revocations;
        RevocationList current = after.Revocations;
        if (ReferenceEquals(old, current))
        {
            return [];
        }

        IEnumerable<string> whole = current.Generations.Except(old.Generations).Select(static entry => entry.Key);
        IEnumerable<string> single = current.Keys.Except(old.Keys).Select(static key => key.Entity);
        return [.. whole.Union(single).Where(static entity => entity.StartsWith("mon.", StringComparison.Ordinal))];
    }

    /// <summary>Returns the suffix for the result of a command, which is empty if all other monitors are present.</summary>
    /// <param name="revoked">The result of <see cref="FindRevokedMonitors"/>.</param>
    /// <param name="reachable">The names of the monitors that follow the leader.</param>
    public static string Format(OsdMap map, string[] revoked, string[] reachable)
    {
        IEnumerable<string> members = map.Monitors.Members.Select(static member => member.Name);
        string[] absent = [.. members.Except(reachable).Where(name => !revoked.Contains($"mon.{name}"))];
        if (absent.Length == 0)
        {
            return "";
        }

        string commands = string.Join(" and ", absent.Select(static name => $"'cairn mon rm {name}'"));
        return "; the monitors that are out of the quorum still accept the revoked key, "
            + $"so if it was stolen, run {commands} before they return";
    }
}
