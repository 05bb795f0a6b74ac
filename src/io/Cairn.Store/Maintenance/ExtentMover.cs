using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Segments;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Moves data to new places. It gathers ranges of chunks, writes their bytes, and then points the chunks to the new places, unless they
/// have changed meanwhile. The WAL does not record this. After a crash the old places count again, and nothing reuses them before the next
/// checkpoint.
/// </summary>
internal sealed class ExtentMover(EngineContext engine, AppendStream stream) : IDisposable
{
    /// <summary>The most chunks in a batch. Each takes a few microseconds under the lock, for which writers wait.</summary>
    private const int RangesPerHold = 16;

    private const int BufferBytes = 2 << 20;

    private readonly AlignedBuffer _buffer = new(Math.Min(BufferBytes, engine.Segments.SegmentBytes));
    private readonly List<MovedRange> _ranges = [];
    private readonly List<Extent> _replacements = [];

    /// <summary>How many bytes at the buffer's beginning are taken by ranges that have blocks of their own.</summary>
    private int _blocks;

    /// <summary>
    /// How many bytes at the buffer's end are taken by all others. They are packed without gaps. Otherwise a store that is overwritten in
    /// small pieces would be full long before it has that much data.
    /// </summary>
    private int _packed;

    /// <summary>The size of a batch: as much as still fits into the open segment, so that no room is wasted at its end.</summary>
    private int _room = Math.Min(BufferBytes, engine.Segments.SegmentBytes);

    public bool IsEmpty => _ranges.Count == 0;

    /// <summary>How many bytes were moved since the store was opened.</summary>
    public long BytesWritten { get; private set; }

    public bool HasRoom(int bytes) => _blocks + _packed + AlignedBuffer.RoundUp(bytes) <= _room;

    /// <summary>Reserves room for a range, which the caller has to fill with its bytes.</summary>
    /// <param name="sources">The extents that the range consists of, without gaps.</param>
    /// <param name="isRead">Whether the data should be in the cache afterwards.</param>
    public Span<byte> Add(ulong uid, uint chunk, ReadOnlySpan<Extent> sources, bool isRead = false)
    {
        int length = sources[^1].End - sources[0].Offset;
        int at = _blocks;
        if (ExtentLayout.FillsBlocks(length))
        {
            _blocks += AlignedBuffer.RoundUp(length);
        }
        else
        {
            _packed += length;
            at = _buffer.Capacity - _packed;
        }

        _ranges.Add(new MovedRange(uid, chunk, [.. sources], at, isRead));
        return _buffer.Span.Slice(at, length);
    }

    /// <summary>Writes the gathered data, and points the chunks to it.</summary>
    /// <returns>False if no segment is free, in which case nothing was moved.</returns>
    public bool Flush()
    {
        if (_ranges.Count == 0)
        {
            return true;
        }

        Segment segment;
        int position;
        lock (engine.Gate)
        {
            if (TryAllocate() is not { } place)
            {
                Clear();
                return false;
            }

            (segment, position) = place;
            segment.Pins++;
        }

        int padded = JoinParts();
        var moved = new Extent[_ranges.Count];
        for (int i = 0; i < moved.Length; i++)
        {
            MovedRange range = _ranges[i];
            int at = PlaceOf(range);
            moved[i] = Extent.Of(range.Offset, _buffer.Span.Slice(at, range.Length), segment.Slot, position + at);
        }

        if (engine.StagedIsNearlyFull)
        {
            segment.File!.Write(position, _buffer.Span[..padded]);
        }
        else
        {
            segment.File!.WriteGently(position, _buffer.Span[..padded]);
        }

        segment.File!.Sync();
        for (int first = 0; first < moved.Length; first += RangesPerHold)
        {
            lock (engine.Gate)
            {
                for (int i = first; i < Math.Min(first + RangesPerHold, moved.Length); i++)
                {
                    MovedRange range = _ranges[i];
                    if (SwitchOver(range, moved[i]) && range.IsRead)
                    {
                        engine.Cache.Keep(moved[i], segment.Generation, _buffer.Span.Slice(PlaceOf(range), range.Length));
                    }
                }

                engine.Catalog.Trim();
            }
        }

        lock (engine.Gate)
        {
            segment.Pins--;
            BytesWritten += padded;
            _room = Math.Min(_buffer.Capacity, engine.Segments.RoomFor(stream));
        }

        Clear();
        return true;
    }

    public void Dispose() => _buffer.Dispose();

    /// <summary>The most room that a part of a range can add.</summary>
    public static int RoomFor(int length) => length + (length / ExtentLayout.UnusedFraction) + 1;

    private void Clear()
    {
        _ranges.Clear();
        _blocks = 0;
        _packed = 0;
    }

    /// <summary>Moves the packed ranges right behind the blocks.</summary>
    /// <returns>How many bytes there are to write.</returns>
    private int JoinParts()
    {
        Span<byte> buffer = _buffer.Span;
        buffer[^_packed..].CopyTo(buffer[_blocks..]);
        int length = _blocks + _packed;
        int padded = AlignedBuffer.RoundUp(length);
        buffer[length..padded].Clear();
        return padded;
    }

    /// <summary>The position in the buffer, once both parts are joined.</summary>
    private int PlaceOf(MovedRange range) =>
        range.BufferOffset < _blocks ? range.BufferOffset : range.BufferOffset - (_buffer.Capacity - _packed - _blocks);

    private (Segment Segment, int Position)? TryAllocate()
    {
        try
        {
            return engine.Segments.TryAllocate(stream, _blocks + _packed);
        }
        catch (DiskFullException)
        {
            return null;
        }
    }

    /// <returns>Whether anything was moved.</returns>
    private bool SwitchOver(MovedRange range, in Extent moved)
    {
        // The chunk was overwritten or removed meanwhile. What has changed stays as it is.
        if (engine.Catalog.TryByUid(range.Uid) is not { } onode || engine.Catalog.FindChunk(onode, range.Chunk) is not { } chunk)
        {
            return false;
        }

        _replacements.Clear();
        int replaced = 0;
        for (int i = chunk.FirstEndingAfter(range.Offset); i < chunk.Extents.Length && chunk.Extents[i].Offset < range.End; i++)
        {
            Extent now = chunk.Extents[i];
            if (now.Offset >= range.Offset && now.End <= range.End && IsPartOfAny(now, range.Sources))
            {
                _replacements.Add(moved.Slice(now.Offset, now.End));
                replaced += now.Length;
            }
        }

        if (_replacements.Count > 1 && replaced == range.Length)
        {
            engine.Catalog.Put(onode, range.Chunk, moved); // Nothing has changed, so that the neighbours become one extent.
            return true;
        }

        foreach (Extent replacement in _replacements)
        {
            engine.Catalog.Put(onode, range.Chunk, replacement);
        }

        return _replacements.Count > 0;
    }

    private static bool IsPartOfAny(in Extent now, Extent[] sources)
    {
        foreach (ref readonly Extent source in sources.AsSpan())
        {
            if (now.IsPartOf(source))
            {
                return true;
            }
        }

        return false;
    }

    private sealed record MovedRange(ulong Uid, uint Chunk, Extent[] Sources, int BufferOffset, bool IsRead)
    {
        public int Offset => Sources[0].Offset;

        public int End => Sources[^1].End;

        public int Length => End - Offset;
    }
}
