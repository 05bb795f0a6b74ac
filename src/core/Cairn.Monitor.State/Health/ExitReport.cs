using Cairn.Maps;

namespace Cairn.Monitor.State.Health;

/// <summary>The reason that a daemon reported for exiting.</summary>
/// <param name="Epoch">
/// The latest epoch at the time of the exit. The report is obsolete once the OSD has come up in a later epoch.
/// </param>
/// <param name="AtUnixMs">The time of the exit, for display.</param>
public sealed record ExitReport(string Reason, Epoch Epoch, long AtUnixMs);
