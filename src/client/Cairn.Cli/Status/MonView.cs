using Cairn.Hosting;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Status;

internal sealed record MonView(string Leader, ulong Term, IReadOnlyList<MonView.Monitor> Monitors, ulong CommitIndex, string AnsweredBy)
{
    /// <param name="Answers">Whether it is there; null: not asked, since a leader tells of them all.</param>
    internal sealed record Monitor(string Name, string Address, string RaftAddress, bool InQuorum, bool Joining, bool? Answers = null);

    /// <summary>Adds what each monitor says about itself. Without a leader, none of them knows the state of all.</summary>
    public MonView With(QuorumPresence presence) => this with
    {
        Monitors = [.. Monitors.Select(m => m with
        {
            Answers = presence.Monitors.Any(p => p.Answers && (p.Name == m.Name || p.Address == m.Address)),
        })],
    };

    public static MonView Of(MonStatReply reply) => new(
        reply.Leader,
        reply.Term,
        [.. reply.Monitors.Select(m => new Monitor(m.Name, m.Address, m.RaftAddress, m.InQuorum, m.Joining))],
        reply.CommitIndex,
        reply.AnsweredBy);

    /// <summary>"3 daemons, quorum a,b,c (leader a, term 4)".</summary>
    internal string Sentence
    {
        get
        {
            string missing = Names(inQuorum: false);
            return $"{Monitors.Count(m => !m.Joining)} daemons, quorum {Names(inQuorum: true)} "
                + $"({(Leader.Length > 0 ? $"leader {Leader}, term {Term}" : "no leader")})"
                + (missing.Length > 0 ? $", out of quorum: {missing}" : "")
                + string.Concat(Monitors.Where(static m => m.Joining).Select(static m => $", joining: {m.Name}"));
        }
    }

    private string Names(bool inQuorum) => string.Join(',', Monitors.Where(m => m.InQuorum == inQuorum && !m.Joining).Select(m => m.Name));
}
