namespace Cairn.Monitor.State.Safety;

/// <summary>Decides whether some monitors may all stop at once, and still leave a majority.</summary>
public static class QuorumJudge
{
    /// <param name="members">Names of all monitors.</param>
    /// <param name="inQuorum">The monitors that the leader can reach, including itself.</param>
    public static Verdict Judge(IReadOnlyCollection<string> members, IEnumerable<string> inQuorum, IReadOnlyCollection<string> stopping)
    {
        string[] present = [.. inQuorum.Order(StringComparer.Ordinal)];
        string[] left = [.. present.Except(stopping)];
        int needed = (members.Count / 2) + 1;
        return left.Length >= needed || left.Length == present.Length
            ? Verdict.Yes
            : Verdict.No(
                ErrorCode.QuorumAtRisk,
                $"there would be no quorum: {Names(left)} of {members.Count} monitors would be left, {needed} are needed",
                [.. members.Except(present).Order(StringComparer.Ordinal).Select(m => $"mon.{m} is out of the quorum already")]);
    }

    private static string Names(string[] left) => left.Length == 0 ? "none" : string.Join(", ", left.Select(m => $"mon.{m}"));
}
