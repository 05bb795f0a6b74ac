namespace Cairn.Store.Wal;

/// <summary>An encoded transaction as it is stored in the WAL.</summary>
/// <param name="Record">
/// The record's bytes. Like the blocks, they are valid only while the entry is being visited.
/// </param>
/// <param name="Blocks">The batch's data blocks, starting with this transaction's first block.</param>
/// <param name="Slot">
/// The slot of the segment that serves as this WAL file, or null if the file is not a segment.
/// </param>
/// <param name="Position">The offset of the blocks in the file.</param>
internal readonly record struct WalEntry(
    ulong Sequence,
    ReadOnlyMemory<byte> Record,
    ReadOnlyMemory<byte> Blocks,
    int? Slot,
    int Position
);
