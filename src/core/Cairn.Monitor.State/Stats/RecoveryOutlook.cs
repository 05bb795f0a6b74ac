namespace Cairn.Monitor.State.Stats;

/// <summary>What recovery and backfill have yet to do.</summary>
/// <param name="Bytes">About how much is still to be copied.</param>
/// <param name="LeftMs">About how long that takes. Null: it has only just begun, or it stands still.</param>
public sealed record RecoveryOutlook(ulong Bytes, long? LeftMs);
