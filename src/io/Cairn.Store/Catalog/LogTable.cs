using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>
/// Stores the PG logs, which every write appends to and which are trimmed from the front. An append only copies the
/// entry into the collection's last block. A block is written to the index when it is full or a checkpoint needs it,
/// and its buffer is then reused. Guarded by the store's lock.
/// </summary>
/// <remarks>
/// A checkpoint is consistent as of one transaction. Blocks that are dirty at that point are frozen, and are written
/// before they change again.
/// </remarks>
internal sealed class LogTable(IndexStore index, CatalogIdAllocator ids)
{
    /// <summary>
    /// A block holds about 50 entries. One index record per entry would cost fifty times as much, and larger blocks
    /// would take more memory per PG.
    /// </summary>
    public const int BlockBytes = 4096;

    private const int MaxSpareBuffers = 256;

    private readonly Stack<byte[]> _spares = [];
    private readonly RecordKey _key = new();
    private List<LogTableBlock> _dirty = [];
    private List<LogTableBlock> _frozen = [];

    /// <summary>Adds an entry, or replaces the entry with the same version.</summary>
    public void Set(Collection collection, Eversion version, ReadOnlySpan<byte> value)
    {
        LogTableBlock? lastBlock = collection.LastLogBlock;
        if (lastBlock is null)
        {
            AppendToNewBlock(collection, version, value);
            return;
        }

        bool isOutOfOrder = version <= lastBlock.Last;
        if (isOutOfOrder)
        {
            Insert(collection, version, value);
            return;
        }

        // In the usual case, the entry is the newest and fits into the last block.
        int entryBytes = LogTableBlock.EntryOverhead + value.Length;
        if (lastBlock.Length + entryBytes <= BlockBytes)
        {
            MarkDirty(lastBlock);
            lastBlock.Append(version, value);
            return;
        }

        // The last block is full, so it moves to the index and the entry starts a new block.
        Unload(lastBlock);
        AppendToNewBlock(collection, version, value);
    }

    /// <summary>Adds a block to the end of the log, with this entry as its first.</summary>
    private void AppendToNewBlock(Collection collection, Eversion version, ReadOnlySpan<byte> value)
    {
        int entryBytes = LogTableBlock.EntryOverhead + value.Length;
        LogTableBlock newBlock = CreateBlock(collection, at: collection.Log.Count, entryBytes);
        newBlock.Append(version, value);
    }

    public void Remove(Collection collection, Eversion version)
    {
        int at = FindBlock(collection.Log, version);
        if (at < 0 || collection.Log[at].Last < version)
        {
            return;
        }

        LogTableBlock block = collection.Log[at];
        MarkDirty(block);
        block.Remove(version);
        if (block.Count == 0)
        {
            DeleteBlock(block);
            collection.Log.RemoveAt(at);
            UpdateLastBlock(collection);
        }
    }

    /// <summary>Removes the entries up to and including a version.</summary>
    public void TrimTo(Collection collection, Eversion version)
    {
        List<LogTableBlock> blocks = collection.Log;

        // The blocks that have no entry after the version are deleted whole.
        int deletedBlocks = 0;
        while (deletedBlocks < blocks.Count && blocks[deletedBlocks].Last <= version)
        {
            DeleteBlock(blocks[deletedBlocks]);
            deletedBlocks++;
        }

        if (deletedBlocks > 0)
        {
            blocks.RemoveRange(0, deletedBlocks);
            UpdateLastBlock(collection);
        }

        // The first remaining block may start with entries that must be removed too.
        if (blocks.Count > 0 && blocks[0].First <= version)
        {
            MarkDirty(blocks[0]);
            blocks[0].TrimTo(version);
        }
    }

    public void RemoveAll(Collection collection)
    {
        foreach (LogTableBlock block in collection.Log)
        {
            DeleteBlock(block);
        }

        collection.Log.Clear();
        UpdateLastBlock(collection);
    }

    public List<KeyValuePair<Eversion, byte[]>> List(Collection collection)
    {
        var entries = new List<KeyValuePair<Eversion, byte[]>>();
        foreach (LogTableBlock block in collection.Log)
        {
            ReadOnlySpan<byte> record = block.IsLoaded ? block.Record : ReadRecord(block);
            if (!record.IsEmpty)
            {
                LogTableBlock.ReadEntries(record, entries);
            }
        }

        return entries;
    }

    /// <summary>Looks up the block that setting, removing or trimming to a version changes.</summary>
    public void Prefetch(Collection collection, Eversion version)
    {
        LogTableBlock? block = collection.LastLogBlock;
        if (block is null)
        {
            return;
        }

        if (block.First > version)
        {
            int at = Math.Max(FindBlock(collection.Log, version), 0);
            block = collection.Log[at];
        }

        if (!block.IsLoaded)
        {
            ReadRecord(block);
        }
    }

    /// <summary>Freezes the dirty blocks at the start of a checkpoint.</summary>
    public void FreezeDirtyBlocks()
    {
        Invariant.Require(_frozen.Count == 0, "the previous checkpoint must have written all frozen log blocks");
        (_dirty, _frozen) = (_frozen, _dirty);
    }

    /// <summary>Writes up to <paramref name="max"/> frozen blocks. Returns false if none remain.</summary>
    public bool FlushFrozenBlocks(int max)
    {
        for (int i = 0; i < max && _frozen.Count > 0; i++)
        {
            LogTableBlock block = _frozen[^1];
            _frozen.RemoveAt(_frozen.Count - 1);

            // A block stays in the list even if it has been written since it was frozen.
            if (IsFrozen(block))
            {
                Unload(block);
            }
        }

        return _frozen.Count > 0;
    }

    /// <summary>Adds a block from its record in the checkpoint.</summary>
    /// <exception cref="MalformedDataException">The record is invalid.</exception>
    public static void Load(Collection collection, ulong id, ReadOnlySpan<byte> record)
    {
        var block = new LogTableBlock(id, collection.Id);
        block.LoadSummary(record);
        collection.Log.Add(block);
    }

    /// <summary>Sorts the blocks by version after loading, since they are loaded in ID order.</summary>
    public static void EndLoad(Collection collection)
    {
        collection.Log.Sort(static (a, b) => a.First.CompareTo(b.First));
        UpdateLastBlock(collection);
    }

    private static void UpdateLastBlock(Collection collection) =>
        collection.LastLogBlock = collection.Log.Count > 0 ? collection.Log[^1] : null;

    /// <summary>Sets an entry that does not come after all others.</summary>
    private void Insert(Collection collection, Eversion version, ReadOnlySpan<byte> value)
    {
        int at = Math.Max(FindBlock(collection.Log, version), 0);
        MarkDirty(collection.Log[at]);
        collection.Log[at].Set(version, value);
        SplitIfOversized(collection, at);
    }

    private void SplitIfOversized(Collection collection, int at)
    {
        LogTableBlock block = collection.Log[at];
        if (block.Length <= BlockBytes || block.Count <= 1)
        {
            return;
        }

        LogTableBlock secondHalf = CreateBlock(collection, at + 1, block.Length);
        block.SplitInto(secondHalf);
        SplitIfOversized(collection, at + 1);
        SplitIfOversized(collection, at);
    }

    /// <summary>Inserts an empty block into the log, with room for the given number of bytes.</summary>
    private LogTableBlock CreateBlock(Collection collection, int at, int bytes)
    {
        var block = new LogTableBlock(ids.Allocate(), collection.Id);
        block.Initialize(RentBuffer(bytes + LogTableBlock.EntryOverhead));
        collection.Log.Insert(at, block);
        UpdateLastBlock(collection);
        MarkDirty(block);
        return block;
    }

    /// <summary>Returns the index of the last block that starts at or before the version, or -1.</summary>
    private static int FindBlock(List<LogTableBlock> blocks, Eversion version)
    {
        // The search starts at the end because most changes are to recent entries.
        int at = blocks.Count - 1;
        while (at >= 0 && blocks[at].First > version)
        {
            at--;
        }

        return at;
    }

    /// <summary>Whether the running checkpoint has yet to write the block's current content.</summary>
    private bool IsFrozen(LogTableBlock block) => ReferenceEquals(block.DirtyList, _frozen);

    /// <summary>Loads a block and marks it dirty. Must be called before it changes.</summary>
    private void MarkDirty(LogTableBlock block)
    {
        if (IsFrozen(block))
        {
            Write(block);
        }

        if (!block.IsLoaded)
        {
            ReadOnlySpan<byte> record = ReadRecord(block);
            block.Load(record, RentBuffer(record.Length));
        }

        if (block.DirtyList is null)
        {
            _dirty.Add(block);
            block.DirtyList = _dirty;
        }
    }

    private void DeleteBlock(LogTableBlock block)
    {
        if (IsFrozen(block))
        {
            Write(block);
        }

        block.DirtyList = null;
        Unload(block);
        if (block.IsInIndex)
        {
            index.Delete(GetKey(block));
        }
    }

    /// <summary>Writes the block to the index if it is dirty, and frees its memory.</summary>
    private void Unload(LogTableBlock block)
    {
        if (block.DirtyList is not null)
        {
            Write(block);
        }

        byte[] memory = block.Unload();
        if (memory.Length == BlockBytes && _spares.Count < MaxSpareBuffers)
        {
            BufferRelease.OnReleased(memory);
            _spares.Push(memory);
        }
    }

    private void Write(LogTableBlock block)
    {
        index.Put(GetKey(block), block.Record, isNew: !block.IsInIndex, isFrozen: IsFrozen(block));
        block.IsInIndex = true;
        block.DirtyList = null;
    }

    /// <summary>
    /// Returns a block's record from the index. It is empty if the index is being probed and lacks a page.
    /// </summary>
    private ReadOnlySpan<byte> ReadRecord(LogTableBlock block)
    {
        Invariant.Require(
            index.TryGet(GetKey(block), out ReadOnlySpan<byte> record, isExpected: true) || index.HasMissed,
            $"log block {block.Id} is listed by a collection but missing from the index"
        );
        return record;
    }

    private byte[] RentBuffer(int bytes)
    {
        if (bytes > BlockBytes)
        {
            return new byte[bytes];
        }

        return _spares.TryPop(out byte[]? spare) ? spare : new byte[BlockBytes];
    }

    private RecordKey GetKey(LogTableBlock block) => _key.Begin(RecordKind.Log).Number(block.Id);
}
