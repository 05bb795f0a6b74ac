using System.Buffers;
using Cairn.Objects.Binary;
using Cairn.Store.Extents;
using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>
/// Writes dirty onodes and chunks back to the index when they are evicted or a checkpoint needs them, rather than on every transaction. An
/// object that is overwritten a thousand times between two checkpoints is encoded only once. Guarded by the store's lock.
/// </summary>
/// <remarks>
/// A checkpoint is consistent as of one transaction. Onodes that are dirty at that point are frozen, and are written before they change
/// again.
/// </remarks>
internal sealed class OnodeWriteBack(IndexStore index)
{
    private readonly ArrayBufferWriter<byte> _encoded = new(4096);
    private DirtyOnodeList _dirty = new();
    private DirtyOnodeList _frozen = new();

    /// <summary>Marks the onode dirty. Must be called before the onode or one of its chunks changes.</summary>
    public void MarkDirty(Onode onode)
    {
        if (ReferenceEquals(onode.DirtyList, _frozen))
        {
            Write(onode);
        }

        if (onode.DirtyList is null)
        {
            _dirty.Add(onode);
        }
    }

    /// <summary>Writes the onode's dirty record and chunks, if there are any.</summary>
    public void Write(Onode onode)
    {
        if (onode.DirtyList is not { } list)
        {
            return;
        }

        bool asFrozen = ReferenceEquals(list, _frozen);
        if (onode.LoadedChunks is { } loaded)
        {
            foreach (Chunk chunk in loaded.Values)
            {
                WriteIfDirty(onode, chunk, asFrozen);
            }
        }

        if (onode.IsRecordDirty)
        {
            OnodeCodec.Encode(onode, CreateRecordWriter());
            Put(new IndexKey(onode.Uid, 0, IndexRecordKind.Onode), isNew: !onode.IsInIndex, asFrozen);
            onode.IsInIndex = true;
            onode.IsRecordDirty = false;
        }

        list.Remove(onode);
    }

    /// <summary>Takes a removed object off its dirty list, since it no longer needs to be written.</summary>
    public static void Discard(Onode onode) => onode.DirtyList?.Remove(onode);

    /// <summary>Freezes the dirty onodes at the start of a checkpoint.</summary>
    public void FreezeDirtyOnodes()
    {
        Cairn.Common.Invariant.Require(_frozen.First is null);
        (_dirty, _frozen) = (_frozen, _dirty);
    }

    /// <summary>Writes up to <paramref name="max"/> frozen onodes. Returns false if none remain.</summary>
    public bool FlushFrozenOnodes(int max)
    {
        for (; max > 0 && _frozen.First is { } onode; max--)
        {
            Write(onode);
        }

        return _frozen.First is not null;
    }

    private void WriteIfDirty(Onode onode, Chunk chunk, bool asFrozen)
    {
        if (chunk.IsDirty)
        {
            ChunkCodec.Encode(chunk, CreateRecordWriter());
            Put(new IndexKey(onode.Uid, chunk.Number, IndexRecordKind.Chunk), isNew: !chunk.IsInIndex, asFrozen);
            chunk.IsInIndex = true;
            chunk.IsDirty = false;
        }
    }

    private void Put(IndexKey key, bool isNew, bool asFrozen)
    {
        if (asFrozen)
        {
            index.PutFrozenRecord(key, _encoded.WrittenSpan, isNew);
        }
        else
        {
            index.Put(key, _encoded.WrittenSpan, isNew);
        }
    }

    private ByteWriter CreateRecordWriter()
    {
        _encoded.ResetWrittenCount();
        return new ByteWriter(_encoded);
    }
}
