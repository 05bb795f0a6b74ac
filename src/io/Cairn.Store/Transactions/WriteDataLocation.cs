using Cairn.Store.Extents;
using Cairn.Store.Staging;

namespace Cairn.Store.Transactions;

/// <summary>The location of one write's data: either staged in its entirety, or stored in pieces in segments.</summary>
internal readonly record struct WriteDataLocation(StagedBlob? Staged, IReadOnlyList<AllocatedExtent> Pieces)
{
    public static WriteDataLocation Empty { get; } = new(null, []);
}

/// <param name="Chunk">The chunk of the object that the extent belongs to.</param>
internal readonly record struct AllocatedExtent(uint Chunk, Extent Extent);
