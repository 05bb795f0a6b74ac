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
internal readonly record struct PreparedExtent(uint Chunk, int Offset, int Length, int DataOffset, uint[] Checksums);
