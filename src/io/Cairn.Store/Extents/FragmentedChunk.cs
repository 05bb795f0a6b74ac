using Cairn.Objects;

namespace Cairn.Store.Extents;

/// <summary>A chunk of a head or a clone that has more than <see cref="Chunk.MaxExtents"/> extents.</summary>
internal readonly record struct FragmentedChunk(ObjectId Object, uint Number);
