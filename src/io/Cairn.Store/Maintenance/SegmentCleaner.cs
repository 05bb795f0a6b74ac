using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Reading;
using Cairn.Store.Segments;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Empties the segments with the least live data, one at a time, beside the clients. It reads the segment sequentially,
/// looks up the chunks that its owner records list, and moves what they still have there. The data is written in the
/// order of the objects, and adjacent extents are joined.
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

    private readonly DiskReader _disk = new(engine.Buffers);
    private readonly byte[] _chunkData = new byte[ExtentLayout.ChunkBytes];
    private readonly Queue<Segment> _candidates = [];

    /// <summary>Segments with an unreadable block. They are skipped until a scrub has repaired the object.</summary>
    private readonly HashSet<(int Slot, uint Generation)> _unreadable = [];

    private AlignedBuffer? _content;

    /// <summary>Cleans one segment. Its space is free after the next checkpoint.</summary>
    /// <returns>False if there was nothing worth cleaning, or no space for the data.</returns>
    public bool Run()
    {
        if (PinVictim() is not { } victim)
        {
            return false;
        }

        try
        {
            (long liveBytes, long gain) = (victim.LiveBytes, engine.Segments.SegmentBytes - victim.LiveBytes);
            bool isRead = liveBytes >= engine.Segments.SegmentBytes / SparseDivisor && TryReadContent(victim, gain / 4);
            ChunkId[][] batches = [.. ReadOwners(victim).Order().Distinct().Chunk(ChunksPerLock)];
            foreach (ChunkId[] batch in batches)
            {
                Pace((isRead ? gain - (gain / 4) : gain) / batches.Length);
                if (!FindLiveExtents(victim, batch).TrueForAll(found => Move(victim, found.Id, found.Extents, isRead)))
                {
                    return false;
                }
            }

            return mover.Flush() && (victim.LiveBytes < liveBytes || Skip(victim));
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
        engine.CleanerPacer.Grant(null);
        _candidates.Clear();
        _content?.Dispose();
        _content = null;
    }

    private bool IsEligible(Segment segment) =>
        segment is { State: SegmentState.Sealed, LiveBytes: > 0, Pending.Count: 0 }
        && segment.LiveBytes <= engine.Segments.SegmentBytes * 9L / 10
        && !_unreadable.Contains((segment.Slot, segment.Generation));

    private Segment? PinVictim()
    {
        for (int pass = 0; pass < 2; pass++)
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
            }

            // This reads the table without the lock. Slots are never removed from it, and the result is checked above.
            IReadOnlyList<Segment> all = engine.Segments.All;
            Enumerable
                .Range(0, all.Count)
                .Select(slot => all[slot])
                .OfType<Segment>()
                .Where(IsEligible)
                .OrderBy(static s => s.LiveBytes)
                .Take((all.Count / CandidateDivisor) + 1)
                .ToList()
                .ForEach(_candidates.Enqueue);
        }

        return null;
    }

    /// <returns>False if a block is unreadable. The live extents must then be read one by one.</returns>
    private bool TryReadContent(Segment victim, long progress)
    {
        _content ??= new AlignedBuffer(engine.Segments.SegmentBytes);
        try
        {
            for (int at = 0; at < _content.Capacity; at += ReadBytes)
            {
                Pace(progress * ReadBytes / _content.Capacity);
                victim.File!.Read(at, _content.Span.Slice(at, ReadBytes));
            }

            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }

    private List<ChunkId> ReadOwners(Segment victim)
    {
        List<ChunkId> owners = [];
        for ((int first, bool hasMore) = (0, true); hasMore; first += OwnerRecordsPerLock)
        {
            lock (engine.StoreLock)
            {
                hasMore = engine.IndexReader.Query(first, from =>
                    engine.Catalog.SegmentRecords.ReadOwners(victim, from, OwnerRecordsPerLock, owners)
                );
            }
        }

        return owners;
    }

    private List<(ChunkId Id, Extent[] Extents)> FindLiveExtents(Segment victim, ChunkId[] batch)
    {
        List<(ChunkId, Extent[])> found = [];
        List<Extent> adjacent = [];
        engine.StoreLock.YieldToWaiters();
        lock (engine.StoreLock)
        {
            StoreCatalog catalog = engine.Catalog;
            foreach (
                Chunk chunk in engine
                    .IndexReader.Query(batch, ids => Array.ConvertAll(ids, catalog.FindChunk))
                    .OfType<Chunk>()
            )
            {
                ReadOnlySpan<Extent> extents = chunk.Extents;
                for (int i = 0; i < extents.Length; i++)
                {
                    if (!extents[i].IsStored || extents[i].Slot != victim.Slot)
                    {
                        continue;
                    }

                    adjacent.Add(extents[i]);
                    if (
                        i + 1 == extents.Length
                        || !extents[i + 1].IsStored
                        || extents[i + 1].Slot != victim.Slot
                        || extents[i + 1].Offset != extents[i].End
                    )
                    {
                        found.Add((chunk.Id, [.. adjacent]));
                        adjacent.Clear();
                    }
                }
            }

            catalog.TrimCache();
        }

        return found;
    }

    /// <param name="extents">Adjacent extents.</param>
    /// <returns>False if there is no space for the data.</returns>
    private bool Move(Segment victim, ChunkId id, Extent[] extents, bool isRead)
    {
        Span<byte> data = _chunkData.AsSpan(0, extents[^1].End - extents[0].Offset);
        try
        {
            foreach (Extent extent in extents)
            {
                ExtentRead piece = new(victim, victim.File!, extent, extent.Offset - extents[0].Offset);
                if (
                    !isRead
                    || !DiskReader.TryVerifyAndCopy(
                        piece,
                        _content!.Span[extent.Position..],
                        data,
                        new ReadContext(victim)
                    )
                )
                {
                    _disk.Read([piece], data, $"{id}");
                }
            }
        }
        catch (ObjectCorruptException)
        {
            // Leave the extent in place, so that reads report the object as corrupt and scrubs detect it. Moving it
            // would recompute the checksum and make the corrupt data appear valid.
            return Skip(victim);
        }

        return mover.TryAdd(id, extents, data);
    }

    private bool Skip(Segment victim)
    {
        _unreadable.Add((victim.Slot, victim.Generation));
        return true;
    }

    /// <summary>
    /// Lets writers use a share of the space that a step reclaims. The share falls as the cleaner falls further behind.
    /// </summary>
    private void Pace(long reclaimedBytes)
    {
        double lag = engine.Segments.CleanerLag;
        engine.CleanerPacer.Grant(lag > 0.25 ? (long)(reclaimedBytes * Math.Max(0.25, 2 - (2 * lag))) : null);
    }
}
