using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Index;
using Cairn.Store.Reading;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Rewrites the parts of objects that small overwrites have scattered, so that they can be read sequentially again. It
/// goes round the chunks while the disk is idle, for as long as <see cref="StoreCatalog.DefragmentationCredit"/> lasts.
/// </summary>
internal sealed class Defragmenter(EngineContext engine, ExtentMover mover)
{
    /// <summary>The number of consecutive chunks that are rewritten together: 1 MiB.</summary>
    private const int GroupChunks = 8;

    /// <summary>A group is rewritten if that saves this many seeks.</summary>
    private const int MinSeeks = 6;

    private const int MinCredit = GroupChunks * ExtentLayout.ChunkBytes;
    private const int ChunksPerStep = 256;

    private readonly DiskReader _disk = new(engine.Buffers);
    private readonly RecordKey _key = new();
    private byte[] _data = [];

    /// <summary>The next chunk to examine. The first pass after a restart begins at the first chunk again.</summary>
    private ChunkId _next;

    /// <summary>The last transaction before the current pass began.</summary>
    private ulong? _passSequence;

    public bool HasWork => engine.Catalog.DefragmentationCredit >= MinCredit;

    /// <summary>Examines some chunks, and rewrites at most one group.</summary>
    /// <returns>False if there is no credit, or no space for the data.</returns>
    public bool RunStep()
    {
        if (!HasWork)
        {
            return false;
        }

        _passSequence = _next == default ? engine.Sequence : _passSequence;
        ChunkId? group = FindScatteredGroup(out long cost, out bool isAtEnd);
        bool hasSpace = group is { } first ? Rewrite(first, ref cost) : mover.Flush();
        lock (engine.StoreLock)
        {
            // Once a whole pass has seen no write, nothing is left to do. Credit must also not pile up in a store that
            // is rarely idle.
            long credit = Math.Min(engine.Catalog.DefragmentationCredit, 2 * engine.Catalog.DataBytes) - cost;
            engine.Catalog.DefragmentationCredit =
                isAtEnd && _passSequence == engine.Sequence ? 0 : Math.Max(0, credit);
        }

        return hasSpace && (HasWork || mover.Flush());
    }

    /// <summary>Counts the extents that continue the previous one in the object, but not on the disk.</summary>
    /// <param name="previous">The end of the previous extent, in the object and on the disk.</param>
    private static int CountSeeks(Chunk chunk, ref (long Offset, int Slot, int Position) previous)
    {
        (int seeks, long start) = (0, (long)chunk.Id.Number * ExtentLayout.ChunkBytes);
        foreach (ref readonly Extent extent in chunk.Extents)
        {
            if (extent.IsStored)
            {
                bool isNear =
                    extent.Slot == previous.Slot
                    && (uint)(extent.Position + extent.Skip - previous.Position) < ExtentLayout.UnitBytes;
                seeks += start + extent.Offset == previous.Offset && !isNear ? 1 : 0;
                previous = (start + extent.End, extent.Slot, extent.Position + extent.Skip + extent.Length);
            }
        }

        return seeks;
    }

    /// <returns>The first chunk of the group, or null if the step has found none.</returns>
    private ChunkId? FindScatteredGroup(out long bytesRead, out bool isAtEnd)
    {
        (ChunkId group, int seeks, int count, long bytes) = (_next, 0, 0, 0);
        (long, int, int) previous = (-1, 0, 0);
        IndexScan scan = new(_key.Chunk(_next).ToArray(), [(byte)RecordKind.Chunk + 1], (key, value) =>
        {
            var fields = new RecordKeyReader(key);
            ChunkId id = new(fields.ReadNumber(), (uint)fields.ReadNumber());
            if (id with { Number = id.Number / GroupChunks * GroupChunks } is var start && start != group)
            {
                (group, seeks, previous) = (start, 0, (-1, 0, 0));
                if (count >= ChunksPerStep)
                {
                    return false;
                }
            }

            (count, bytes) = (count + 1, bytes + key.Length + value.Length);
            seeks += CountSeeks(engine.Catalog.FindCached(id) ?? ChunkCodec.Decode(id, value), ref previous);
            return seeks < MinSeeks;
        });
        engine.IndexReader.Scan(scan);
        (bytesRead, isAtEnd) = (bytes, scan.IsAtEnd);
        _next =
            isAtEnd ? default
            : seeks >= MinSeeks ? group with { Number = group.Number + GroupChunks }
            : group;
        return seeks >= MinSeeks ? group : null;
    }

    /// <returns>False if there is no space for the data.</returns>
    private bool Rewrite(ChunkId first, ref long cost)
    {
        List<(ChunkId Id, List<Extent> Extents, int At)> ranges = [];
        List<ExtentRead> pieces = PinExtents(first, ranges);
        try
        {
            _data = _data.Length == 0 ? new byte[MinCredit] : _data;
            _disk.Read(pieces, _data, $"{first}");
            cost += pieces.Sum(static piece => piece.Extent.Length);

            // The sources must stay pinned until they have been replaced, or a reused slot could make other data look
            // like them.
            return ranges.TrueForAll(r =>
                    mover.TryAdd(r.Id, [.. r.Extents], _data.AsSpan(r.At, r.Extents[^1].End - r.Extents[0].Offset))
                ) && mover.Flush();
        }
        catch (ObjectCorruptException)
        {
            return true; // It is left for a scrub to find.
        }
        finally
        {
            lock (engine.StoreLock)
            {
                pieces.ForEach(static piece => piece.Segment.Pins--);
            }
        }
    }

    /// <param name="ranges">Receives the runs of adjacent extents, each with its offset in the group.</param>
    private List<ExtentRead> PinExtents(ChunkId first, List<(ChunkId Id, List<Extent> Extents, int At)> ranges)
    {
        List<ExtentRead> pieces = [];
        ChunkId[] ids =
        [
            .. Enumerable.Range(0, GroupChunks).Select(i => first with { Number = first.Number + (uint)i }),
        ];
        lock (engine.StoreLock)
        {
            foreach (
                Chunk chunk in engine
                    .IndexReader.Query(ids, all => Array.ConvertAll(all, engine.Catalog.FindChunk))
                    .OfType<Chunk>()
            )
            {
                foreach (
                    Extent extent in chunk
                        .Extents.ToArray()
                        .Where(e => e.IsStored && engine.Segments[e.Slot].Pending.Count == 0)
                )
                {
                    int at = ((int)(chunk.Id.Number - first.Number) * ExtentLayout.ChunkBytes) + extent.Offset;
                    if (ranges.Count == 0 || ranges[^1].Id != chunk.Id || ranges[^1].Extents[^1].End != extent.Offset)
                    {
                        ranges.Add((chunk.Id, [], at));
                    }

                    ranges[^1].Extents.Add(extent);
                    pieces.Add(
                        new ExtentRead(engine.Segments[extent.Slot], engine.Segments.GetFile(extent.Slot), extent, at)
                    );
                    pieces[^1].Segment.Pins++;
                }
            }

            engine.Catalog.TrimCache();
        }

        return pieces;
    }
}
