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
    /// <summary>The maximum size of an I/O into a bounce buffer.</summary>
    private const int MaxRunBytes = 1 << 20;

    /// <summary>The maximum size of an I/O directly into the result.</summary>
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
        if (context.PageCache != PageCacheMode.CachedOnly && AreScattered(pieces))
        {
            ReadScattered(pieces, result, context);
            return context.PageCache != PageCacheMode.Bypass;
        }

        // The array is pinned, or the garbage collector could move it off its block boundary before the disk fills it.
        fixed (byte* pinned = result)
        {
            return ReadPinned(pieces, new Span<byte>(pinned, result.Length), count, context);
        }
    }

    /// <summary>
    /// Checks whether the pieces are in the kernel's page cache. It samples only the first block of each piece that
    /// adds a range, and the last block of all.
    /// </summary>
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
            if (!TryAddCachedRanges(piece, ranges, scratch))
            {
                return null;
            }
        }

        ExtentRead last = pieces[^1];
        int lastBlock = last.Extent.Position + last.Extent.Length - scratch.Length;
        return IsBlockCached(last.File, lastBlock, scratch) ? ranges : null;
    }

    /// <summary>Appends a piece's file ranges to the list, or extends the last range if it continues that.</summary>
    /// <returns>False if the piece cannot be located, or adds a range and its first block is not cached.</returns>
    private static bool TryAddCachedRanges(ExtentRead piece, List<FileRange> ranges, Span<byte> scratch)
    {
        // The sampling reads whole blocks, so a piece must start at a block boundary.
        if (piece.Extent.Position % IBlockFile.BlockSize != 0)
        {
            return false;
        }

        int rangesBefore = ranges.Count;
        if (!piece.File.TryGetPhysicalRanges(piece.Extent.Position, piece.Extent.Length, ranges))
        {
            return false;
        }

        bool continuesLastRange = ranges.Count <= rangesBefore;
        return continuesLastRange || IsBlockCached(piece.File, piece.Extent.Position, scratch);
    }

    /// <summary>Returns the one I/O that reads all pieces directly into the result, or null if that takes more.</summary>
    /// <param name="pieces">The pieces.</param>
    /// <param name="pinnedResult">The result buffer with its spare space. It must stay at its address.</param>
    /// <param name="count">The number of bytes requested.</param>
    public static unsafe BlockRead? PlanSingleRead(List<ExtentRead> pieces, Span<byte> pinnedResult, int count)
    {
        ExtentRead first = pieces[0];
        if (!CanReadIntoResult(first, pinnedResult, count))
        {
            return null;
        }

        Run run = FindZeroCopyRun(pieces, first: 0, pinnedResult, count);
        if (run.Last < pieces.Count - 1)
        {
            return null;
        }

        fixed (byte* destination = pinnedResult.Slice(first.ResultOffset, run.Length))
        {
            return new BlockRead(first.File, run.From, new IoBuffer(destination, run.Length));
        }
    }

    /// <summary>Verifies pieces that the caller has read directly into the result.</summary>
    /// <returns>False if a piece does not match its checksums.</returns>
    public static bool TryVerifyInResult(List<ExtentRead> pieces, ReadOnlySpan<byte> result, object source)
    {
        ReadContext context = new(source);
        try
        {
            foreach (ExtentRead piece in pieces)
            {
                VerifyChecksums(piece, result.Slice(piece.ResultOffset, piece.Extent.StoredLength), context);
            }

            return true;
        }
        catch (ObjectCorruptException)
        {
            return false;
        }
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

    private static bool IsBlockCached(IBlockFile file, int position, Span<byte> scratch) =>
        file.ReadIfCached(position, scratch) > 0;

    private static bool AreScattered(IReadOnlyList<ExtentRead> pieces)
    {
        if (pieces.Count < MinScatteredPieces)
        {
            return false;
        }

        long storedBytes = pieces.Sum(static p => (long)p.Extent.StoredLength);
        return storedBytes <= (long)pieces.Count * MaxScatteredPieceBytes;
    }

    /// <summary>
    /// Reads pieces of extents into a result buffer that is pinned in memory. Pieces that one I/O can read form a run,
    /// which goes directly into the result if its layout allows that, and otherwise through a temporary buffer.
    /// </summary>
    /// <returns>
    /// Whether all of the data is now in the kernel's page cache. In <c>CachedOnly</c> mode, false also means that the
    /// result is incomplete.
    /// </returns>
    private bool ReadPinned(
        IReadOnlyList<ExtentRead> pieces,
        Span<byte> result,
        int requestedBytes,
        in ReadContext context
    )
    {
        bool isAllCached = true;
        int next = 0;
        while (next < pieces.Count)
        {
            // An empty result means that the data is only to be cached. Any part beyond requestedBytes is spare space.
            Run run;
            bool isCached;
            if (!result.IsEmpty && CanReadIntoResult(pieces[next], result, requestedBytes))
            {
                run = FindZeroCopyRun(pieces, next, result, requestedBytes);
                isCached = ReadIntoResult(pieces, run, result, context);
            }
            else
            {
                run = FindRun(pieces, next);
                isCached = ReadViaBounceBuffer(pieces, run, result, context);
            }

            // A read that may use only the page cache gives up at the first run that is not there.
            if (!isCached && context.PageCache == PageCacheMode.CachedOnly)
            {
                return false;
            }

            isAllCached &= isCached;
            next = run.Last + 1;
        }

        return isAllCached;
    }

    /// <summary>
    /// Reads many small pieces of data into the result, in batches. Pieces that are adjacent on disk form a run, and
    /// each run takes one disk read. A batch is as many runs as fit into one temporary buffer. Its reads are sent to
    /// the disk together, and its pieces are then verified and copied from that buffer into the result.
    /// </summary>
    private void ReadScattered(IReadOnlyList<ExtentRead> pieces, Span<byte> result, in ReadContext context)
    {
        // The disk delivers whole blocks, so each piece is rounded out to block boundaries.
        long totalBytes = pieces.Sum(static p => GetAlignedEnd(p.Extent) - GetAlignedStart(p.Extent));
        AlignedBuffer sharedBuffer = buffers.Rent((int)Math.Min(MaxRunBytes, totalBytes));

        // These lists describe the current batch: readPerRun[i] is the disk read that fetches batchRuns[i].
        List<BlockRead> readPerRun = [];
        List<Run> batchRuns = [];
        try
        {
            int nextPiece = 0;
            while (nextPiece < pieces.Count)
            {
                // FillBatch adds to both lists, and returns the index of the first piece that is left for the next
                // batch.
                nextPiece = FillBatch(pieces, first: nextPiece, sharedBuffer, batchRuns, readPerRun);
                ReadBatchIntoResult(pieces, batchRuns, readPerRun, sharedBuffer, result, context);
                readPerRun.Clear();
                batchRuns.Clear();
            }
        }
        finally
        {
            buffers.Return(sharedBuffer);
        }
    }

    /// <summary>
    /// Fills a batch with as many runs as fit into the buffer. A run is a sequence of pieces that one I/O can read.
    /// Each run and its read are added at the same index of their lists.
    /// </summary>
    /// <returns>The index of the first piece that is left for the next batch.</returns>
    private static int FillBatch(
        IReadOnlyList<ExtentRead> pieces,
        int first,
        AlignedBuffer buffer,
        List<Run> runs,
        List<BlockRead> reads
    )
    {
        int next = first;
        int usedBytes = 0;
        while (next < pieces.Count)
        {
            Run run = FindRun(pieces, next);
            if (usedBytes + run.Length > buffer.Capacity)
            {
                break;
            }

            reads.Add(new BlockRead(pieces[next].File, run.From, buffer.AsIoBuffer(run.Length, usedBytes)));
            runs.Add(run);
            usedBytes += run.Length;
            next = run.Last + 1;
        }

        return next;
    }

    /// <summary>
    /// Submits the reads together, and copies their pieces into the result. There is one read for each run, and they
    /// fill the buffer in order.
    /// </summary>
    private void ReadBatchIntoResult(
        IReadOnlyList<ExtentRead> pieces,
        List<Run> runs,
        List<BlockRead> reads,
        AlignedBuffer buffer,
        Span<byte> result,
        in ReadContext context
    )
    {
        bool usesPageCache = context.PageCache != PageCacheMode.Bypass;
        bool[] isRead = BatchReader.TryRead(CollectionsMarshal.AsSpan(reads), usesPageCache);

        int bufferOffset = 0;
        for (int i = 0; i < runs.Count; i++)
        {
            Run run = runs[i];
            Span<byte> blocks = buffer.Span.Slice(bufferOffset, run.Length);

            // A read that the batch has not completed is done alone, which also diagnoses any error.
            if (!isRead[i])
            {
                ReadBlocks(reads[i].File, run.From, blocks, context);
            }

            VerifyAndCopyRun(pieces, run, blocks, result, context);
            bufferOffset += run.Length;
        }
    }

    /// <summary>Returns the longest run from a piece that can be read in one I/O into a bounce buffer.</summary>
    private static Run FindRun(IReadOnlyList<ExtentRead> pieces, int first)
    {
        long from = GetAlignedStart(pieces[first].Extent);
        long to = GetAlignedEnd(pieces[first].Extent);
        int last = first;
        while (last + 1 < pieces.Count)
        {
            ExtentRead next = pieces[last + 1];
            long nextEnd = GetAlignedEnd(next.Extent);
            if (!IsAdjacent(pieces[last], next) || nextEnd - from > MaxRunBytes)
            {
                break;
            }

            to = Math.Max(to, nextEnd);
            last++;
        }

        return new Run(first, last, from, Length: (int)(to - from));
    }

    /// <summary>
    /// Returns the longest run of pieces (the extents of a read) that one I/O can read directly into the result. They
    /// must follow each other on disk, and be as far apart in the result as they are on disk. The caller has checked
    /// the run's first piece with <see cref="CanReadIntoResult"/>.
    /// </summary>
    private static Run FindZeroCopyRun(
        IReadOnlyList<ExtentRead> pieces,
        int first,
        Span<byte> result,
        int requestedBytes
    )
    {
        long from = pieces[first].Extent.Position;
        int last = first;
        while (last + 1 < pieces.Count)
        {
            ExtentRead next = pieces[last + 1];
            bool continuesRun =
                CanReadIntoResult(next, result, requestedBytes)
                && IsAdjacent(pieces[last], next)
                && HasSameLayout(pieces[first], next);
            if (!continuesRun || GetAlignedEnd(next.Extent) - from > MaxDirectRunBytes)
            {
                break;
            }

            last++;
        }

        long to = GetAlignedEnd(pieces[last].Extent);
        return new Run(first, last, from, Length: (int)(to - from));
    }

    /// <summary>Reads a run into a temporary buffer, verifies its pieces, and copies them into the result.</summary>
    /// <returns>
    /// Whether the run is now in the kernel's page cache. The result is filled either way, unless the mode is
    /// <c>CachedOnly</c>.
    /// </returns>
    private bool ReadViaBounceBuffer(
        IReadOnlyList<ExtentRead> pieces,
        Run run,
        Span<byte> result,
        in ReadContext context
    )
    {
        AlignedBuffer buffer = buffers.Rent(run.Length);
        try
        {
            Span<byte> blocks = buffer.Span[..run.Length];
            bool isCached = ReadBlocks(pieces[run.First].File, run.From, blocks, context);

            // In this mode, the blocks that were not cached have not been read, so there is nothing to verify.
            if (!isCached && context.PageCache == PageCacheMode.CachedOnly)
            {
                return false;
            }

            VerifyAndCopyRun(pieces, run, blocks, result, context);
            return isCached;
        }
        finally
        {
            buffers.Return(buffer);
        }
    }

    /// <returns>Whether the run is now in the kernel's page cache.</returns>
    private bool ReadIntoResult(IReadOnlyList<ExtentRead> pieces, Run run, Span<byte> result, in ReadContext context)
    {
        ExtentRead first = pieces[run.First];
        Span<byte> blocks = result.Slice(first.ResultOffset, run.Length);
        bool isCached = ReadBlocks(first.File, run.From, blocks, context);
        if (!isCached && context.PageCache == PageCacheMode.CachedOnly)
        {
            return false;
        }

        for (int i = run.First; i <= run.Last; i++)
        {
            ExtentRead piece = pieces[i];
            VerifyChecksums(piece, result.Slice(piece.ResultOffset, piece.Extent.StoredLength), context);
        }

        return isCached;
    }

    private static void VerifyAndCopyRun(
        IReadOnlyList<ExtentRead> pieces,
        Run run,
        ReadOnlySpan<byte> blocks,
        Span<byte> result,
        in ReadContext context
    )
    {
        for (int i = run.First; i <= run.Last; i++)
        {
            ExtentRead piece = pieces[i];
            int pieceStart = (int)(piece.Extent.Position - run.From);
            VerifyAndCopy(piece, blocks[pieceStart..], result, context);
        }
    }

    /// <summary>
    /// Whether the disk can write a piece straight to its place in the result, without a temporary buffer. The piece
    /// must need all the bytes that are read for it, and start at a block boundary both on disk and in memory. It must
    /// also end at a block boundary, unless it is the last piece and the rest of its block fits into spare space.
    /// </summary>
    /// <param name="requestedBytes">
    /// The number of bytes of the result that are for data. The rest is spare space.
    /// </param>
    private static bool CanReadIntoResult(ExtentRead piece, Span<byte> result, int requestedBytes)
    {
        // StoredLength bytes are read from the disk. The piece needs Length of them, after the first Skip bytes.
        Extent extent = piece.Extent;
        bool usesAllStoredBytes = extent.Skip == 0 && extent.Length == extent.StoredLength;
        if (!usesAllStoredBytes || extent.Position % IBlockFile.BlockSize != 0)
        {
            return false;
        }

        // IsAligned tests both the address and the length of a span, so an empty span tests only the address.
        bool isDestinationAligned = BulkData.IsAligned(result.Slice(piece.ResultOffset, length: 0));
        if (!isDestinationAligned)
        {
            return false;
        }

        if (extent.StoredLength % IBlockFile.BlockSize == 0)
        {
            return true;
        }

        // The disk delivers whole blocks, so the rest of the last one must fall into the spare space after the result.
        bool isLastInResult = piece.ResultOffset + extent.Length == requestedBytes;
        return isLastInResult && piece.ResultOffset + AlignedBuffer.RoundUp(extent.StoredLength) <= result.Length;
    }

    /// <summary>Whether two pieces are as far apart in the result as they are on disk.</summary>
    private static bool HasSameLayout(ExtentRead a, ExtentRead b) =>
        b.Extent.Position - a.Extent.Position == b.ResultOffset - a.ResultOffset;

    /// <summary>Reads whole blocks of a file, and uses the kernel's page cache as the context asks.</summary>
    /// <returns>
    /// Whether all of the blocks are now in the kernel's page cache. The buffer is filled either way, except in
    /// <c>CachedOnly</c> mode, where false means that it is incomplete.
    /// </returns>
    private bool ReadBlocks(IBlockFile file, long from, Span<byte> buffer, in ReadContext context)
    {
        try
        {
            if (context.PageCache == PageCacheMode.Fill)
            {
                file.ReadBuffered(from, buffer);
                return true;
            }

            // The leading blocks may come from the page cache. The rest is read directly.
            bool mayUseCache = context.PageCache != PageCacheMode.Bypass;
            bool mayUseDisk = context.PageCache != PageCacheMode.CachedOnly;
            int cachedBytes = mayUseCache ? file.ReadIfCached(from, buffer) : 0;
            if (cachedBytes < buffer.Length && mayUseDisk)
            {
                ReadAndRecordLatency(file, from + cachedBytes, buffer[cachedBytes..]);
            }

            return cachedBytes == buffer.Length;
        }
        catch (IOException e)
        {
            throw new ObjectCorruptException(
                $"{context.Source}: cannot read {file.Name} at offset {from}: {e.Message}",
                e
            );
        }
    }

    private void ReadAndRecordLatency(IBlockFile file, long from, Span<byte> buffer)
    {
        long startedAt = Stopwatch.GetTimestamp();
        file.Read(from, buffer);
        Latency.Record(startedAt);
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

    private static int GetAlignedStart(in Extent extent) => extent.Position & -IBlockFile.BlockSize;

    private static long GetAlignedEnd(in Extent extent) =>
        AlignedBuffer.RoundUp((long)extent.Position + extent.StoredLength);

    /// <summary>
    /// Whether the second piece follows the first in the same segment, with no whole block between them.
    /// </summary>
    private static bool IsAdjacent(ExtentRead a, ExtentRead b) =>
        ReferenceEquals(a.Segment, b.Segment)
        && b.Extent.Position >= a.Extent.Position
        && GetAlignedStart(b.Extent) <= GetAlignedEnd(a.Extent);

    /// <summary>Consecutive pieces that are read in one I/O.</summary>
    /// <param name="First">The index of the first piece.</param>
    /// <param name="Last">The index of the last piece.</param>
    /// <param name="From">The offset in the file of the first block.</param>
    /// <param name="Length">The size of the blocks in bytes.</param>
    private readonly record struct Run(int First, int Last, long From, int Length);
}

/// <param name="Source">The object that the data belongs to, for error messages.</param>
/// <param name="OnVerified">An optional callback for each unit that was read and verified.</param>
internal readonly record struct ReadContext(
    object Source,
    PageCacheMode PageCache = PageCacheMode.Bypass,
    VerifiedUnitCallback? OnVerified = null
);

internal delegate void VerifiedUnitCallback(ExtentRead piece, int position, ReadOnlySpan<byte> unit);
