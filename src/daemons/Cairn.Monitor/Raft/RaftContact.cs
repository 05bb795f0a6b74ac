namespace Cairn.Monitor.Raft;

/// <summary>A period during which this monitor has replicated to a member without interruption.</summary>
/// <param name="Term">The term in which this monitor is the leader.</param>
/// <param name="Number">A number that changes whenever the member stops or starts to answer.</param>
internal sealed record RaftContact(MonitorPeer Peer, long Term, long Number);
