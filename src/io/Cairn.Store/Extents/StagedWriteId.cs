namespace Cairn.Store.Extents;

/// <summary>
/// Identifies the data of one small write by the transaction's WAL sequence number and the index of the write within
/// it.
/// </summary>
internal readonly record struct StagedWriteId(ulong Sequence, int WriteIndex);
