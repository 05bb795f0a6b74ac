namespace Cairn.Monitor.State.Safety;

/// <summary>Checks whether a set of monitors can stop at the same time and still leave a majority.</summary>
public static class QuorumSafetyChecker
{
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
        return remaining.Length >= needed || remaining.Length == present.Length
            ? SafetyVerdict.Safe
            : SafetyVerdict.CreateUnsafe(
                ErrorCode.QuorumAtRisk,
                $"quorum would be lost: it requires {needed} of {members.Count} monitor(s), "
                    + $"but {(remaining.Length == 0 ? "" : "only ")}{FormatNames(remaining)} would remain",
                [
                    .. members
                        .Except(present)
                        .Order(StringComparer.Ordinal)
                        .Select(m => $"mon.{m} is already out of quorum"),
                ]
            );
    }

    private static string FormatNames(string[] remaining) =>
        remaining.Length == 0 ? "none" : string.Join(", ", remaining.Select(m => $"mon.{m}"));
}
