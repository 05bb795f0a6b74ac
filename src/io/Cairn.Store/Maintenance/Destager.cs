using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Segments;
using Cairn.Store.Staging;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Destages small writes to a permanent location in a segment, oldest first, so that they are no longer needed in
/// memory or in the WAL. Most stay in place, because their WAL file is a segment; the others are copied. Writes that
/// are adjacent in an object are also copied, so that they can be read contiguously.
/// </summary>
internal sealed class Destager(EngineContext engine) : IDisposable
{
    /// <summary>The amount of data collected per acquisition of the lock.</summary>
    private const int BytesPerLock = 64 << 10;

    /// <summary>The amount of data destaged before the caller's stop condition is checked again.</summary>
    private const int BytesPerBatch = 1 << 20;

    /// <summary>The number of adjacent writes at which rewriting them contiguously is worthwhile.</summary>
    private const int MinWritesToCoalesce = 4;

    /// <summary>The number of writes examined per acquisition of the lock.</summary>
    private const int DropsPerLock = 64;

    private readonly ExtentMover _mover = new(engine, AppendStream.Destage);
    private readonly InPlaceDestager _inPlaceDestager = new(engine);

    /// <summary>The chunks collected since the last flush.</summary>
    private readonly HashSet<ChunkId> _collectedChunks = [];

    /// <summary>The current run of adjacent writes in the chunk.</summary>
    private readonly List<StagedBlob> _runWrites = [];

    private bool _isUrgent;

    public long BytesWritten => _mover.BytesWritten;

    /// <summary>
    /// Gives small writes, which so far are only in memory and in the WAL (staged), a permanent location. It covers all
    /// transactions up to <paramref name="sequence"/>, unless <paramref name="shouldStop"/> returns true.
    /// </summary>
    /// <param name="isUrgent">
    /// Whether other threads are waiting for destaging to finish. If so, it does not yield the store's lock to them.
    /// </param>
    /// <returns>False if no segment was free.</returns>
    public bool Run(ulong sequence, Func<bool> shouldStop, bool isUrgent = true)
    {
        _isUrgent = isUrgent;
        while (true)
        {
            // Writes that have been destaged or overwritten are dropped first, so the oldest one still needs work.
            DropUnreferenced();
            if (IsFinished(sequence, shouldStop))
            {
                return true;
            }

            CollectBatch(sequence);
            if (!_mover.Flush())
            {
                return false;
            }
        }
    }

    public void Dispose() => _mover.Dispose();

    private bool IsFinished(ulong lastSequence, Func<bool> shouldStop)
    {
        lock (engine.StoreLock)
        {
            StagedBlob? oldest = engine.Staging.Oldest;
            bool isAllDestaged = oldest is null || oldest.Id.Sequence > lastSequence;
            return isAllDestaged || shouldStop();
        }
    }

    private void YieldToWaiters()
    {
        if (!_isUrgent && !engine.IsStagingNearlyFull)
        {
            engine.StoreLock.YieldToWaiters();
        }
    }

    /// <summary>
    /// Destages a batch of the oldest small writes, up to transaction <paramref name="sequence"/>, which gives them a
    /// permanent location. Each either stays where the WAL put it, or is added to the mover, which copies it.
    /// </summary>
    private void CollectBatch(ulong sequence)
    {
        // CollectNextWrites does the destaging, and uses this set to handle each chunk only once per batch.
        _collectedChunks.Clear();

        StagedBlob? lastCollected = null;
        int bytesInBatch = 0;
        while (bytesInBatch < BytesPerBatch)
        {
            YieldToWaiters();
            lock (engine.StoreLock)
            {
                CollectedWrites writes = CollectNextWrites(lastCollected, sequence);
                if (writes.EndsBatch)
                {
                    return;
                }

                lastCollected = writes.Last;
                bytesInBatch += writes.Bytes;
            }
        }
    }

    /// <summary>
    /// Adds staged writes to the current batch, oldest first. The caller holds the store's lock, so this returns after
    /// a limited number of bytes to let other threads have it.
    /// </summary>
    /// <param name="lastCollected">The write to continue after, or null to start with the oldest.</param>
    /// <param name="lastSequence">The last transaction whose writes must be destaged.</param>
    private CollectedWrites CollectNextWrites(StagedBlob? lastCollected, ulong lastSequence)
    {
        int bytes = 0;
        StagedBlob? next = ClaimNextWrite(lastCollected, lastSequence);
        while (next is not null && bytes < BytesPerLock)
        {
            bool fitsInBuffer = TryCollectWrite(next, ref bytes);
            if (!fitsInBuffer)
            {
                return new CollectedWrites(lastCollected, bytes, EndsBatch: true);
            }

            engine.Catalog.TrimCache();
            lastCollected = next;
            next = ClaimNextWrite(lastCollected, lastSequence);
        }

        // A write that was claimed but not collected is simply claimed again later.
        return new CollectedWrites(lastCollected, bytes, EndsBatch: next is null);
    }

    /// <summary>
    /// Returns the write after the previous one, and defers it to the destager. No other thread drops a deferred write,
    /// so it stays in the list while the lock is released.
    /// </summary>
    /// <returns>Null if no write is left that must be destaged.</returns>
    private StagedBlob? ClaimNextWrite(StagedBlob? previous, ulong lastSequence)
    {
        StagedBlob? next = previous is null ? engine.Staging.Oldest : previous.Newer;
        if (next is null || next.Id.Sequence > lastSequence)
        {
            return null;
        }

        engine.Staging.DeferToDestager(next);
        return next;
    }

    /// <summary>
    /// Adds each chunk (fixed-size part of an object) that a staged write has touched to the current batch, and adds
    /// the size of its staged data to <paramref name="collectedBytes"/>.
    /// </summary>
    /// <returns>False if the mover's buffer is too full for a chunk, which is then left for the next batch.</returns>
    private bool TryCollectWrite(StagedBlob write, ref int collectedBytes)
    {
        // ExtentRefs counts the extents that still use the write's in-memory (staged) data. CollectChunk may lower it,
        // and at 0 nothing is left to do.
        for (int i = 0; write.ExtentRefs > 0 && i < write.ChunkCount; i++)
        {
            Chunk? chunk = FindUncollectedChunk(write.GetChunk(i));
            if (chunk is null)
            {
                continue;
            }

            // The mover buffers data to be copied. An empty one always accepts the chunk, so every batch makes
            // progress.
            bool hasRoom = _mover.IsEmpty || CanFitChunk(chunk);
            if (!hasRoom)
            {
                return false;
            }

            collectedBytes += CollectChunk(chunk, write);
            _collectedChunks.Add(chunk.Id);
        }

        return true;
    }

    /// <returns>Null if the chunk is already in the batch, or has been removed since it was written.</returns>
    private Chunk? FindUncollectedChunk(ChunkId id) => _collectedChunks.Contains(id) ? null : FindChunk(id);

    /// <summary>
    /// Looks up a chunk, which may release the lock to read the disk. The current write stays in the staging table
    /// meanwhile, because it has been deferred to the destager, and no other thread drops such writes.
    /// </summary>
    private Chunk? FindChunk(ChunkId id) =>
        engine.Catalog.FindCached(id)
        ?? engine.IndexReader.Query((engine.Catalog, id), static s => s.Catalog.FindChunk(s.id));

    private bool CanFitChunk(Chunk chunk)
    {
        int bytes = 0;
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            if (extent.IsStaged)
            {
                bytes += ExtentMover.GetMaxStoredSize(extent.Length);
            }
        }

        return _mover.CanFit(bytes);
    }

    /// <summary>
    /// Destages a chunk: gives its staged extents, whose data is only in memory and the WAL, a permanent location. It
    /// handles one run of adjacent extents at a time, and includes those of later transactions if they are durable.
    /// </summary>
    /// <param name="required">The write that must be destaged, whether or not it is durable.</param>
    /// <returns>
    /// The number of bytes that are no longer staged, or will not be once the mover has written them.
    /// </returns>
    private int CollectChunk(Chunk chunk, StagedBlob required)
    {
        int bytes = 0;
        ReadOnlySpan<Extent> extents = chunk.Extents;
        int runStart = 0;
        while (runStart < extents.Length)
        {
            int extentsInRun = SelectRun(extents[runStart..], required);
            if (extentsInRun == 0)
            {
                // This extent is not staged, or it belongs to another write that is still being committed.
                runStart++;
                continue;
            }

            ReadOnlySpan<Extent> run = extents.Slice(runStart, extentsInRun);
            bytes += run[^1].End - run[0].Offset;
            DestageRun(chunk, runStart, run);
            runStart += run.Length;
        }

        return bytes;
    }

    /// <summary>
    /// Destages the current run in place if it is short and already in a segment. Otherwise it is copied, which also
    /// makes it contiguous.
    /// </summary>
    private void DestageRun(Chunk chunk, int firstExtentIndex, ReadOnlySpan<Extent> run)
    {
        bool staysInPlace =
            _runWrites.Count < MinWritesToCoalesce && _runWrites.TrueForAll(static b => b.Location is not null);
        if (!staysInPlace)
        {
            QueueExtentsForMove(chunk, run);
            return;
        }

        for (int i = 0; i < _runWrites.Count; i++)
        {
            _inPlaceDestager.DestageInPlace(chunk, firstExtentIndex + i, _runWrites[i]);
        }
    }

    /// <summary>
    /// Sets <see cref="_runWrites"/> to the writes of the leading extents that are adjacent and can be given a
    /// permanent location (destaged) now. A write that is still being committed qualifies only if it is <paramref
    /// name="required"/>.
    /// </summary>
    /// <returns>The number of these extents.</returns>
    private int SelectRun(ReadOnlySpan<Extent> extents, StagedBlob required)
    {
        _runWrites.Clear();
        for (int i = 0; i < extents.Length; i++)
        {
            bool followsGap = i > 0 && extents[i].Offset != extents[i - 1].End;
            if (followsGap)
            {
                break;
            }

            StagedBlob? blob = GetDestageableBlob(extents[i], required);
            if (blob is null)
            {
                break;
            }

            _runWrites.Add(blob);
        }

        return _runWrites.Count;
    }

    /// <returns>
    /// Null if the extent cannot be destaged now. Data that is being committed gets its location from the WAL.
    /// </returns>
    private StagedBlob? GetDestageableBlob(in Extent extent, StagedBlob required)
    {
        if (!extent.IsStaged)
        {
            return null;
        }

        StagedBlob blob = engine.Staging.Get(extent.Write);
        if (blob.IsLocationPending && !ReferenceEquals(blob, required))
        {
            return null;
        }

        return blob;
    }

    /// <summary>Copies the data of the current run into the mover's buffer.</summary>
    private void QueueExtentsForMove(Chunk chunk, ReadOnlySpan<Extent> run)
    {
        bool shouldCache = _runWrites.Exists(static b => b.ShouldCache);
        Span<byte> target = _mover.Add(chunk.Id, run, shouldCache);
        for (int i = 0; i < run.Length; i++)
        {
            ReadOnlySpan<byte> data = _runWrites[i].Data.Slice(run[i].Position, run[i].Length);
            int offsetInRun = run[i].Offset - run[0].Offset;
            data.CopyTo(target[offsetInRun..]);
        }
    }

    /// <summary>Drops the oldest staged writes that no chunk references.</summary>
    private void DropUnreferenced()
    {
        bool hasMore = true;
        while (hasMore)
        {
            YieldToWaiters();
            lock (engine.StoreLock)
            {
                hasMore = DropUnreferencedBatch();
                engine.Catalog.TrimCache();
                Monitor.PulseAll(engine.StoreLock);
            }
        }
    }

    /// <returns>Whether there may be more to drop.</returns>
    private bool DropUnreferencedBatch()
    {
        for (int dropped = 0; dropped < DropsPerLock; dropped++)
        {
            StagedBlob? oldest = engine.Staging.Oldest;
            if (oldest is null || oldest.ExtentRefs != 0)
            {
                return false;
            }

            engine.Staging.Drop(oldest);
        }

        return true;
    }

    /// <summary>What was collected during one acquisition of the lock.</summary>
    /// <param name="Last">The last write in the batch so far.</param>
    /// <param name="EndsBatch">Whether no write is left, or the mover's buffer is full.</param>
    private readonly record struct CollectedWrites(StagedBlob? Last, int Bytes, bool EndsBatch);
}
