using Cairn.Common;
using Cairn.Maps.Monitors;
using Cairn.Security;

namespace Cairn.Monitor.Raft;

/// <summary>The settings with which a <see cref="RaftNode"/> is created.</summary>
/// <param name="Self">This monitor and the addresses that it listens on.</param>
/// <param name="Directory">The directory of the log and snapshots.</param>
/// <param name="Members">
/// The members in the configuration file. They are used only until the monitors' state has members.
/// </param>
/// <param name="ElectionTimeoutMs">
/// How long the leader must be silent before another monitor stands for election. Every monitor's own timeout is less
/// than twice this, except while <see cref="ElectionPacer"/> stretches it.
/// </param>
/// <param name="IsNew">
/// Whether the monitor is new. Until <see cref="RaftNode.EnableElectionsAsync"/> is called, a new monitor does not
/// stand for election and votes only for the allowed candidates.
/// </param>
internal sealed record RaftSettings(
    MonitorPeer Self,
    string Directory,
    IReadOnlyList<MonitorPeer> Members,
    int ElectionTimeoutMs,
    bool IsNew
)
{
    public static readonly TimeSpan DefaultRequestTimeout = TimeSpan.FromSeconds(5);

    /// <summary>
    /// The time that a request normally may take. The entire backlog of a lagging follower is sent in one request. With
    /// DotNext's default limit (the election timeout), it would be canceled and restarted forever.
    /// </summary>
    public TimeSpan RequestTimeout { get; init; } = DefaultRequestTimeout;

    /// <summary>
    /// The time that a request may take during a slow election, and in the term of its winner. A follower needs three
    /// syncs to append entries, and may first have to finish three others.
    /// </summary>
    public TimeSpan SlowRequestTimeout { get; init; } = TimeSpan.FromSeconds(20);

    /// <summary>Whether a certificate is accepted. A removed monitor still has its key.</summary>
    public Func<Credential, bool> IsPeer { get; init; } = static peer => peer.Name.Type == EntityType.Monitor;

    /// <summary>Replaces outdated addresses in the monitor map.</summary>
    public Func<MonitorMap, MonitorMap> Relocate { get; init; } = static map => map;

    /// <summary>
    /// The timeout for connecting to a peer. An election waits up to twice this long for a hung monitor.
    /// </summary>
    public TimeSpan ConnectTimeout => TimeSpan.FromMilliseconds(ElectionTimeoutMs / 2);

    /// <summary>
    /// How long the connection of a late handshake is kept. That covers the pause between two elections. It is no
    /// longer, because an election would wait for the peer of an old connection if that had hung in the meantime.
    /// </summary>
    public TimeSpan UnclaimedConnectionLifetime => TimeSpan.FromMilliseconds(4 * ElectionTimeoutMs);

    /// <summary>
    /// Gives each monitor its own election timeout, well apart from the others'. If two stand at the same moment,
    /// neither wins, and an election that waits for a hung monitor takes twice as long.
    /// </summary>
    /// <returns>
    /// The range from which the monitor picks a new timeout after each lost election. This separates two monitors whose
    /// timeouts have become close through membership changes.
    /// </returns>
    public (int Lower, int Upper) GetElectionTimeoutRange(IReadOnlyList<MonitorPeer> members)
    {
        int rank = members.Count(member => string.CompareOrdinal(member.Name, Self.Name) < 0);
        int slots = Math.Max(members.Count, rank + 1);

        // The span from one to two election timeouts is divided into a slot for each monitor, in order of name. A
        // monitor's range starts in the middle of its slot and covers a quarter of the slot.
        int middleOfSlot = ElectionTimeoutMs * ((2 * rank) + 1) / (2 * slots);
        int quarterSlot = ElectionTimeoutMs / (4 * slots);
        int lower = ElectionTimeoutMs + middleOfSlot;
        return (lower, lower + quarterSlot);
    }
}
