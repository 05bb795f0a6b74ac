using Cairn.Maps;

namespace Cairn.Monitor.State.Health;

/// <summary>The reason that a daemon gave for stopping.</summary>
/// <param name="Epoch">The newest epoch at that time. The reason is obsolete once the OSD has come up in a later one.</param>
/// <param name="AtUnixMs">When, for people.</param>
public sealed record LastWord(string Reason, Epoch Epoch, long AtUnixMs);
