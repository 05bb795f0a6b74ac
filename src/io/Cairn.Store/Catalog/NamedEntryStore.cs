using System.Buffers;
using Cairn.Common;
using Cairn.Objects.Binary;
using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>
/// Stores ordered key-value entries, for omap and PG metadata. The names are kept in memory with the IDs of their records, and the values
/// are stored in the index. Guarded by the store's lock.
/// </summary>
internal sealed class NamedEntryStore(IndexStore index, CatalogIdAllocator ids, IndexRecordKind kind)
{
    private readonly ArrayBufferWriter<byte> _encoded = new(1024);

    public byte[]? Get(SortedBlockMap<string, ulong, NameComparer> names, string name) =>
        names.TryGet(name, out ulong entry) ? ReadValue(entry) : null;

    public KeyValuePair<string, byte[]> Read(KeyValuePair<string, ulong> entry) => new(entry.Key, ReadValue(entry.Value));

    public void Set(SortedBlockMap<string, ulong, NameComparer> names, ulong owner, string name, ReadOnlySpan<byte> value)
    {
        ref ulong entry = ref names.GetOrAddRef(name, out bool isNew);
        if (isNew)
        {
            entry = ids.Allocate();
        }

        _encoded.ResetWrittenCount();
        var writer = new ByteWriter(_encoded);
        writer.WriteVarUInt(owner);
        writer.WriteString(name);
        _encoded.Write(value);
        index.Put(GetKey(entry), _encoded.WrittenSpan, isNew);
    }

    public void Remove(SortedBlockMap<string, ulong, NameComparer> names, string name)
    {
        if (names.Remove(name, out ulong entry))
        {
            index.Delete(GetKey(entry));
        }
    }

    /// <summary>Removes the names from <paramref name="from"/> (inclusive) to <paramref name="to"/> (exclusive).</summary>
    public void RemoveRange(SortedBlockMap<string, ulong, NameComparer> names, string from, string to)
    {
        while (names.TryRemoveFirstInRange(from, to, out ulong entry))
        {
            index.Delete(GetKey(entry));
        }
    }

    /// <summary>Removes the records of all names; the caller drops the names.</summary>
    public void RemoveAll(SortedBlockMap<string, ulong, NameComparer> names)
    {
        foreach ((_, ulong entry) in names.EnumerateAll())
        {
            index.Delete(GetKey(entry));
        }
    }

    private IndexKey GetKey(ulong entry) => new(entry, 0, kind);

    private byte[] ReadValue(ulong entry)
    {
        Invariant.Require(index.TryGet(GetKey(entry), out ReadOnlySpan<byte> record));
        var reader = new ByteReader(record);
        reader.ReadVarUInt();
        reader.ReadBytes();
        return record[^reader.Remaining..].ToArray();
    }
}
