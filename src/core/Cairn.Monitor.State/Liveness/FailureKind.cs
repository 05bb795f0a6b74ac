namespace Cairn.Monitor.State.Liveness;

/// <summary>What a reporter saw of a peer.</summary>
public enum FailureKind
{
    /// <summary>No answer to heartbeats.</summary>
    NoAnswer,

    /// <summary>Connections are refused: the host answers, and says that the process is gone.</summary>
    ProcessGone,

    /// <summary>The reporter says that connections are refused, and the leader's own was refused as well.</summary>
    ProcessSeenGone,

    /// <summary>The peer answers again.</summary>
    StillAlive,
}
