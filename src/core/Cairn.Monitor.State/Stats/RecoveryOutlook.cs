namespace Cairn.Monitor.State.Stats;

/// <summary>What recovery and backfill have yet to do.</summary>
/// <param name="Bytes">An estimate of how much is still to be copied.</param>
/// <param name="LeftMs">An estimate of how long that takes. It is null if recovery has only just begun, or is stalled.</param>
public sealed record RecoveryOutlook(ulong Bytes, long? LeftMs);
