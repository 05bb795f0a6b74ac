namespace Cairn.Store.Wal;

/// <summary>A transaction as it lies in the WAL.</summary>
/// <param name="Record">The record's bytes. Like the blocks, they are valid only while the entry is being visited.</param>
/// <param name="Blocks">The batch's data blocks from the transaction's first on.</param>
/// <param name="Slot">The slot of the segment that this WAL file is, or null if it is not a segment.</param>
/// <param name="Position">Of the blocks in the file.</param>
internal readonly record struct WalEntry(ulong Sequence, ReadOnlyMemory<byte> Record, ReadOnlyMemory<byte> Blocks, int? Slot, int Position);
