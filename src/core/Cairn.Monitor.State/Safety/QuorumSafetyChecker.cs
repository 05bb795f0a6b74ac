namespace Cairn.Monitor.State.Safety;

/// <summary>Checks whether a set of monitors can stop at the same time and still leave a majority.</summary>
public static class QuorumSafetyChecker
{
    /// <summary>
    /// Returns whether a majority remains when the given monitors stop. Stopping monitors that are already out of the
    /// quorum is always safe.
    /// </summary>
    /// <param name="members">The names of all monitors.</param>
    /// <param name="inQuorum">The monitors that the leader can reach, including itself.</param>
    public static SafetyVerdict Check(
        IReadOnlyCollection<string> members,
        IEnumerable<string> inQuorum,
        IReadOnlyCollection<string> stopping
    )
    {
        string[] present = [.. inQuorum.Order(StringComparer.Ordinal)];
        string[] remaining = [.. present.Except(stopping)];
        int needed = (members.Count / 2) + 1;
        bool isQuorumUnchanged = remaining.Length == present.Length;
        if (remaining.Length >= needed || isQuorumUnchanged)
        {
            return SafetyVerdict.Safe;
        }

        IEnumerable<string> absent = members.Except(present).Order(StringComparer.Ordinal);
        return SafetyVerdict.CreateUnsafe(
            ErrorCode.QuorumAtRisk,
            $"quorum would be lost: it requires {needed} of {members.Count} monitor(s), "
                + $"but {DescribeRemaining(remaining)} would remain",
            [.. absent.Select(name => $"mon.{name} is already out of quorum")]
        );
    }

    private static string DescribeRemaining(string[] remaining)
    {
        if (remaining.Length == 0)
        {
            return "none";
        }

        string names = string.Join(", ", remaining.Select(name => $"mon.{name}"));
        return $"only {names}";
    }
}
