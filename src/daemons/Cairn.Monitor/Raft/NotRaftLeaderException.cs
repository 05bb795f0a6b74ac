namespace Cairn.Monitor.Raft;

/// <summary>
/// This monitor is not the leader, or lost leadership before the change was known to be committed. The caller should
/// send the same request to the leader, including the session of a command.
/// </summary>
internal sealed class NotRaftLeaderException(string message) : Exception(message);
