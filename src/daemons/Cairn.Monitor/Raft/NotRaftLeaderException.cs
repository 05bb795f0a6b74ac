namespace Cairn.Monitor.Raft;

/// <summary>
/// This monitor is not the leader, or lost leadership before the change was known to be committed. The caller should
/// retry at the leader with the same ID.
/// </summary>
internal sealed class NotRaftLeaderException(string message) : Exception(message);
