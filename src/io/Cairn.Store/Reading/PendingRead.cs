using Cairn.Store.Catalog;

namespace Cairn.Store.Reading;

/// <summary>A read whose buffer has the data that was in memory, and still lacks the pieces that are on disk.</summary>
/// <param name="Onode">The object that is read.</param>
/// <param name="Buffer">The result.</param>
/// <param name="Memory">The memory of the result, including the spare space after it.</param>
/// <param name="Count">The length of the result.</param>
/// <param name="Pieces">The pieces that must come from the disk.</param>
/// <param name="MayBeRepeated">Whether the range may have been read from the disk recently.</param>
internal readonly record struct PendingRead(
    Onode Onode,
    StoreBuffer Buffer,
    Memory<byte> Memory,
    int Count,
    List<ExtentRead> Pieces,
    bool MayBeRepeated
);
