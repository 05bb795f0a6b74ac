using Cairn.Hosting;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Status;

internal sealed record MonStatView(
    string Leader, ulong Term, IReadOnlyList<MonStatView.Monitor> Monitors, ulong CommitIndex, string AnsweredBy)
{
    /// <param name="Reachable">
    /// Whether the monitor responded to a probe. Null if it was not probed, because the leader reports on all monitors.
    /// </param>
    internal sealed record Monitor(string Name, string Address, string RaftAddress, bool InQuorum, bool Joining, bool? Reachable = null);

    /// <summary>Adds the result of probing each monitor. Without a leader, no monitor knows the state of all the others.</summary>
    public MonStatView WithProbeResult(QuorumProbeResult probeResult) => this with
    {
        Monitors = [.. Monitors.Select(m => m with
        {
            Reachable = probeResult.Monitors.Any(p => p.IsReachable && (p.Name == m.Name || p.Address == m.Address)),
        })],
    };

    public static MonStatView From(MonStatReply reply) => new(
        reply.Leader,
        reply.Term,
        [.. reply.Monitors.Select(m => new Monitor(m.Name, m.Address, m.RaftAddress, m.InQuorum, m.Joining))],
        reply.CommitIndex,
        reply.AnsweredBy);

    /// <summary>A one-line summary, such as "3 daemons, quorum a,b,c (leader a, term 4)".</summary>
    internal string Summary
    {
        get
        {
            string missing = JoinNames(inQuorum: false);
            return $"{Monitors.Count(m => !m.Joining)} daemons, quorum {JoinNames(inQuorum: true)} "
                + $"({(Leader.Length > 0 ? $"leader {Leader}, term {Term}" : "no leader")})"
                + (missing.Length > 0 ? $", out of quorum: {missing}" : "")
                + string.Concat(Monitors.Where(static m => m.Joining).Select(static m => $", joining: {m.Name}"));
        }
    }

    private string JoinNames(bool inQuorum) =>
        string.Join(',', Monitors.Where(m => m.InQuorum == inQuorum && !m.Joining).Select(m => m.Name));
}
