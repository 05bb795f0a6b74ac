using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>
/// The PGs' logs: appended to at the end with every write, trimmed at the front. An entry is copied into its collection's last block and
/// costs no more; a block goes to the index when it is full, or when a checkpoint wants it, and its memory to the next. Under the store's
/// lock.
/// </summary>
/// <remarks>
/// A checkpoint is exact as of one transaction. Blocks that are dirty at that moment are frozen, and are written before they change again.
/// </remarks>
internal sealed class LogTable(IndexStore index, CatalogIds ids)
{
    /// <summary>
    /// A block holds about 50 entries. One index record per entry would cost fifty times as much, and larger blocks would take more memory
    /// per PG.
    /// </summary>
    public const int BlockBytes = 4096;

    private const int SparesMax = 256;

    private readonly Stack<byte[]> _spares = [];
    private List<LogTableBlock> _dirty = [];
    private List<LogTableBlock> _frozen = [];

    public void Set(Collection collection, Eversion version, ReadOnlySpan<byte> value)
    {
        LogTableBlock? last = collection.LastLog;
        if (last is not null && version <= last.Last)
        {
            Insert(collection, version, value);
            return;
        }

        if (last is not null && last.Length + LogTableBlock.EntryOverhead + value.Length <= BlockBytes)
        {
            BeforeChange(last);
        }
        else
        {
            if (last is not null)
            {
                Unload(last);
            }

            last = Begin(collection, collection.Log.Count, LogTableBlock.EntryOverhead + value.Length);
        }

        last.Append(version, value);
    }

    public void Remove(Collection collection, Eversion version)
    {
        int at = BlockFor(collection.Log, version);
        if (at < 0 || collection.Log[at].Last < version)
        {
            return;
        }

        LogTableBlock block = collection.Log[at];
        BeforeChange(block);
        block.Remove(version);
        if (block.Count == 0)
        {
            Drop(block);
            collection.Log.RemoveAt(at);
            NoteLast(collection);
        }
    }

    /// <summary>Removes the entries up to and including a version.</summary>
    public void RemoveThrough(Collection collection, Eversion version)
    {
        List<LogTableBlock> blocks = collection.Log;
        int whole = 0;
        for (; whole < blocks.Count && blocks[whole].Last <= version; whole++)
        {
            Drop(blocks[whole]);
        }

        if (whole > 0)
        {
            blocks.RemoveRange(0, whole);
            NoteLast(collection);
        }

        if (blocks.Count > 0 && blocks[0].First <= version)
        {
            BeforeChange(blocks[0]);
            blocks[0].RemoveThrough(version);
        }
    }

    public void RemoveAll(Collection collection)
    {
        collection.Log.ForEach(Drop);
        collection.Log.Clear();
        NoteLast(collection);
    }

    public List<KeyValuePair<Eversion, byte[]>> List(Collection collection)
    {
        var entries = new List<KeyValuePair<Eversion, byte[]>>();
        foreach (LogTableBlock block in collection.Log)
        {
            LogTableBlock.List(block.IsLoaded ? block.Record : Stored(block), entries);
        }

        return entries;
    }

    /// <summary>Freezes the dirty blocks at the start of a checkpoint.</summary>
    public void Freeze()
    {
        Invariant.Require(_frozen.Count == 0);
        (_dirty, _frozen) = (_frozen, _dirty);
    }

    /// <summary>Writes up to <paramref name="max"/> frozen blocks. False when there are no more.</summary>
    public bool WriteFrozen(int max)
    {
        for (; max > 0 && _frozen.Count > 0; max--)
        {
            LogTableBlock block = _frozen[^1];
            _frozen.RemoveAt(_frozen.Count - 1);
            if (ReferenceEquals(block.DirtyList, _frozen))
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
        block.Sketch(record);
        collection.Log.Add(block);
    }

    /// <summary>Sorts the blocks by version after loading, since they arrive in the order of their numbers.</summary>
    public static void EndLoad(Collection collection)
    {
        collection.Log.Sort(static (a, b) => a.First.CompareTo(b.First));
        NoteLast(collection);
    }

    private static void NoteLast(Collection collection) => collection.LastLog = collection.Log.Count > 0 ? collection.Log[^1] : null;

    private void Insert(Collection collection, Eversion version, ReadOnlySpan<byte> value)
    {
        int at = Math.Max(BlockFor(collection.Log, version), 0);
        BeforeChange(collection.Log[at]);
        collection.Log[at].Set(version, value);
        SplitIfLong(collection, at);
    }

    private void SplitIfLong(Collection collection, int at)
    {
        LogTableBlock block = collection.Log[at];
        if (block.Length > BlockBytes && block.Count > 1)
        {
            block.MoveHalfTo(Begin(collection, at + 1, block.Length));
            SplitIfLong(collection, at + 1);
            SplitIfLong(collection, at);
        }
    }

    private LogTableBlock Begin(Collection collection, int at, int bytes)
    {
        var block = new LogTableBlock(ids.Next(), collection.Id);
        block.Begin(Rent(bytes + LogTableBlock.EntryOverhead));
        collection.Log.Insert(at, block);
        NoteLast(collection);
        BeforeChange(block);
        return block;
    }

    /// <summary>The last block that starts at or before the version, or -1.</summary>
    private static int BlockFor(List<LogTableBlock> blocks, Eversion version)
    {
        int at = blocks.Count - 1; // Search from the end: most changes are to recent entries.
        while (at >= 0 && blocks[at].First > version)
        {
            at--;
        }

        return at;
    }

    private void BeforeChange(LogTableBlock block)
    {
        if (ReferenceEquals(block.DirtyList, _frozen))
        {
            Write(block);
        }

        if (!block.IsLoaded)
        {
            ReadOnlySpan<byte> record = Stored(block);
            block.Load(record, Rent(record.Length));
        }

        if (block.DirtyList is null)
        {
            _dirty.Add(block);
            block.DirtyList = _dirty;
        }
    }

    private void Drop(LogTableBlock block)
    {
        if (ReferenceEquals(block.DirtyList, _frozen))
        {
            Write(block);
        }

        block.DirtyList = null;
        Unload(block);
        if (block.IsInIndex)
        {
            index.Delete(KeyOf(block));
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
        if (memory.Length == BlockBytes && _spares.Count < SparesMax)
        {
            _spares.Push(memory);
        }
    }

    private void Write(LogTableBlock block)
    {
        if (ReferenceEquals(block.DirtyList, _frozen))
        {
            index.PutFrozen(KeyOf(block), block.Record, isNew: !block.IsInIndex);
        }
        else
        {
            index.Put(KeyOf(block), block.Record, isNew: !block.IsInIndex);
        }

        block.IsInIndex = true;
        block.DirtyList = null;
    }

    private ReadOnlySpan<byte> Stored(LogTableBlock block)
    {
        Invariant.Require(
            index.TryGet(KeyOf(block), out ReadOnlySpan<byte> record), $"the index has log block {block.Id}, which a collection lists");
        return record;
    }

    private byte[] Rent(int bytes) =>
        bytes > BlockBytes ? new byte[bytes] : _spares.TryPop(out byte[]? spare) ? spare : new byte[BlockBytes];

    private static IndexKey KeyOf(LogTableBlock block) => new(block.Id, 0, IndexKind.Log);
}
