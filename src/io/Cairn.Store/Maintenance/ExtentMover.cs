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
    public Span<byte> Add(ChunkId chunk, ReadOnlySpan<Extent> sources, bool shouldCache = false)
    {
        int length = sources[^1].End - sources[0].Offset;
        int at = _alignedBytes;
        if (ExtentLayout.ShouldBlockAlign(length))
        {
            _alignedBytes += AlignedBuffer.RoundUp(length);
        }
        else
        {
            _packedBytes += length;
            at = _buffer.Capacity - _packedBytes;
        }

        _ranges.Add(new MovedRange(chunk, [.. sources], at, shouldCache));
        return _buffer.Span.Slice(at, length);
    }

    /// <summary>Adds a range with its data, after a flush if the batch is full.</summary>
    /// <returns>False if no segment is free.</returns>
    public bool TryAdd(ChunkId chunk, ReadOnlySpan<Extent> sources, ReadOnlySpan<byte> data)
    {
        if (!CanFit(data.Length) && !Flush())
        {
            return false;
        }

        data.CopyTo(Add(chunk, sources));
        return true;
    }

    /// <summary>Writes the collected data and remaps the chunks to it.</summary>
    /// <returns>False if no segment is free, in which case nothing was moved.</returns>
    public bool Flush()
    {
        if (_ranges.Count == 0)
        {
            return true;
        }

        Segment segment;
        int position;
        lock (engine.StoreLock)
        {
            if (TryAllocate() is not { } location)
            {
                Clear();
                return false;
            }

            (segment, position) = location;
            segment.Pins++;
        }

        int padded = CompactBuffer();
        var moved = new Extent[_ranges.Count];
        for (int i = 0; i < moved.Length; i++)
        {
            MovedRange range = _ranges[i];
            int at = GetBufferOffset(range);
            moved[i] = Extent.FromData(range.Offset, _buffer.Span.Slice(at, range.Length), segment.Slot, position + at);
        }

        if (engine.IsStagingNearlyFull)
        {
            segment.File!.Write(position, _buffer.Span[..padded]);
        }
        else
        {
            segment.File!.WriteInChunks(position, _buffer.Span[..padded]);
        }

        segment.File!.Sync();
        for (int first = 0; first < moved.Length; first += RangesPerLock)
        {
            lock (engine.StoreLock)
            {
                int count = Math.Min(RangesPerLock, moved.Length - first);
                engine.IndexReader.Query(_ranges.GetRange(first, count), all =>
                    all.ConvertAll(r => engine.Catalog.FindChunk(r.Chunk))
                );
                for (int i = first; i < first + count; i++)
                {
                    MovedRange range = _ranges[i];
                    if (RemapExtents(range, moved[i]) && range.ShouldCache)
                    {
                        engine.Cache.AddWrittenExtent(
                            moved[i],
                            segment.Generation,
                            _buffer.Span.Slice(GetBufferOffset(range), range.Length)
                        );
                    }
                }

                engine.Catalog.TrimCache();
            }
        }

        lock (engine.StoreLock)
        {
            segment.Pins--;
            BytesWritten += padded;
            _batchLimit = Math.Min(_buffer.Capacity, engine.Segments.GetRemainingBytes(stream));
        }

        Clear();
        return true;
    }

    public void Dispose() => _buffer.Dispose();

    /// <summary>Returns the maximum space that data of this length can add to a batch.</summary>
    public static int GetMaxStoredSize(int length) => length + (length / ExtentLayout.PaddingDivisor) + 1;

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
    private int GetBufferOffset(MovedRange range) =>
        range.BufferOffset < _alignedBytes
            ? range.BufferOffset
            : range.BufferOffset - (_buffer.Capacity - _packedBytes - _alignedBytes);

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

    /// <returns>Whether anything was moved.</returns>
    private bool RemapExtents(MovedRange range, in Extent moved)
    {
        // The chunk may have been overwritten or removed in the meantime. Parts that have changed are not remapped.
        if (engine.Catalog.FindChunk(range.Chunk) is not { } chunk)
        {
            return false;
        }

        _replacements.Clear();
        int replaced = 0;
        for (
            int i = chunk.SeekExtent(range.Offset);
            i < chunk.Extents.Length && chunk.Extents[i].Offset < range.End;
            i++
        )
        {
            Extent current = chunk.Extents[i];
            if (current.Offset >= range.Offset && current.End <= range.End && IsContainedInAny(current, range.Sources))
            {
                _replacements.Add(moved.Slice(current.Offset, current.End));
                replaced += current.Length;
            }
        }

        if (_replacements.Count > 1 && replaced == range.Length)
        {
            engine.Catalog.PutExtent(chunk, moved); // Nothing has changed, so the adjacent extents are merged into one.
            return true;
        }

        foreach (Extent replacement in _replacements)
        {
            engine.Catalog.PutExtent(chunk, replacement);
        }

        return _replacements.Count > 0;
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

    private sealed record MovedRange(ChunkId Chunk, Extent[] Sources, int BufferOffset, bool ShouldCache)
    {
        public int Offset => Sources[0].Offset;

        public int End => Sources[^1].End;

        public int Length => End - Offset;
    }
}
