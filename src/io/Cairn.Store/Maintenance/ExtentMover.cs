using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Segments;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Relocates data. It collects ranges of chunks, writes their data, and then remaps the chunks to the new locations
/// unless they have changed in the meantime. This is not logged in the WAL: after a crash the old locations apply
/// again, and they are not reused before the next checkpoint.
/// </summary>
internal sealed class ExtentMover(EngineContext engine, AppendStream stream) : IDisposable
{
    /// <summary>
    /// The maximum number of chunks remapped per acquisition of the lock. Each takes a few microseconds, during which
    /// writers wait.
    /// </summary>
    private const int RangesPerLock = 16;

    private const int BufferBytes = 2 << 20;

    private readonly AlignedBuffer _buffer = new(Math.Min(BufferBytes, engine.Segments.SegmentBytes));
    private readonly List<MovedRange> _ranges = [];
    private readonly List<Extent> _replacements = [];

    /// <summary>The number of bytes at the start of the buffer that are used by block-aligned ranges.</summary>
    private int _alignedBytes;

    /// <summary>
    /// The number of bytes at the end of the buffer that are used by all other ranges. These are packed without
    /// padding; otherwise small overwrites would fill the store long before its data reached the capacity.
    /// </summary>
    private int _packedBytes;

    /// <summary>
    /// The size limit of a batch: the space left in the open segment, so that none is wasted at its end.
    /// </summary>
    private int _batchLimit = Math.Min(BufferBytes, engine.Segments.SegmentBytes);

    public bool IsEmpty => _ranges.Count == 0;

    /// <summary>The number of bytes relocated since the store was opened.</summary>
    public long BytesWritten { get; private set; }

    public bool CanFit(int bytes) => _alignedBytes + _packedBytes + AlignedBuffer.RoundUp(bytes) <= _batchLimit;

    /// <summary>Reserves buffer space for a range, which the caller must fill.</summary>
    /// <param name="sources">The extents that the range consists of, without gaps.</param>
    /// <param name="shouldCache">Whether the data should be cached afterwards.</param>
    /// <param name="checksums">The checksums to record, or null to compute them from the data.</param>
    public Span<byte> Add(
        ChunkId chunk,
        ReadOnlySpan<Extent> sources,
        bool shouldCache = false,
        uint[]? checksums = null
    )
    {
        int length = sources[^1].End - sources[0].Offset;
        int bufferOffset;
        if (ExtentLayout.ShouldBlockAlign(length))
        {
            bufferOffset = _alignedBytes;
            _alignedBytes += AlignedBuffer.RoundUp(length);
        }
        else
        {
            _packedBytes += length;
            bufferOffset = _buffer.Capacity - _packedBytes;
        }

        _ranges.Add(new MovedRange(chunk, [.. sources], bufferOffset, shouldCache, checksums));
        return _buffer.Span.Slice(bufferOffset, length);
    }

    /// <summary>Adds a range with its data, after a flush if the batch is full.</summary>
    /// <param name="checksums">The checksums to record, or null to compute them from the data.</param>
    /// <returns>False if no segment is free.</returns>
    public bool TryAdd(ChunkId chunk, ReadOnlySpan<Extent> sources, ReadOnlySpan<byte> data, uint[]? checksums = null)
    {
        if (!CanFit(data.Length))
        {
            bool isFlushed = Flush();
            if (!isFlushed)
            {
                return false;
            }
        }

        Span<byte> target = Add(chunk, sources, shouldCache: false, checksums);
        data.CopyTo(target);
        return true;
    }

    /// <summary>
    /// Writes the buffered data to a segment (a data file), and points the chunks to its new location.
    /// </summary>
    /// <returns>False if no segment is free, in which case nothing was moved.</returns>
    public bool Flush()
    {
        if (_ranges.Count == 0)
        {
            return true;
        }

        // The pin keeps the segment from being reused before any chunk refers to the new data.
        (Segment Segment, int Position)? destination = AllocateAndPinDestination();
        if (destination is null)
        {
            return false;
        }

        // The data must be durable before any chunk refers to its new location.
        (Segment segment, int position) = destination.Value;

        // The buffer is filled from both ends, and compacting closes the gap between them.
        int paddedBytes = CompactBuffer();
        Extent[] moved = CreateExtents(segment, position);
        WriteDurably(segment.File!, position, _buffer.Span[..paddedBytes]);
        RemapAllRanges(moved, segment);

        UnpinDestination(segment, paddedBytes);
        Clear();
        return true;
    }

    public void Dispose() => _buffer.Dispose();

    /// <summary>Returns the maximum space that data of this length can add to a batch.</summary>
    public static int GetMaxStoredSize(int length) => length + (length / ExtentLayout.PaddingDivisor) + 1;

    /// <summary>Allocates space for the batch, and pins it so that it is not freed before chunks refer to it.</summary>
    /// <returns>Null if there is no space. The batch has then been discarded.</returns>
    private (Segment Segment, int Position)? AllocateAndPinDestination()
    {
        lock (engine.StoreLock)
        {
            (Segment Segment, int Position)? location = TryAllocate();
            if (location is null)
            {
                Clear();
                return null;
            }

            Segment segment = location.Value.Segment;
            segment.Pins++;
            return location;
        }
    }

    /// <summary>Unpins the segment of a completed batch, counts its bytes, and sets the next batch's limit.</summary>
    private void UnpinDestination(Segment segment, int writtenBytes)
    {
        lock (engine.StoreLock)
        {
            segment.Pins--;
            BytesWritten += writtenBytes;

            // The next batch is limited to the rest of the open segment, so that no space is wasted at its end.
            _batchLimit = Math.Min(_buffer.Capacity, engine.Segments.GetRemainingBytes(stream));
        }
    }

    private void Clear()
    {
        _ranges.Clear();
        _alignedBytes = 0;
        _packedBytes = 0;
    }

    /// <summary>Moves the packed ranges to immediately after the block-aligned ones.</summary>
    /// <returns>The number of bytes to write.</returns>
    private int CompactBuffer()
    {
        Span<byte> buffer = _buffer.Span;
        buffer[^_packedBytes..].CopyTo(buffer[_alignedBytes..]);
        int length = _alignedBytes + _packedBytes;
        int padded = AlignedBuffer.RoundUp(length);
        buffer[length..padded].Clear();
        return padded;
    }

    /// <summary>Returns the range's offset in the compacted buffer.</summary>
    private int GetBufferOffset(MovedRange range)
    {
        bool isAligned = range.BufferOffset < _alignedBytes;
        if (isAligned)
        {
            return range.BufferOffset;
        }

        int closedGap = _buffer.Capacity - _packedBytes - _alignedBytes;
        return range.BufferOffset - closedGap;
    }

    /// <summary>Returns the new extent of each range, given the location of the compacted buffer.</summary>
    private Extent[] CreateExtents(Segment segment, int position)
    {
        var moved = new Extent[_ranges.Count];
        for (int i = 0; i < moved.Length; i++)
        {
            MovedRange range = _ranges[i];
            int bufferOffset = GetBufferOffset(range);
            ReadOnlySpan<byte> data = _buffer.Span.Slice(bufferOffset, range.Length);
            int start = position + bufferOffset;
            moved[i] = range.Checksums is null
                ? Extent.FromData(range.Offset, data, segment.Slot, start)
                : new Extent(range.Offset, data.Length, segment.Slot, start, skip: 0, data.Length, range.Checksums);
        }

        return moved;
    }

    /// <summary>
    /// Writes and syncs the data, which a checkpoint may refer to as soon as a chunk has been remapped. The write is
    /// issued in pieces so that it delays commits less, unless writers are about to stall.
    /// </summary>
    private void WriteDurably(IBlockFile file, int position, ReadOnlySpan<byte> data)
    {
        if (engine.IsStagingNearlyFull)
        {
            file.Write(position, data);
        }
        else
        {
            file.WriteInChunks(position, data);
        }

        file.Sync();
    }

    /// <returns>The location for the batch, or null if there is no space for it.</returns>
    private (Segment Segment, int Position)? TryAllocate()
    {
        try
        {
            return engine.Segments.TryAllocate(stream, _alignedBytes + _packedBytes);
        }
        catch (DiskFullException)
        {
            return null;
        }
    }

    /// <summary>
    /// Points the chunks to their moved data, in small steps so that writers do not wait long for the lock.
    /// </summary>
    private void RemapAllRanges(Extent[] moved, Segment segment)
    {
        for (int first = 0; first < moved.Length; first += RangesPerLock)
        {
            lock (engine.StoreLock)
            {
                RemapNextRanges(first, moved, segment);
            }
        }
    }

    /// <summary>
    /// Points up to <see cref="RangesPerLock"/> ranges to their new copies, which <paramref name="moved"/> lists in the
    /// same order. The caller holds the store's lock.
    /// </summary>
    private void RemapNextRanges(int first, Extent[] moved, Segment segment)
    {
        int count = Math.Min(RangesPerLock, moved.Length - first);
        LoadChunksIntoCache(_ranges.GetRange(first, count));

        for (int i = first; i < first + count; i++)
        {
            MovedRange range = _ranges[i];
            bool isRemapped = RemapExtents(range, moved[i]);
            if (isRemapped && range.ShouldCache)
            {
                ReadOnlySpan<byte> data = _buffer.Span.Slice(GetBufferOffset(range), range.Length);
                engine.Cache.AddWrittenExtent(moved[i], segment.Generation, data);
            }
        }

        engine.Catalog.TrimCache();
    }

    /// <summary>The caller holds the store's lock, which is released while the disk is read.</summary>
    private void LoadChunksIntoCache(List<MovedRange> batch) =>
        engine.IndexReader.Query(batch, ranges => ranges.ConvertAll(range => engine.Catalog.FindChunk(range.Chunk)));

    /// <summary>
    /// Points a range of a chunk to its new copy, except for the parts that have been overwritten since it was copied.
    /// </summary>
    /// <returns>Whether anything was moved.</returns>
    private bool RemapExtents(MovedRange range, in Extent moved)
    {
        Chunk? chunk = engine.Catalog.FindChunk(range.Chunk);
        if (chunk is null)
        {
            return false;
        }

        // The moved extent is the new copy of the whole range. This fills _replacements with one slice of it for each
        // extent that has not been overwritten.
        int unchangedBytes = CollectReplacements(chunk, range, moved, _replacements);

        // If nothing was overwritten, the slices add up to the whole copy, which is stored as one extent instead.
        bool isWholeRangeUnchanged = unchangedBytes == range.Length;
        if (_replacements.Count > 1 && isWholeRangeUnchanged)
        {
            engine.Catalog.PutExtent(chunk, moved);
            return true;
        }

        foreach (Extent replacement in _replacements)
        {
            engine.Catalog.PutExtent(chunk, replacement);
        }

        return _replacements.Count > 0;
    }

    /// <summary>
    /// Sets <paramref name="replacements"/> to a slice of the moved data for each extent in the range that still refers
    /// to the bytes that were copied.
    /// </summary>
    /// <returns>The total length of these slices.</returns>
    private static int CollectReplacements(Chunk chunk, MovedRange range, in Extent moved, List<Extent> replacements)
    {
        replacements.Clear();
        int replacedBytes = 0;
        ReadOnlySpan<Extent> extents = chunk.Extents;
        for (int i = chunk.SeekExtent(range.Offset); i < extents.Length && extents[i].Offset < range.End; i++)
        {
            Extent current = extents[i];
            bool isWithinRange = current.Offset >= range.Offset && current.End <= range.End;
            if (isWithinRange && IsContainedInAny(current, range.Sources))
            {
                replacements.Add(moved.Slice(current.Offset, current.End));
                replacedBytes += current.Length;
            }
        }

        return replacedBytes;
    }

    private static bool IsContainedInAny(in Extent current, Extent[] sources)
    {
        foreach (ref readonly Extent source in sources.AsSpan())
        {
            if (current.IsPartOf(source))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>A range of a chunk, the extents that its data was read from, and where that data is buffered.</summary>
    private sealed record MovedRange(
        ChunkId Chunk,
        Extent[] Sources,
        int BufferOffset,
        bool ShouldCache,
        uint[]? Checksums
    )
    {
        public int Offset => Sources[0].Offset;

        public int End => Sources[^1].End;

        public int Length => End - Offset;
    }
}
