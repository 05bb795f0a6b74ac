namespace Cairn.Monitor.State.Stats;

/// <summary>The remaining recovery and backfill work.</summary>
/// <param name="Bytes">The estimated number of bytes still to be copied.</param>
/// <param name="RemainingMs">
/// The estimated remaining time, or null if recovery has only just started or is stalled.
/// </param>
public sealed record RecoveryEstimate(ulong Bytes, long? RemainingMs);
