using Cairn.Objects.Binary;
using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Index;
using Cairn.Store.Reading;
using Cairn.Store.Segments;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Empties the segments that have the least live data, by moving that elsewhere. To find the objects that use a segment, it reads the runs
/// of the last checkpoint from front to back, once for a whole batch of segments. So the store needs no map from segments to objects.
/// References that are newer than the checkpoint are found after the next one.
/// </summary>
internal sealed class Cleaner(EngineContext engine) : IDisposable
{
    /// <summary>
    /// A batch gains a sixteenth of all slots. More would save walks over the index, but take segments while much of their data is still
    /// live.
    /// </summary>
    private const int GainFraction = 16;
    private const int ChunksPerHold = 32;
    private readonly ExtentMover _mover = new(engine, AppendStream.Clean);
    private readonly DiskReader _disk = new(engine.Buffers);
    private readonly List<(ulong Uid, uint Chunk)> _candidates = [];

    /// <summary>
    /// Segments with a block that can't be read. They are left alone until a scrub has replaced the object.
    /// </summary>
    private readonly HashSet<(int Slot, uint Generation)> _unreadable = [];

    public long BytesWritten => _mover.BytesWritten;

    /// <summary>Cleans one batch of segments. Their space is free after the next checkpoint.</summary>
    /// <returns>False if there was nothing worth cleaning.</returns>
    public bool Run()
    {
        HashSet<int> victims;
        lock (engine.Gate)
        {
            victims = Choose();
        }

        if (victims.Count == 0)
        {
            return false;
        }

        using var runs = new RunMerger(engine.Storage, engine.Manifest.Runs);
        while (Gather(runs, victims) && Clean(victims))
        {
        }

        _mover.Flush();
        return true;
    }

    public void Dispose() => _mover.Dispose();

    /// <summary>
    /// Chooses the segments that gain the most for what has to be moved. All of the data that has to be moved must fit into the free space.
    /// The segments become empty only at the end of the walk, all at once, so a walk that runs out of room would have used it up for
    /// nothing.
    /// </summary>
    private HashSet<int> Choose()
    {
        long room = (long)engine.Segments.SlotsLeftToCleaning * engine.Segments.SegmentBytes;
        long gain = (long)Math.Max(2, engine.Segments.SlotCount / GainFraction) * engine.Segments.SegmentBytes;
        var victims = new HashSet<int>();
        foreach (Segment segment in engine.Segments.All
            .Where(
                s => s is { State: SegmentState.Sealed, LiveBytes: > 0, Pending.Count: 0 } && !_unreadable.Contains((s.Slot, s.Generation)))
            .OrderBy(static s => s.LiveBytes))
        {
            // The most room that its data can take elsewhere.
            room -= segment.LiveBytes + (segment.LiveBytes / ExtentLayout.UnusedFraction);
            if (room < 0 || segment.LiveBytes > engine.Segments.SegmentBytes * 9L / 10 || gain <= 0)
            {
                break;
            }

            gain -= engine.Segments.SegmentBytes - segment.LiveBytes;
            victims.Add(segment.Slot);
        }

        return victims;
    }

    /// <summary>Reads on until it has some chunks that had data in the chosen segments at the time of the checkpoint.</summary>
    /// <returns>False if there are no more.</returns>
    private bool Gather(RunMerger runs, HashSet<int> victims)
    {
        _candidates.Clear();
        while (_candidates.Count < ChunksPerHold && runs.Next() && runs.Key.Kind <= IndexKind.Chunk)
        {
            if (!runs.Removed && runs.Key.Kind >= IndexKind.Onode && IsIn(runs, victims))
            {
                _candidates.Add((runs.Key.Owner, runs.Key.Item));
            }
        }

        return _candidates.Count > 0;
    }

    private static bool IsIn(RunMerger runs, HashSet<int> victims)
    {
        var chunk = new ByteReader(runs.Value);
        return runs.Key.Kind == IndexKind.Onode ? OnodeCodec.IsIn(runs.Value, victims) : ChunkCodec.IsIn(ref chunk, victims);
    }

    /// <summary>Moves the data that these chunks still have in the chosen segments.</summary>
    /// <returns>False if there is no room for the data.</returns>
    private bool Clean(HashSet<int> victims)
    {
        var found = new List<FoundExtents>();
        lock (engine.Gate)
        {
            engine.ThrowIfFailed();
            foreach ((ulong uid, uint number) in _candidates)
            {
                if (engine.Catalog.TryByUid(uid) is { } onode && engine.Catalog.FindChunk(onode, number) is { } chunk)
                {
                    Find(onode, number, chunk, victims, found);
                }
            }

            engine.Catalog.Trim();
        }

        try
        {
            return found.TrueForAll(Move);
        }
        finally
        {
            lock (engine.Gate)
            {
                found.ForEach(chunk => chunk.Extents.ForEach(e => engine.Segments[e.Slot].Pins--));
            }
        }
    }

    private void Find(Onode onode, uint number, Chunk chunk, HashSet<int> victims, List<FoundExtents> found)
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
            found.Add(new FoundExtents(onode.Uid, number, onode.Id.ToString(), extents));
        }
    }

    private bool Move(FoundExtents found)
    {
        foreach (Extent extent in found.Extents)
        {
            byte[] bytes = new byte[extent.Length];
            StoredRead read;
            lock (engine.Gate)
            {
                read = new StoredRead(engine.Segments[extent.Slot], engine.Segments.FileOf(extent.Slot), extent, 0);
            }

            try
            {
                _disk.Read([read], bytes, found.Name);
            }
            catch (ObjectCorruptException)
            {
                // Readers get an error with the object's name, and scrubs find it. If the data were moved, its checksum would be computed
                // anew, and the damage would become valid data.
                _unreadable.Add((extent.Slot, read.Segment.Generation));
                continue;
            }

            if (!_mover.HasRoom(extent.Length) && !_mover.Flush())
            {
                return false;
            }

            bytes.CopyTo(_mover.Add(found.Uid, found.Chunk, [extent]));
        }

        return true;
    }

    private sealed record FoundExtents(ulong Uid, uint Chunk, string Name, List<Extent> Extents);
}
