namespace Cairn.Monitor.State;

/// <summary>A health check that an administrator has muted.</summary>
/// <param name="UntilUnixMs">When the mute expires, or 0 if it never does.</param>
/// <param name="Sticky">Whether the mute persists when the check clears and is raised again.</param>
public sealed record HealthMute(long UntilUnixMs, bool Sticky);
