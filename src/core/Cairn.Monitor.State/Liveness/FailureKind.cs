namespace Cairn.Monitor.State.Liveness;

/// <summary>What a reporter observed about a peer.</summary>
public enum FailureKind
{
    /// <summary>The peer does not reply to heartbeats.</summary>
    NoResponse,

    /// <summary>Connections are refused: the host is reachable, but the process is not running.</summary>
    ConnectionRefused,

    /// <summary>The reporter's connections are refused, and so was the leader's own attempt.</summary>
    ExitConfirmed,

    /// <summary>The peer is replying again.</summary>
    StillAlive,
}
