using System.Diagnostics;
using System.Runtime.InteropServices;
using Cairn.Common;
using Cairn.Objects;
using Cairn.Store.Commit;
using Cairn.Store.Devices;
using Cairn.Store.Extents;
using Cairn.Store.Rings;

namespace Cairn.Store.Reading;

/// <summary>
/// Reads stored extents and verifies each unit. Extents that are adjacent on disk are read in one I/O: directly into
/// the result if entire blocks map to block boundaries in it, and otherwise through a bounce buffer.
/// </summary>
internal sealed class DiskReader(AlignedBufferPool buffers)
{
    private const int MaxRunBytes = 1 << 20;
    private const int MaxDirectRunBytes = 4 << 20;

    /// <summary>Pieces are read together if there are this many, and they are this small on average.</summary>
    private const int MinScatteredPieces = 4;
    private const int MaxScatteredPieceBytes = 48 << 10;

    /// <summary>The latency of reads that went to the disk.</summary>
    public LatencyMeter Latency { get; } = new();

    public void Read(IReadOnlyList<ExtentRead> pieces, Span<byte> result, string name) =>
        Read(pieces, result, result.Length, new ReadContext(name));

    /// <summary>
    /// Reads the pieces into <paramref name="result"/>. If that is empty, they are only read into the cache.
    /// </summary>
    /// <param name="result">
    /// The result buffer. It may be longer than requested, and the excess may be overwritten.
    /// </param>
    /// <param name="count">The number of bytes requested.</param>
    /// <returns>
    /// Whether all of the data is now in the kernel's page cache. If not, and the mode is
    /// <see cref="PageCacheMode.CachedOnly"/>, the result must be discarded.
    /// </returns>
    /// <exception cref="ObjectCorruptException">A unit does not match its checksum, or could not be read.</exception>
    public unsafe bool Read(IReadOnlyList<ExtentRead> pieces, Span<byte> result, int count, in ReadContext context)
    {
        if (
            pieces.Count >= MinScatteredPieces
            && context.PageCache != PageCacheMode.CachedOnly
            && pieces.Sum(static p => (long)p.Extent.StoredLength) <= (long)pieces.Count * MaxScatteredPieceBytes
        )
        {
            ReadScattered(pieces, result, context);
            return context.PageCache != PageCacheMode.Bypass;
        }

        // Pin the array. Otherwise the garbage collector could move it off its block boundary before the disk fills it.
        fixed (byte* pinned = result)
        {
            return ReadPinned(pieces, new Span<byte>(pinned, result.Length), count, context);
        }
    }

    /// <param name="scratch">A scratch buffer of at least one block.</param>
    /// <returns>
    /// The file ranges of the pieces if all of them appear to be in the kernel's page cache; otherwise null.
    /// </returns>
    public static List<FileRange>? FindCachedRanges(IReadOnlyList<ExtentRead> pieces, Span<byte> scratch)
    {
        scratch = scratch[..IBlockFile.BlockSize];
        var ranges = new List<FileRange>(1);
        foreach (ExtentRead piece in pieces)
        {
            int before = ranges.Count;
            if (
                piece.Extent.Position % IBlockFile.BlockSize != 0
                || !piece.File.TryGetPhysicalRanges(piece.Extent.Position, piece.Extent.Length, ranges)
                || (ranges.Count > before && piece.File.ReadIfCached(piece.Extent.Position, scratch) == 0)
            )
            {
                return null;
            }
        }

        ExtentRead last = pieces[^1];
        return last.File.ReadIfCached(last.Extent.Position + last.Extent.Length - scratch.Length, scratch) > 0
            ? ranges
            : null;
    }

    /// <summary>Verifies a piece that the caller has read, and copies it into the result.</summary>
    /// <param name="read">The bytes read, starting at the piece's first stored byte.</param>
    /// <returns>False if the piece does not match its checksums.</returns>
    public static bool TryVerifyAndCopy(
        ExtentRead piece,
        ReadOnlySpan<byte> read,
        Span<byte> result,
        in ReadContext context
    )
    {
        try
        {
            VerifyAndCopy(piece, read, result, context);
            return true;
        }
        catch (ObjectCorruptException)
        {
            return false;
        }
    }

    private static void VerifyAndCopy(
        ExtentRead piece,
        ReadOnlySpan<byte> read,
        Span<byte> result,
        in ReadContext context
    )
    {
        VerifyChecksums(piece, read[..piece.Extent.StoredLength], context);
        if (!result.IsEmpty)
        {
            read.Slice(piece.Extent.Skip, piece.Extent.Length).CopyTo(result[piece.ResultOffset..]);
        }
    }

    private bool ReadPinned(IReadOnlyList<ExtentRead> pieces, Span<byte> result, int count, in ReadContext context)
    {
        bool isCached = true;
        for (int first = 0; first < pieces.Count && (isCached || context.PageCache != PageCacheMode.CachedOnly); )
        {
            int last = FindLastZeroCopyExtent(pieces, first, result, count);
            if (last >= first)
            {
                isCached &= ReadIntoResult(pieces, first, last, result, context);
                first = last + 1;
                continue;
            }

            (last, long from, long to) = FindRun(pieces, first);
            AlignedBuffer buffer = buffers.Rent((int)(to - from));
            try
            {
                isCached &= ReadViaBounceBuffer(
                    pieces,
                    first,
                    last,
                    from,
                    buffer.Span[..(int)(to - from)],
                    result,
                    context
                );
            }
            finally
            {
                buffers.Return(buffer);
            }

            first = last + 1;
        }

        return isCached;
    }

    /// <summary>Sends the reads for up to a buffer's worth of pieces to the disk together.</summary>
    private void ReadScattered(IReadOnlyList<ExtentRead> pieces, Span<byte> result, in ReadContext context)
    {
        AlignedBuffer buffer = buffers.Rent(
            (int)
                Math.Min(
                    MaxRunBytes,
                    pieces.Sum(static p => GetAlignedEnd(p.Extent) - (p.Extent.Position & -IBlockFile.BlockSize))
                )
        );
        (List<BlockRead> reads, List<(int First, int Last, int At)> runs) = ([], []);
        try
        {
            for (int next = 0; next < pieces.Count; reads.Clear(), runs.Clear())
            {
                for (
                    int at = 0;
                    next < pieces.Count
                        && FindRun(pieces, next) is var run
                        && at + run.To - run.From <= buffer.Capacity;

                )
                {
                    reads.Add(
                        new BlockRead(pieces[next].File, run.From, buffer.AsIoBuffer((int)(run.To - run.From), at))
                    );
                    runs.Add((next, run.Last, at));
                    (next, at) = (run.Last + 1, at + reads[^1].Buffer.Length);
                }

                bool[] isRead = BatchReader.TryRead(
                    CollectionsMarshal.AsSpan(reads),
                    context.PageCache != PageCacheMode.Bypass
                );
                for (int i = 0; i < runs.Count; i++)
                {
                    Span<byte> bytes = buffer.Span.Slice(runs[i].At, reads[i].Buffer.Length);
                    _ = isRead[i] || Read(reads[i].File, reads[i].Offset, bytes, context);
                    for (int p = runs[i].First; p <= runs[i].Last; p++)
                    {
                        VerifyAndCopy(
                            pieces[p],
                            bytes[(int)(pieces[p].Extent.Position - reads[i].Offset)..],
                            result,
                            context
                        );
                    }
                }
            }
        }
        finally
        {
            buffers.Return(buffer);
        }
    }

    /// <summary>
    /// Returns the last piece that can be read in one I/O with the first, and the blocks of that I/O.
    /// </summary>
    private static (int Last, long From, long To) FindRun(IReadOnlyList<ExtentRead> pieces, int first)
    {
        int last = first;
        (long from, long to) = (
            pieces[first].Extent.Position & -IBlockFile.BlockSize,
            GetAlignedEnd(pieces[first].Extent)
        );
        while (
            last + 1 < pieces.Count
            && IsAdjacent(pieces[last], pieces[last + 1])
            && GetAlignedEnd(pieces[last + 1].Extent) - from <= MaxRunBytes
        )
        {
            to = Math.Max(to, GetAlignedEnd(pieces[++last].Extent));
        }

        return (last, from, to);
    }

    private bool ReadViaBounceBuffer(
        IReadOnlyList<ExtentRead> pieces,
        int first,
        int last,
        long from,
        Span<byte> run,
        Span<byte> result,
        in ReadContext context
    )
    {
        bool isCached = Read(pieces[first].File, from, run, context);
        if (!isCached && context.PageCache == PageCacheMode.CachedOnly)
        {
            return false;
        }

        for (int i = first; i <= last; i++)
        {
            VerifyAndCopy(pieces[i], run[(int)(pieces[i].Extent.Position - from)..], result, context);
        }

        return isCached;
    }

    private bool ReadIntoResult(
        IReadOnlyList<ExtentRead> pieces,
        int first,
        int last,
        Span<byte> result,
        in ReadContext context
    )
    {
        int target = pieces[first].ResultOffset;
        int from = pieces[first].Extent.Position;
        bool isCached = Read(
            pieces[first].File,
            from,
            result.Slice(target, (int)(GetAlignedEnd(pieces[last].Extent) - from)),
            context
        );
        if (!isCached && context.PageCache == PageCacheMode.CachedOnly)
        {
            return false;
        }

        for (int i = first; i <= last; i++)
        {
            VerifyChecksums(pieces[i], result.Slice(pieces[i].ResultOffset, pieces[i].Extent.StoredLength), context);
        }

        return isCached;
    }

    /// <returns>
    /// The index of the last consecutive piece that can be read directly into the result, because its blocks have the
    /// same layout there as on disk. If the first piece cannot, its index minus one.
    /// </returns>
    private static int FindLastZeroCopyExtent(IReadOnlyList<ExtentRead> pieces, int first, Span<byte> result, int count)
    {
        int last = first - 1;
        while (
            !result.IsEmpty
            && last + 1 < pieces.Count
            && CanReadIntoResult(pieces[last + 1], result, count)
            && (
                last < first
                || (
                    IsAdjacent(pieces[last], pieces[last + 1])
                    && HasSameLayout(pieces[first], pieces[last + 1])
                    && GetAlignedEnd(pieces[last + 1].Extent) - pieces[first].Extent.Position <= MaxDirectRunBytes
                )
            )
        )
        {
            last++;
        }

        return last;
    }

    private static bool CanReadIntoResult(ExtentRead piece, Span<byte> result, int count)
    {
        Extent extent = piece.Extent;
        return extent.Skip == 0
            && extent.Length == extent.StoredLength
            && extent.Position % IBlockFile.BlockSize == 0
            && BulkData.IsAligned(result.Slice(piece.ResultOffset, 0))
            && (
                extent.StoredLength % IBlockFile.BlockSize == 0
                || (
                    piece.ResultOffset + extent.Length == count
                    && piece.ResultOffset + AlignedBuffer.RoundUp(extent.StoredLength) <= result.Length
                )
            );
    }

    private static bool HasSameLayout(ExtentRead a, ExtentRead b) =>
        b.Extent.Position - a.Extent.Position == b.ResultOffset - a.ResultOffset;

    private bool Read(IBlockFile file, long from, Span<byte> buffer, in ReadContext context)
    {
        try
        {
            if (context.PageCache == PageCacheMode.Fill)
            {
                file.ReadBuffered(from, buffer);
                return true;
            }

            int cached = context.PageCache == PageCacheMode.Bypass ? 0 : file.ReadIfCached(from, buffer);
            if (cached < buffer.Length && context.PageCache != PageCacheMode.CachedOnly)
            {
                long startedAt = Stopwatch.GetTimestamp();
                file.Read(from + cached, buffer[cached..]);
                Latency.Record(startedAt);
            }

            return cached == buffer.Length;
        }
        catch (IOException e)
        {
            throw new ObjectCorruptException(
                $"{context.Source}: cannot read {file.Name} at offset {from}: {e.Message}",
                e
            );
        }
    }

    private static void VerifyChecksums(ExtentRead piece, ReadOnlySpan<byte> stored, in ReadContext context)
    {
        Extent extent = piece.Extent;
        for (int unit = 0; unit < extent.Checksums.Length; unit++)
        {
            int at = unit * ExtentLayout.UnitBytes;
            ReadOnlySpan<byte> bytes = stored[at..Math.Min(at + ExtentLayout.UnitBytes, stored.Length)];
            if (Crc32C.Compute(bytes) != extent.Checksums[unit])
            {
                throw new ObjectCorruptException(
                    $"{context.Source}: checksum mismatch in {piece.File.Name} at offset {extent.Position + at}"
                );
            }

            context.OnVerified?.Invoke(piece, extent.Position + at, bytes);
        }
    }

    private static long GetAlignedEnd(in Extent extent) =>
        AlignedBuffer.RoundUp((long)extent.Position + extent.StoredLength);

    private static bool IsAdjacent(ExtentRead a, ExtentRead b) =>
        ReferenceEquals(a.Segment, b.Segment)
        && b.Extent.Position >= a.Extent.Position
        && (b.Extent.Position & -IBlockFile.BlockSize) <= GetAlignedEnd(a.Extent);
}

/// <param name="Source">The object that the data belongs to, for error messages.</param>
/// <param name="OnVerified">An optional callback for each unit that was read and verified.</param>
internal readonly record struct ReadContext(
    object Source,
    PageCacheMode PageCache = PageCacheMode.Bypass,
    VerifiedUnitCallback? OnVerified = null
);

internal delegate void VerifiedUnitCallback(ExtentRead piece, int position, ReadOnlySpan<byte> unit);
