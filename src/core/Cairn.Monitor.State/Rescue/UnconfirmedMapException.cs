namespace Cairn.Monitor.State.Rescue;

/// <summary>Not all sources of a monitor recovery have a map that it needs, and none of those that do is trusted.</summary>
public sealed class UnconfirmedMapException(string message) : Exception(message);
