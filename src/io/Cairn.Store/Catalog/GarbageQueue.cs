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

    /// <summary>The counts of a collection that has been split or removed. See <see cref="UsageTable"/>.</summary>
    Usage,
}

/// <summary>An entry of the <see cref="GarbageQueue"/>.</summary>
/// <param name="Id">The ID of the omap or of the counts. For a range of objects, it equals the serial number.</param>
/// <param name="Serial">A number that changes if the same garbage is queued again while it is being collected.</param>
internal sealed record Garbage(GarbageKind Kind, ulong Id, ulong Serial, long Pool, KeyspaceRange Range)
{
    public static Garbage Decode(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        var fields = new RecordKeyReader(key);
        var kind = (GarbageKind)fields.ReadNumber();
        ulong id = fields.ReadNumber();

        var reader = new ByteReader(value);
        ulong serial = reader.ReadVarUInt();
        long pool = reader.ReadVarInt();
        uint first = reader.ReadVarUInt32();
        uint last = reader.ReadVarUInt32();
        ulong keyspace = reader.ReadVarUInt();
        return new Garbage(kind, id, serial, pool, new KeyspaceRange(first, last, keyspace));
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
        ulong serial = ids.Allocate();
        ByteWriter writer = _records.BeginValue();
        writer.WriteVarUInt(serial);
        writer.WriteVarInt(pool);
        writer.WriteVarUInt(range.First);
        writer.WriteVarUInt(range.Last);
        writer.WriteVarUInt(range.Keyspace);

        // Only the history of an omap can be queued more than once, so any other key cannot exist yet.
        _records.Put(GetKey(kind, id), isNew: kind != GarbageKind.OmapHistory);
        HasChanged = true;
    }

    /// <summary>Whether the entry is still as it was read.</summary>
    public bool IsCurrent(Garbage garbage)
    {
        if (!index.TryGet(GetKey(garbage.Kind, garbage.Id), out ReadOnlySpan<byte> value, isExpected: true))
        {
            return false;
        }

        ulong serial = new ByteReader(value).ReadVarUInt();
        return serial == garbage.Serial;
    }

    public void Remove(Garbage garbage) => index.Delete(GetKey(garbage.Kind, garbage.Id));

    private RecordKey GetKey(GarbageKind kind, ulong id) =>
        _records.Key.Begin(RecordKind.Garbage).Number((ulong)kind).Number(id);
}
