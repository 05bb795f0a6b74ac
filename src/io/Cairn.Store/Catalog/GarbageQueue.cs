using Cairn.Objects.Binary;
using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>The kinds of garbage. The values are stored on disk.</summary>
internal enum GarbageKind
{
    /// <summary>The objects in a range of a keyspace.</summary>
    Objects,

    /// <summary>An omap that no object uses.</summary>
    Omap,

    /// <summary>The old values in an omap that no clone needs.</summary>
    OmapHistory,
}

/// <param name="Id">The omap, or else the same as the serial number.</param>
/// <param name="Serial">Changes if the same garbage is queued again while it is being collected.</param>
internal sealed record Garbage(GarbageKind Kind, ulong Id, ulong Serial, long Pool, KeyspaceRange Range)
{
    public static Garbage Decode(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        var fields = new RecordKeyReader(key);
        var reader = new ByteReader(value);
        return new Garbage(
            (GarbageKind)fields.ReadNumber(),
            fields.ReadNumber(),
            reader.ReadVarUInt(),
            reader.ReadVarInt(),
            new KeyspaceRange(reader.ReadVarUInt32(), reader.ReadVarUInt32(), reader.ReadVarUInt())
        );
    }

    /// <summary>Returns a collection through which the objects can be found.</summary>
    public Collection ToCollection()
    {
        Collection collection = new(0, new Maps.PgId(Pool, 0)) { CloneBytes = null };
        collection.Keyspaces.Assign(Range);
        return collection;
    }
}

/// <summary>
/// Records what transactions have removed but is too large to delete under the lock.
/// <see cref="Maintenance.GarbageCollector"/> deletes it in small steps. Guarded by the store's lock.
/// </summary>
internal sealed class GarbageQueue(IndexStore index, CatalogIdAllocator ids)
{
    private readonly RecordWriter _records = new(index);

    /// <summary>Whether anything may have been added since the collector last cleared this.</summary>
    public bool HasChanged { get; set; } = true;

    public void AddObjects(long pool, KeyspaceRange range) => Add(GarbageKind.Objects, ids.Next, pool, range);

    public void Add(GarbageKind kind, ulong id, long pool = 0, KeyspaceRange range = default)
    {
        ByteWriter writer = _records.BeginValue();
        writer.WriteVarUInt(ids.Allocate());
        writer.WriteVarInt(pool);
        writer.WriteVarUInt(range.First);
        writer.WriteVarUInt(range.Last);
        writer.WriteVarUInt(range.Keyspace);
        _records.Put(GetKey(kind, id), isNew: kind != GarbageKind.OmapHistory);
        HasChanged = true;
    }

    /// <summary>Whether the entry is still as it was read.</summary>
    public bool IsCurrent(Garbage garbage) =>
        index.TryGet(GetKey(garbage.Kind, garbage.Id), out ReadOnlySpan<byte> value, isExpected: true)
        && new ByteReader(value).ReadVarUInt() == garbage.Serial;

    public void Remove(Garbage garbage) => index.Delete(GetKey(garbage.Kind, garbage.Id));

    private RecordKey GetKey(GarbageKind kind, ulong id) =>
        _records.Key.Begin(RecordKind.Garbage).Number((ulong)kind).Number(id);
}
