using Cairn.Objects.Binary;
using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Index;
using Cairn.Store.Reading;
using Cairn.Store.Segments;

namespace Cairn.Store.Maintenance;

/// <summary>
/// The segment cleaner: empties the segments with the least live data by relocating that data. To find the objects that use them, it scans
/// the runs of the last checkpoint once per batch of segments, so the store needs no reverse map from segments to objects. References newer
/// than the checkpoint are found after the next one.
/// </summary>
internal sealed class SegmentCleaner(EngineContext engine) : IDisposable
{
    /// <summary>
    /// A batch reclaims 1/16 of all slots. Larger batches would save index scans, but would include segments whose data is still mostly
    /// live.
    /// </summary>
    private const int ReclaimDivisor = 16;
    private const int ChunksPerLock = 32;
    private readonly ExtentMover _mover = new(engine, AppendStream.Clean);
    private readonly DiskReader _disk = new(engine.Buffers);
    private readonly List<(ulong Uid, uint Chunk)> _candidates = [];

    /// <summary>Segments with an unreadable block. They are skipped until a scrub has repaired the object.</summary>
    private readonly HashSet<(int Slot, uint Generation)> _unreadable = [];

    public long BytesWritten => _mover.BytesWritten;

    /// <summary>Cleans one batch of segments. Their space is free after the next checkpoint.</summary>
    /// <returns>False if there was nothing worth cleaning.</returns>
    public bool Run()
    {
        HashSet<int> victims;
        lock (engine.StoreLock)
        {
            victims = SelectVictims();
        }

        if (victims.Count == 0)
        {
            return false;
        }

        using var runs = new IndexRunMerger(engine.Storage, engine.Manifest.Runs);
        while (CollectCandidates(runs, victims) && MoveCandidates(victims))
        {
        }

        _mover.Flush();
        return true;
    }

    public void Dispose() => _mover.Dispose();

    /// <summary>
    /// Selects the segments that reclaim the most space for the least data moved. All their live data must fit in the free space: the
    /// segments become empty only at the end of the scan, so a scan that ran out of space would have consumed it without reclaiming any.
    /// </summary>
    private HashSet<int> SelectVictims()
    {
        long freeBytes = (long)engine.Segments.SlotsAvailableToCleaner * engine.Segments.SegmentBytes;
        long bytesToReclaim = (long)Math.Max(2, engine.Segments.SlotCount / ReclaimDivisor) * engine.Segments.SegmentBytes;
        var victims = new HashSet<int>();
        foreach (Segment segment in engine.Segments.All
            .Where(
                s => s is { State: SegmentState.Sealed, LiveBytes: > 0, Pending.Count: 0 } && !_unreadable.Contains((s.Slot, s.Generation)))
            .OrderBy(static s => s.LiveBytes))
        {
            // The maximum space that the segment's live data can occupy after relocation.
            freeBytes -= segment.LiveBytes + (segment.LiveBytes / ExtentLayout.PaddingDivisor);
            if (freeBytes < 0 || segment.LiveBytes > engine.Segments.SegmentBytes * 9L / 10 || bytesToReclaim <= 0)
            {
                break;
            }

            bytesToReclaim -= engine.Segments.SegmentBytes - segment.LiveBytes;
            victims.Add(segment.Slot);
        }

        return victims;
    }

    /// <summary>
    /// Continues the scan until it has a batch of chunks that had data in the victim segments at the time of the checkpoint.
    /// </summary>
    /// <returns>False if none remain.</returns>
    private bool CollectCandidates(IndexRunMerger runs, HashSet<int> victims)
    {
        _candidates.Clear();
        while (_candidates.Count < ChunksPerLock && runs.MoveNext() && runs.Key.Kind <= IndexRecordKind.Chunk)
        {
            if (!runs.IsTombstone && runs.Key.Kind >= IndexRecordKind.Onode && UsesAnySegment(runs, victims))
            {
                _candidates.Add((runs.Key.Owner, runs.Key.Item));
            }
        }

        return _candidates.Count > 0;
    }

    private static bool UsesAnySegment(IndexRunMerger runs, HashSet<int> victims)
    {
        var chunk = new ByteReader(runs.Value);
        return runs.Key.Kind == IndexRecordKind.Onode
            ? OnodeCodec.UsesAnySegment(runs.Value, victims)
            : ChunkCodec.UsesAnySegment(ref chunk, victims);
    }

    /// <summary>Relocates the data that the candidate chunks still have in the victim segments.</summary>
    /// <returns>False if there is no space for the data.</returns>
    private bool MoveCandidates(HashSet<int> victims)
    {
        var found = new List<LiveChunk>();
        lock (engine.StoreLock)
        {
            engine.ThrowIfFailed();
            foreach ((ulong uid, uint number) in _candidates)
            {
                if (engine.Catalog.FindByUid(uid) is { } onode && engine.Catalog.FindChunk(onode, number) is { } chunk)
                {
                    PinLiveExtents(onode, number, chunk, victims, found);
                }
            }

            engine.Catalog.TrimCache();
        }

        try
        {
            return found.TrueForAll(RelocateChunk);
        }
        finally
        {
            lock (engine.StoreLock)
            {
                found.ForEach(chunk => chunk.Extents.ForEach(e => engine.Segments[e.Slot].Pins--));
            }
        }
    }

    private void PinLiveExtents(Onode onode, uint number, Chunk chunk, HashSet<int> victims, List<LiveChunk> found)
    {
        var extents = new List<Extent>();
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            if (extent.IsStored && victims.Contains(extent.Slot))
            {
                engine.Segments[extent.Slot].Pins++;
                extents.Add(extent);
            }
        }

        if (extents.Count > 0)
        {
            found.Add(new LiveChunk(onode.Uid, number, onode.Id.ToString(), extents));
        }
    }

    private bool RelocateChunk(LiveChunk found)
    {
        foreach (Extent extent in found.Extents)
        {
            byte[] bytes = new byte[extent.Length];
            ExtentRead read;
            lock (engine.StoreLock)
            {
                read = new ExtentRead(engine.Segments[extent.Slot], engine.Segments.GetFile(extent.Slot), extent, 0);
            }

            try
            {
                _disk.Read([read], bytes, found.Name);
            }
            catch (ObjectCorruptException)
            {
                // Leave the extent in place, so that reads report the object as corrupt and scrubs detect it. Moving it would recompute the
                // checksum and make the corrupt data appear valid.
                _unreadable.Add((extent.Slot, read.Segment.Generation));
                continue;
            }

            if (!_mover.CanFit(extent.Length) && !_mover.Flush())
            {
                return false;
            }

            bytes.CopyTo(_mover.Add(found.Uid, found.Chunk, [extent]));
        }

        return true;
    }

    private sealed record LiveChunk(ulong Uid, uint Chunk, string Name, List<Extent> Extents);
}
