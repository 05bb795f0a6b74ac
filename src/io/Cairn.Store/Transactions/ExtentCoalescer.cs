using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Reading;

namespace Cairn.Store.Transactions;

/// <summary>
/// Bounds the size of a chunk's record. Each tiny write or hole adds an extent, so a chunk that has too many gets its
/// fragmented blocks rewritten whole, with the content that they have.
/// </summary>
/// <remarks>
/// The rewrite is an ordinary transaction, which the submitter of the last write submits before it returns. Only that
/// thread changes the PG's objects, so the content cannot change in between. If a crash loses the rewrite, the next
/// write to the chunk causes it again.
/// <para>
/// A clone inherits the extents that its newer versions lose, so it is rewritten in the same way. It then owns whole
/// blocks, including the bytes that it has shared until then, and inherits nothing more in them.
/// </para>
/// </remarks>
internal sealed class ExtentCoalescer(EngineContext engine)
{
    /// <summary>A block with more extents is rewritten, so that a chunk keeps at most a quarter of the limit.</summary>
    private const int MaxExtentsPerBlock = 4;

    private const int BlockBytes = ExtentLayout.UnitBytes;

    private readonly InMemoryReader _memory = new(engine);
    private readonly DiskReader _disk = new(engine.Buffers);
    private readonly DiskReadTracker _tracker = new(engine);

    /// <summary>
    /// Reads a chunk, and returns the writes of its fragmented blocks. The caller does not hold the lock.
    /// </summary>
    /// <returns>An empty transaction if the object was removed, or the chunk has lost or corrupt data.</returns>
    public StoreTransaction BuildRewrite(PgId pg, FragmentedChunk fragmented)
    {
        var rewrite = new StoreTransaction();
        ChunkContent? content = CopyFromMemory(pg, fragmented);
        if (content is null || !TryReadRest(content, fragmented.Object))
        {
            return rewrite;
        }

        foreach (int offset in content.FragmentedBlocks)
        {
            int length = Math.Min(BlockBytes, content.Data.Length - offset);
            ReadOnlyMemory<byte> block = content.Data.AsMemory(offset, length);
            rewrite.Add(new WriteData(fragmented.Object, GetStart(fragmented) + (ulong)offset, block));
        }

        return rewrite;
    }

    private static ulong GetStart(FragmentedChunk chunk) => (ulong)chunk.Number * ExtentLayout.ChunkBytes;

    /// <summary>Returns the offsets within the chunk of the blocks that have too many extents.</summary>
    private static List<int> FindFragmentedBlocks(Chunk? chunk)
    {
        List<int> offsets = [];
        for (int offset = 0; offset < ExtentLayout.ChunkBytes; offset += BlockBytes)
        {
            if (ChunkSlicer.FindOverlapping(chunk, offset, offset + BlockBytes).Length > MaxExtentsPerBlock)
            {
                offsets.Add(offset);
            }
        }

        return offsets;
    }

    /// <summary>Copies the part of a chunk that is in memory, and pins the segments that have the rest.</summary>
    /// <returns>Null if the object does not exist, or the chunk has no fragmented blocks or has lost data.</returns>
    private ChunkContent? CopyFromMemory(PgId pg, FragmentedChunk fragmented)
    {
        using (engine.StoreLock.Enter())
        {
            Onode? onode = engine.IndexReader.Query(fragmented, wanted => FindWithChunk(pg, wanted));
            if (onode is null)
            {
                return null;
            }

            List<int> blocks = FindFragmentedBlocks(engine.Catalog.FindChunk(onode, fragmented.Number));
            if (blocks.Count == 0)
            {
                return null;
            }

            ulong start = GetStart(fragmented);
            byte[] data = new byte[Math.Min(ExtentLayout.ChunkBytes, onode.GetBytesAfter(start))];
            if (!_memory.TryCopyFromMemory(onode, start, data, CacheMode.Random, out List<ExtentRead>? onDisk))
            {
                return null;
            }

            ChunkContent content = new(data, onDisk ?? [], blocks);
            DiskReadTracker.PinSegments(content.OnDisk);
            return content;
        }
    }

    /// <summary>Looks up an object, and loads the records that a read of one of its chunks needs.</summary>
    private Onode? FindWithChunk(PgId pg, FragmentedChunk fragmented)
    {
        Onode? onode = engine.Catalog.Find(pg, fragmented.Object);
        if (onode is not null)
        {
            TransactionPrefetcher.PrefetchRead(engine.Catalog, onode, GetStart(fragmented), ExtentLayout.ChunkBytes);
        }

        return onode;
    }

    /// <summary>Reads the part of a chunk that is only on disk, and unpins its segments.</summary>
    /// <returns>False if it is corrupt. A read or a scrub will report that, and have the object repaired.</returns>
    private bool TryReadRest(ChunkContent content, ObjectId id)
    {
        try
        {
            _disk.Read(content.OnDisk, content.Data, id.ToString());
            return true;
        }
        catch (ObjectCorruptException)
        {
            return false;
        }
        finally
        {
            _tracker.UnpinSegments(content.OnDisk);
        }
    }

    /// <param name="Data">The chunk's bytes, up to the end of the object.</param>
    /// <param name="OnDisk">The pieces that must be read into the data.</param>
    /// <param name="FragmentedBlocks">The offsets of the blocks to rewrite.</param>
    private sealed record ChunkContent(byte[] Data, List<ExtentRead> OnDisk, List<int> FragmentedBlocks);
}
