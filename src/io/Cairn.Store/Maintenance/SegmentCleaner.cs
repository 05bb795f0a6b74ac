using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Reading;
using Cairn.Store.Segments;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Empties the segments with the least live data, one at a time, concurrently with client I/O. It reads the segment
/// sequentially, looks up the chunks that its owner records list, and moves what they still have there. The data is
/// written in the order of the objects, and adjacent extents are joined. A crash loses only the progress: the old
/// locations apply again, and an emptied segment is not reused before the next checkpoint.
/// </summary>
internal sealed class SegmentCleaner(EngineContext engine, ExtentMover mover) : IDisposable
{
    /// <summary>
    /// The lookups of a batch go to the disk together, and take a fraction of a millisecond under the lock.
    /// </summary>
    private const int ChunksPerLock = 64;

    private const int OwnerRecordsPerLock = 16;

    /// <summary>A commit may have to wait for one read of this size.</summary>
    private const int ReadBytes = 512 << 10;

    /// <summary>Below this fraction of live data, reading only the live extents is cheaper.</summary>
    private const int SparseDivisor = 64;

    /// <summary>
    /// One pass over the segment table selects this fraction of it, so that the cost for each victim is constant.
    /// </summary>
    private const int CandidateDivisor = 256;

    /// <summary>For pacing, reading a whole segment counts as this fraction of the work of cleaning it.</summary>
    private const int ReadShareDivisor = 4;

    /// <summary>Writers are paced only while <see cref="SegmentTable.CleanerLag"/> is above this.</summary>
    private const double MaxUnpacedLag = 0.25;

    /// <summary>Writers get at least this share of the reclaimed space, however far the cleaner is behind.</summary>
    private const double MinWriterShare = 0.25;

    private readonly DiskReader _disk = new(engine.Buffers);
    private readonly byte[] _chunkData = new byte[ExtentLayout.ChunkBytes];
    private readonly Queue<Segment> _candidates = [];

    /// <summary>
    /// Segments with an unreadable block, or from which nothing could be moved. They are skipped until their slot is
    /// reused or the store is reopened.
    /// </summary>
    private readonly HashSet<(int Slot, uint Generation)> _skipped = [];

    /// <summary>The buffer for reading a whole segment, or null while the cleaner is idle.</summary>
    private AlignedBuffer? _content;

    /// <summary>Whether writers have been slowed down since the cleaning of the current segment began.</summary>
    private bool _hasPacedWriters;

    /// <summary>Cleans one segment. Its space is free after the next checkpoint.</summary>
    /// <returns>False if there was nothing worth cleaning, or no space for the data.</returns>
    public bool Run()
    {
        Segment? victim = PinVictim();
        if (victim is null)
        {
            return false;
        }

        try
        {
            return Clean(victim);
        }
        finally
        {
            lock (engine.StoreLock)
            {
                victim.Pins--;
            }
        }
    }

    /// <summary>Frees the memory for a segment, and lets writers run freely, until the next run.</summary>
    public void Dispose()
    {
        engine.CleanerPacer.RemoveLimit();
        _candidates.Clear();
        _content?.Dispose();
        _content = null;
    }

    /// <summary>
    /// Moves the data that is still in use (live) out of a segment, so that the segment can be reused.
    /// </summary>
    /// <returns>False if there is no space for the data.</returns>
    private bool Clean(Segment victim)
    {
        long liveBytesBefore = victim.LiveBytes;
        _hasPacedWriters = false;
        if (!TryReadAndMove(victim, liveBytesBefore))
        {
            return false;
        }

        // A segment from which nothing could be moved would otherwise be selected again and again.
        bool madeProgress = victim.LiveBytes < liveBytesBefore;
        if (!madeProgress)
        {
            ExcludeFromCleaning(victim);
        }

        if (_hasPacedWriters)
        {
            engine.CleaningCost.Record(
                movedBytes: liveBytesBefore,
                freedBytes: engine.Segments.SegmentBytes - liveBytesBefore
            );
        }

        return true;
    }

    /// <summary>
    /// Reads a segment and moves its live data. Throttled writers are granted the reclaimed space gradually: one share
    /// during the read, and the rest during the move.
    /// </summary>
    /// <returns>False if there is no space for the data.</returns>
    private bool TryReadAndMove(Segment victim, long liveBytes)
    {
        long bytesToGrant = engine.Segments.SegmentBytes - victim.LiveBytes;
        long shareOfRead = bytesToGrant / ReadShareDivisor;

        // In a nearly empty segment, it is cheaper to read only the live parts as they are moved.
        bool isWorthReadingWhole = liveBytes >= engine.Segments.SegmentBytes / SparseDivisor;
        bool isSegmentInMemory = isWorthReadingWhole && TryReadWholeSegment(victim, shareOfRead);
        if (isSegmentInMemory)
        {
            bytesToGrant -= shareOfRead;
        }

        return TryMoveLiveData(victim, isSegmentInMemory, bytesToGrant);
    }

    /// <summary>Moves the data that any chunk still has in the segment, one batch of chunks at a time.</summary>
    /// <param name="victim">The segment.</param>
    /// <param name="isSegmentInMemory">Whether the whole segment has been read into <see cref="_content"/>.</param>
    /// <param name="gain">The reclaimed bytes that this work counts as, for pacing.</param>
    /// <returns>False if there is no space for the data.</returns>
    private bool TryMoveLiveData(Segment victim, bool isSegmentInMemory, long gain)
    {
        List<ChunkId> owners = ReadOwners(victim);
        ChunkId[][] batches = [.. owners.Order().Distinct().Chunk(ChunksPerLock)];
        foreach (ChunkId[] batch in batches)
        {
            PaceWriters(gain / batches.Length);
            foreach (LiveRun run in FindLiveRuns(victim, batch))
            {
                if (!TryMove(victim, run, isSegmentInMemory))
                {
                    return false;
                }
            }
        }

        return mover.Flush();
    }

    private bool IsEligible(Segment segment)
    {
        if (segment.State != SegmentState.Sealed || segment.Pending.Count > 0)
        {
            return false;
        }

        int segmentBytes = engine.Segments.SegmentBytes;
        double maxLiveBytes = segmentBytes * CleaningLimits.GetMaxLiveRatio(segmentBytes);
        if (segment.LiveBytes <= 0 || segment.LiveBytes > maxLiveBytes)
        {
            return false;
        }

        return !_skipped.Contains((segment.Slot, segment.Generation));
    }

    /// <summary>Selects the next segment to clean, pins it, and opens its file.</summary>
    /// <returns>Null if no segment is eligible.</returns>
    private Segment? PinVictim()
    {
        // The first pass uses the candidates that earlier calls have left, and the second uses new ones.
        for (int pass = 0; pass < 2; pass++)
        {
            Segment? victim = PinNextCandidate();
            if (victim is not null)
            {
                return victim;
            }

            SelectCandidates();
        }

        return null;
    }

    private Segment? PinNextCandidate()
    {
        lock (engine.StoreLock)
        {
            while (_candidates.TryDequeue(out Segment? segment))
            {
                if (IsEligible(segment))
                {
                    segment.Pins++;
                    engine.Segments.GetFile(segment.Slot);
                    return segment;
                }
            }

            return null;
        }
    }

    /// <summary>
    /// Queues the eligible segments with the least live data. This reads the table without the lock. Slots are never
    /// removed from it, and <see cref="PinNextCandidate"/> checks each candidate again.
    /// </summary>
    private void SelectCandidates()
    {
        IReadOnlyList<Segment> all = engine.Segments.All;
        int slotCount = all.Count;
        int maxCandidates = (slotCount / CandidateDivisor) + 1;

        List<Segment> eligible = [];
        for (int slot = 0; slot < slotCount; slot++)
        {
            // A slot that another thread is adding may still read as null.
            Segment? segment = all[slot];
            if (segment is not null && IsEligible(segment))
            {
                eligible.Add(segment);
            }
        }

        foreach (Segment segment in eligible.OrderBy(static s => s.LiveBytes).Take(maxCandidates))
        {
            _candidates.Enqueue(segment);
        }
    }

    /// <summary>Reads the whole segment into <see cref="_content"/>.</summary>
    /// <param name="victim">The segment.</param>
    /// <param name="gain">The reclaimed bytes that this read counts as, for pacing.</param>
    /// <returns>False if a block is unreadable. The live extents must then be read one by one.</returns>
    private bool TryReadWholeSegment(Segment victim, long gain)
    {
        _content ??= new AlignedBuffer(engine.Segments.SegmentBytes);
        try
        {
            for (int offset = 0; offset < _content.Capacity; offset += ReadBytes)
            {
                PaceWriters(gain * ReadBytes / _content.Capacity);
                victim.File!.Read(offset, _content.Span.Slice(offset, ReadBytes));
            }

            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }

    /// <summary>Returns the chunks that may have data in the segment, unsorted and with duplicates.</summary>
    private List<ChunkId> ReadOwners(Segment victim)
    {
        List<ChunkId> owners = [];
        bool ReadRecords(int first) =>
            engine.Catalog.SegmentRecords.ReadOwners(victim, first, OwnerRecordsPerLock, owners);

        int nextRecord = 0;
        bool hasMore = true;
        while (hasMore)
        {
            lock (engine.StoreLock)
            {
                hasMore = engine.IndexReader.Query(nextRecord, ReadRecords);
            }

            nextRecord += OwnerRecordsPerLock;
        }

        return owners;
    }

    /// <summary>Returns the extents that these chunks still have in the segment.</summary>
    private List<LiveRun> FindLiveRuns(Segment victim, ChunkId[] batch)
    {
        List<LiveRun> runs = [];
        engine.StoreLock.YieldToWaiters();
        lock (engine.StoreLock)
        {
            StoreCatalog catalog = engine.Catalog;
            Chunk?[] chunks = engine.IndexReader.Query(batch, ids => Array.ConvertAll(ids, catalog.FindChunk));
            foreach (Chunk chunk in chunks.OfType<Chunk>())
            {
                AddLiveRuns(victim, chunk, runs);
            }

            catalog.TrimCache();
        }

        return runs;
    }

    /// <summary>
    /// Adds a run for each series of the chunk's extents that are adjacent and stored in the segment.
    /// </summary>
    private static void AddLiveRuns(Segment victim, Chunk chunk, List<LiveRun> runs)
    {
        ReadOnlySpan<Extent> extents = chunk.Extents;
        int first = 0;
        while (first < extents.Length)
        {
            if (!IsStoredIn(victim, extents[first]))
            {
                first++;
                continue;
            }

            int end = first + 1;
            while (end < extents.Length && ContinuesRun(victim, extents[end], previous: extents[end - 1]))
            {
                end++;
            }

            runs.Add(new LiveRun(chunk.Id, extents[first..end].ToArray()));
            first = end;
        }
    }

    private static bool ContinuesRun(Segment victim, in Extent extent, in Extent previous) =>
        IsStoredIn(victim, extent) && extent.Offset == previous.End;

    private static bool IsStoredIn(Segment segment, in Extent extent) => extent.IsStored && extent.Slot == segment.Slot;

    /// <summary>
    /// Reads and verifies a run of adjacent extents from the segment that is being cleaned, and passes the data to the
    /// mover, which writes it elsewhere.
    /// </summary>
    /// <returns>False if there is no space for the data.</returns>
    private bool TryMove(Segment victim, LiveRun run, bool isSegmentInMemory)
    {
        // The scratch buffer receives the whole run, with each extent at its distance from the start of the run.
        int runStart = run.Extents[0].Offset;
        Span<byte> data = _chunkData.AsSpan(0, run.Extents[^1].End - runStart);
        try
        {
            foreach (Extent extent in run.Extents)
            {
                ExtentRead piece = new(victim, victim.File!, extent, ResultOffset: extent.Offset - runStart);
                ReadVerified(piece, run.Chunk, data, isSegmentInMemory);
            }
        }
        catch (ObjectCorruptException)
        {
            return TryMoveCorruptRun(victim, run);
        }

        return mover.TryAdd(run.Chunk, run.Extents, data);
    }

    /// <summary>
    /// Moves a run that has failed verification, one extent at a time. Corrupt data keeps failing its checksums at the
    /// new location, so reads still report it, and a scrub can repair its object.
    /// </summary>
    /// <returns>False if there is no space for the data.</returns>
    private bool TryMoveCorruptRun(Segment victim, LiveRun run)
    {
        foreach (Extent extent in run.Extents)
        {
            byte[]? stored = TryReadUnverified(victim, extent);
            if (stored is null)
            {
                // A read error may be temporary, so the only copy of the data is left in place.
                ExcludeFromCleaning(victim);
                continue;
            }

            ReadOnlySpan<byte> data = stored.AsSpan(extent.Skip, extent.Length);
            uint[] checksums = ComputeChecksumsKeepingErrors(victim, extent, stored);
            if (!mover.TryAdd(run.Chunk, [extent], data, checksums))
            {
                return false;
            }
        }

        return true;
    }

    /// <returns>The bytes that the extent's checksums cover, or null if the disk cannot read them.</returns>
    private static byte[]? TryReadUnverified(Segment victim, in Extent extent)
    {
        int bytesBefore = extent.Position % IBlockFile.BlockSize;
        using var blocks = new AlignedBuffer(AlignedBuffer.RoundUp(bytesBefore + extent.StoredLength));
        try
        {
            victim.File!.Read(extent.Position - bytesBefore, blocks.Span);
        }
        catch (IOException)
        {
            return null;
        }

        return blocks.Span.Slice(bytesBefore, extent.StoredLength).ToArray();
    }

    /// <summary>
    /// Computes the checksums for the new copy of an extent, whose units may start at other offsets than the old ones.
    /// A unit gets a wrong checksum if any of its bytes come from a unit that fails its own.
    /// </summary>
    private static uint[] ComputeChecksumsKeepingErrors(Segment victim, in Extent extent, ReadOnlySpan<byte> stored)
    {
        uint[] checksums = ExtentLayout.ComputeChecksums(stored.Slice(extent.Skip, extent.Length));
        for (int unit = 0; unit < checksums.Length; unit++)
        {
            int from = extent.Offset + (unit * ExtentLayout.UnitBytes);
            int to = Math.Min(from + ExtentLayout.UnitBytes, extent.End);
            Extent source = extent.Slice(from, to);
            ReadOnlySpan<byte> sourceBytes = stored[(source.Position - extent.Position)..];

            ExtentRead piece = new(victim, victim.File!, source, ResultOffset: 0);
            bool isIntact = DiskReader.TryVerifyAndCopy(piece, sourceBytes, result: [], new ReadContext(victim));
            if (!isIntact)
            {
                checksums[unit] = ~checksums[unit];
            }
        }

        return checksums;
    }

    /// <summary>
    /// Takes an extent from the copy of the whole segment if there is one and its checksums match, and otherwise reads
    /// it from the disk.
    /// </summary>
    /// <exception cref="ObjectCorruptException">The data on the disk is corrupt or unreadable.</exception>
    private void ReadVerified(ExtentRead piece, ChunkId chunk, Span<byte> destination, bool isSegmentInMemory)
    {
        if (isSegmentInMemory)
        {
            ReadOnlySpan<byte> stored = _content!.Span[piece.Extent.Position..];
            if (DiskReader.TryVerifyAndCopy(piece, stored, destination, new ReadContext(piece.Segment)))
            {
                return;
            }
        }

        _disk.Read([piece], destination, $"{chunk}");
    }

    /// <summary>Keeps the segment from being selected again.</summary>
    private void ExcludeFromCleaning(Segment victim) => _skipped.Add((victim.Slot, victim.Generation));

    /// <summary>
    /// Lets writers use a share of the space that a step reclaims. The share falls as the cleaner falls further behind.
    /// </summary>
    private void PaceWriters(long reclaimedBytes)
    {
        double lag = engine.Segments.CleanerLag;
        if (lag <= MaxUnpacedLag)
        {
            engine.CleanerPacer.RemoveLimit();
            return;
        }

        _hasPacedWriters = true;
        double share = Math.Max(MinWriterShare, 2 - (2 * lag));
        engine.CleanerPacer.Grant((long)(reclaimedBytes * share));
    }

    /// <summary>
    /// Extents that are adjacent in a chunk, and are all stored in the segment that is being cleaned.
    /// </summary>
    private readonly record struct LiveRun(ChunkId Chunk, Extent[] Extents);
}
