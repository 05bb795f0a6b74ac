using Cairn.Monitor.State;

namespace Cairn.Monitor.Raft;

/// <summary>The state after a certain log entry.</summary>
internal sealed record AppliedPoint(MonitorState State, long Index, long Term);
