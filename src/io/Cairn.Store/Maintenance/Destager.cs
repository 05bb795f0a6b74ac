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
    private readonly List<StagedBlob> _run = [];

    /// <summary>The number of bytes collected since the last flush.</summary>
    private int _collectedBytes;
    private bool _isUrgent;

    public long BytesWritten => _mover.BytesWritten;

    /// <summary>
    /// Destages the writes of all transactions up to <paramref name="sequence"/>, or until
    /// <paramref name="shouldStop"/> returns true.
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
            DropUnreferenced();
            lock (engine.StoreLock)
            {
                if (engine.Staging.Oldest is not { } oldest || oldest.Id.Sequence > sequence || shouldStop())
                {
                    return true;
                }
            }

            CollectBatch(sequence);
            if (!_mover.Flush())
            {
                return false;
            }
        }
    }

    public void Dispose() => _mover.Dispose();

    private void YieldToWaiters()
    {
        if (!_isUrgent && !engine.IsStagingNearlyFull)
        {
            engine.StoreLock.YieldToWaiters();
        }
    }

    private void CollectBatch(ulong sequence)
    {
        _collectedChunks.Clear();
        _collectedBytes = 0;
        StagedBlob? last = null;
        bool more = true;
        while (more)
        {
            YieldToWaiters();
            lock (engine.StoreLock)
            {
                more = CollectNextWrites(sequence, ref last);
            }
        }
    }

    /// <returns>Whether there is more to collect and space for it.</returns>
    private bool CollectNextWrites(ulong sequence, ref StagedBlob? last)
    {
        for (
            int bytes = 0;
            (last is null ? engine.Staging.Oldest : last.Newer) is { } blob && blob.Id.Sequence <= sequence;
            last = blob
        )
        {
            engine.Staging.DeferToDestager(blob); // Keep the blob in the list while other threads hold the lock.
            if (bytes >= BytesPerLock)
            {
                _collectedBytes += bytes;
                return _collectedBytes < BytesPerBatch;
            }

            for (int i = 0; blob.ExtentRefs > 0 && i < blob.ChunkCount; i++)
            {
                if (!_collectedChunks.Contains(blob.GetChunk(i)) && FindChunk(blob.GetChunk(i)) is { } chunk)
                {
                    // All durable data in a chunk is destaged together, including that of later transactions.
                    if (!_mover.IsEmpty && !CanFitChunk(chunk))
                    {
                        return false;
                    }

                    bytes += CollectChunk(chunk, blob);
                    _collectedChunks.Add(chunk.Id);
                }
            }

            engine.Catalog.TrimCache();
        }

        return false;
    }

    /// <summary>This may release the lock. Only the destager drops the writes that have been deferred to it.</summary>
    private Chunk? FindChunk(ChunkId id) =>
        engine.Catalog.FindCached(id)
        ?? engine.IndexReader.Query((engine.Catalog, id), static s => s.Catalog.FindChunk(s.id));

    private bool CanFitChunk(Chunk chunk)
    {
        int bytes = 0;
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            bytes += extent.IsStaged ? ExtentMover.GetMaxStoredSize(extent.Length) : 0;
        }

        return _mover.CanFit(bytes);
    }

    /// <param name="required">The write that must be destaged, whether or not it is durable.</param>
    /// <returns>
    /// The number of bytes that are no longer staged, or will not be once the mover has written them.
    /// </returns>
    private int CollectChunk(Chunk chunk, StagedBlob required)
    {
        int bytes = 0;
        ReadOnlySpan<Extent> extents = chunk.Extents;
        for (int at = 0; at < extents.Length; )
        {
            int from = at;
            _run.Clear();
            while (
                at < extents.Length
                && (at == from || extents[at].Offset == extents[at - 1].End)
                && GetDestageableBlob(extents[at], required) is { } blob
            )
            {
                _run.Add(blob);
                at++;
            }

            if (at == from)
            {
                at++;
                continue;
            }

            bytes += extents[at - 1].End - extents[from].Offset;
            if (_run.Count < MinWritesToCoalesce && _run.TrueForAll(static b => b.Location is not null))
            {
                for (int i = 0; i < _run.Count; i++)
                {
                    _inPlaceDestager.DestageInPlace(chunk, from + i, _run[i]);
                }
            }
            else
            {
                QueueExtentsForMove(chunk, extents[from..at]);
            }
        }

        return bytes;
    }

    /// <returns>
    /// Null if the extent cannot be destaged now. Data that is being committed gets its location from the WAL.
    /// </returns>
    private StagedBlob? GetDestageableBlob(in Extent extent, StagedBlob required) =>
        extent.IsStaged
        && engine.Staging.Get(extent.Write) is var blob
        && (!blob.IsLocationPending || ReferenceEquals(blob, required))
            ? blob
            : null;

    private void QueueExtentsForMove(Chunk chunk, ReadOnlySpan<Extent> run)
    {
        Span<byte> target = _mover.Add(chunk.Id, run, _run.Exists(static b => b.ShouldCache));
        for (int i = 0; i < run.Length; i++)
        {
            _run[i].Data.Slice(run[i].Position, run[i].Length).CopyTo(target[(run[i].Offset - run[0].Offset)..]);
        }
    }

    /// <summary>Drops the oldest staged writes that no chunk references.</summary>
    private void DropUnreferenced()
    {
        bool more = true;
        while (more)
        {
            YieldToWaiters();
            lock (engine.StoreLock)
            {
                more = DropUnreferencedBatch();
                engine.Catalog.TrimCache();
                Monitor.PulseAll(engine.StoreLock);
            }
        }
    }

    private bool DropUnreferencedBatch()
    {
        for (int dropped = 0; dropped < DropsPerLock; dropped++)
        {
            if (engine.Staging.Oldest is not { ExtentRefs: 0 } oldest)
            {
                return false;
            }

            engine.Staging.Drop(oldest);
        }

        return true;
    }
}
