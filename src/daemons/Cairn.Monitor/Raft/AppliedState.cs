using Cairn.Monitor.State;

namespace Cairn.Monitor.Raft;

/// <summary>The state after a given log entry, with that entry's index and term.</summary>
internal sealed record AppliedState(MonitorState State, long Index, long Term);
