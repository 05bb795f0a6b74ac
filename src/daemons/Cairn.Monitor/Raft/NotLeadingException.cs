namespace Cairn.Monitor.Raft;

/// <summary>
/// This monitor does not lead, or lost the lead before it knew the change to be committed. Ask the leader, with the same id.
/// </summary>
internal sealed class NotLeadingException(string message) : Exception(message);
