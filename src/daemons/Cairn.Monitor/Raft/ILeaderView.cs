namespace Cairn.Monitor.Raft;

/// <summary>
/// What a monitor knows about the leader. It lets tests route requests in simulated time, in which Raft cannot run.
/// </summary>
internal interface ILeaderView
{
    /// <summary>The leader as far as this monitor knows, or null if there is none.</summary>
    MonitorPeer? Leader { get; }

    /// <summary>
    /// A token that is canceled when <see cref="Leader"/> changes. Read this token before reading the leader.
    /// </summary>
    CancellationToken LeaderChangeToken { get; }

    /// <summary>
    /// Whether this monitor believes that it is the leader. Only a read barrier or a commit proves it.
    /// </summary>
    bool IsLeader { get; }
}
