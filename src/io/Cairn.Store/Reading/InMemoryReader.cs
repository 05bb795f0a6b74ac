using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Segments;

namespace Cairn.Store.Reading;

/// <summary>
/// Finds the data of an object that is in memory: in a staged write, in an append that is not on disk yet, or in the
/// store's cache. It describes all other data as pieces to read from disk. The caller holds the store's lock.
/// </summary>
internal sealed class InMemoryReader(EngineContext engine)
{
    /// <summary>Copies the data that is in memory, and zero-fills holes.</summary>
    /// <param name="fromDisk">The pieces that must be read from disk, or null if the result is complete.</param>
    /// <returns>False if a part of the range is marked as lost.</returns>
    public bool TryCopyFromMemory(
        Onode onode,
        ulong offset,
        Span<byte> result,
        CacheMode mode,
        out List<ExtentRead>? fromDisk
    )
    {
        fromDisk = null;
        int done = 0;
        while (done < result.Length)
        {
            ulong at = offset + (ulong)done;
            int inChunk = (int)(at % ExtentLayout.ChunkBytes);
            int length = Math.Min(result.Length - done, ExtentLayout.ChunkBytes - inChunk);
            Chunk? chunk = engine.Catalog.ResolveChunk(onode, at, at + (ulong)length);
            Span<byte> part = result.Slice(done, length);
            bool isReadable = TryCopyChunkFromMemory(chunk, inChunk, part, resultOffset: done, mode, ref fromDisk);
            if (!isReadable)
            {
                return false;
            }

            done += length;
        }

        return true;
    }

    /// <summary>
    /// Returns the parts of an object's byte range that are only on disk, or null if there are none. They will be read
    /// only to fill the cache, so their result offset is unused and left at 0.
    /// </summary>
    public List<ExtentRead>? FindUncachedExtents(Onode onode, ulong from, ulong to)
    {
        List<ExtentRead>? found = null;
        ulong at = from;
        while (at < to)
        {
            // Each iteration handles the part of the range that is in one chunk.
            int startInChunk = (int)(at % ExtentLayout.ChunkBytes);
            int endInChunk = (int)Math.Min(ExtentLayout.ChunkBytes, (ulong)startInChunk + to - at);
            Chunk? chunk = engine.Catalog.ResolveChunk(onode, at, to);
            foreach (ref readonly Extent overlapping in ChunkSlicer.FindOverlapping(chunk, startInChunk, endInChunk))
            {
                Extent extent = ChunkSlicer.Clip(overlapping, startInChunk, endInChunk);
                if (extent.IsStored && !IsInMemory(extent))
                {
                    found ??= [];
                    found.Add(CreateDiskRead(extent, resultOffset: 0));
                }
            }

            at += (ulong)(endInChunk - startInChunk);
        }

        return found;
    }

    /// <summary>
    /// Handles the part of a read that is in one chunk. It copies the extents that are in memory, zero-fills the holes,
    /// and lists the other extents in <paramref name="fromDisk"/>.
    /// </summary>
    /// <param name="chunk">The chunk, or null if the object has no data in it.</param>
    /// <param name="from">The offset of the part in the chunk.</param>
    /// <param name="destination">The place of the part in the result.</param>
    /// <param name="resultOffset">The offset of that place in the result.</param>
    /// <param name="mode">How the read uses the cache.</param>
    /// <param name="fromDisk">The pieces that must be read from disk. The list is created for the first one.</param>
    /// <returns>False if one of the extents is lost.</returns>
    private bool TryCopyChunkFromMemory(
        Chunk? chunk,
        int from,
        Span<byte> destination,
        int resultOffset,
        CacheMode mode,
        ref List<ExtentRead>? fromDisk
    )
    {
        int to = from + destination.Length;
        int previousEnd = 0;
        foreach (ref readonly Extent overlapping in ChunkSlicer.FindOverlapping(chunk, from, to))
        {
            if (overlapping.IsLost)
            {
                return false;
            }

            Extent extent = ChunkSlicer.Clip(overlapping, from, to);
            int offsetInDestination = extent.Offset - from;
            destination[previousEnd..offsetInDestination].Clear(); // The gap before the extent is a hole.

            // A staged extent's data is always in memory. A stored one is in a data file, but may be in memory too.
            Span<byte> target = destination.Slice(offsetInDestination, extent.Length);
            if (extent.IsStaged)
            {
                engine.Staging.Get(extent.Write).Data.Slice(extent.Position, extent.Length).CopyTo(target);
            }
            else if (!TryCopyStoredExtent(extent, target, mode))
            {
                fromDisk ??= new List<ExtentRead>(capacity: 1); // A small read usually has one piece.
                fromDisk.Add(CreateDiskRead(extent, resultOffset + offsetInDestination));
            }

            previousEnd = offsetInDestination + extent.Length;
        }

        destination[previousEnd..].Clear(); // Whatever follows the last extent is a hole too.
        return true;
    }

    private ExtentRead CreateDiskRead(in Extent extent, int resultOffset) =>
        new(engine.Segments[extent.Slot], engine.Segments.GetFile(extent.Slot), extent, resultOffset);

    /// <summary>Copies a stored extent from an append that is not on disk yet, or else from the cache.</summary>
    /// <returns>False if it must be read from disk.</returns>
    private bool TryCopyStoredExtent(in Extent extent, Span<byte> part, CacheMode mode)
    {
        Segment segment = engine.Segments[extent.Slot];
        PendingAppend? pending = FindPendingAppend(segment, extent);
        if (pending is not null)
        {
            // Both positions are offsets in the segment's file. The extent's data starts Skip bytes after its position.
            int start = extent.Position - pending.Position + extent.Skip;
            pending.Bytes.Slice(start, extent.Length).CopyTo(part);
            return true;
        }

        if (mode == CacheMode.Bypass)
        {
            return false;
        }

        // The cache is not searched for a large extent, except by a sequential read, which may have read it ahead.
        if (extent.Length > StoredDataReader.MaxCachedReadBytes && mode != CacheMode.Sequential)
        {
            return false;
        }

        return TryCopyFromCache(segment, extent, part, mode);
    }

    /// <summary>Copies an extent from the store's cache, one 4 KiB unit at a time.</summary>
    /// <returns>False if any unit of the extent is not cached.</returns>
    private bool TryCopyFromCache(Segment segment, in Extent extent, Span<byte> part, CacheMode mode)
    {
        // A sequential reader will not need the units again, so it does not protect them from eviction.
        bool markReferenced = mode != CacheMode.Sequential;

        // The position is the current unit's offset in the segment's file, and skip is where the data starts in that
        // unit.
        int skip = extent.Skip;
        int position = extent.Position;
        int done = 0;
        while (done < part.Length)
        {
            var key = new DataBlockKey(extent.Slot, segment.Generation, position);
            if (!engine.Cache.TryGet(key, markReferenced, out ReadOnlySpan<byte> unit))
            {
                return false;
            }

            int length = Math.Min(unit.Length - skip, part.Length - done);
            unit.Slice(skip, length).CopyTo(part[done..]);
            done += length;
            position += ExtentLayout.UnitBytes;
            skip = 0; // Only the first unit has bytes that precede the extent.
        }

        return true;
    }

    private bool IsInMemory(in Extent extent)
    {
        Segment segment = engine.Segments[extent.Slot];
        if (FindPendingAppend(segment, extent) is not null)
        {
            return true;
        }

        for (int at = 0; at < extent.StoredLength; at += ExtentLayout.UnitBytes)
        {
            var key = new DataBlockKey(extent.Slot, segment.Generation, extent.Position + at);
            if (!engine.Cache.Contains(key))
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>Returns the append that contains an extent and is not on disk yet, or null.</summary>
    private static PendingAppend? FindPendingAppend(Segment segment, in Extent extent)
    {
        int extentEnd = extent.Position + extent.StoredLength;
        foreach (PendingAppend pending in segment.Pending)
        {
            if (extent.Position >= pending.Position && extentEnd <= pending.Position + pending.Length)
            {
                return pending;
            }
        }

        return null;
    }
}
