using Cairn.Objects.Transactions;
using Cairn.Store.Staging;

namespace Cairn.Store.Transactions;

/// <summary>A write with data: either a staged write, or a bulk write split into pieces.</summary>
internal readonly record struct PreparedWrite(
    WriteData Write,
    StagedBlob? Staged,
    IReadOnlyList<PreparedExtent> Pieces
);

/// <summary>The part of a bulk write that falls within one chunk.</summary>
/// <param name="Offset">The offset of the piece in its chunk.</param>
/// <param name="DataOffset">The offset of the piece in the transaction's bulk data.</param>
internal readonly record struct PreparedExtent(uint Chunk, int Offset, int Length, int DataOffset, uint[] Checksums);
