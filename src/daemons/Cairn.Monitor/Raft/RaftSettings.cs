using Cairn.Messaging;
using Cairn.Messaging.Security;

namespace Cairn.Monitor.Raft;

/// <param name="Self">This monitor: where it listens.</param>
/// <param name="Directory">Of log and snapshots.</param>
/// <param name="Members">The configuration file's: they count only until the monitors' state has some.</param>
/// <param name="ElectionTimeoutMs">
/// Silence of the leader after which others stand for election, at the earliest; less than twice that for all.
/// </param>
/// <param name="IsNew">It does not stand for election, and votes only as it is told to, before <see cref="RaftNode.StandAsync"/>.</param>
internal sealed record RaftSettings(
    MonitorPeer Self, string Directory, IReadOnlyList<MonitorPeer> Members, int ElectionTimeoutMs, bool IsNew)
{
    /// <summary>Whose certificate counts: one that was removed still has its key.</summary>
    public Func<Credential, bool> IsPeer { get; init; } = static peer => peer.Name.Type == EntityType.Monitor;

    /// <summary>
    /// Each monitor has a time of its own, far enough from the others'. Of two that stand at the same moment neither wins, and an election
    /// that waits for a monitor that hangs takes as long again.
    /// </summary>
    /// <returns>
    /// The times between which it chooses one; another after each election that it lost. So two whose times came to be
    /// close, as monitors came and went, part again.
    /// </returns>
    public (int Lower, int Upper) OwnElectionTimeoutMs(IReadOnlyList<MonitorPeer> members)
    {
        int rank = members.Count(m => string.CompareOrdinal(m.Name, Self.Name) < 0);
        int count = Math.Max(members.Count, rank + 1);
        int own = ElectionTimeoutMs + (ElectionTimeoutMs * ((2 * rank) + 1) / (2 * count));
        return (own, own + (ElectionTimeoutMs / (4 * count)));
    }
}
