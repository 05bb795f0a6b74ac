namespace Cairn.Monitor.State;

/// <summary>A health check that an administrator has muted.</summary>
/// <param name="UntilUnixMs">0: without end.</param>
/// <param name="Sticky">Whether the mute stays when the check clears and comes back.</param>
public sealed record HealthMute(long UntilUnixMs, bool Sticky);
