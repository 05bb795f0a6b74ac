using Cairn.Maps;
using Cairn.Objects.Binary;
using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>
/// The in-memory state of one PG: where its objects are, its metadata keys and its log blocks. Values are in the index.
/// </summary>
internal sealed class Collection(ulong id, PgId pg)
{
    /// <summary>The value that the record has in place of a <see cref="CloneBytes"/> of null.</summary>
    private const long UnknownCloneBytes = -1;

    public ulong Id { get; } = id;

    public PgId Pg { get; } = pg;

    public KeyspaceMap Keyspaces { get; } = new();

    /// <summary>The size of the data that the clones own, or null if it has not been counted since a split.</summary>
    public long? CloneBytes { get; set; } = 0;

    /// <summary>The counts of allocated bytes. They cover no object unless they are set.</summary>
    public CollectionUsage Usage { get; set; } = new();

    /// <summary>Whether the <see cref="UsageTable"/> has queued the collection for background work.</summary>
    public bool IsQueuedForUsage { get; set; }

    /// <summary>Whether the collection differs from its record.</summary>
    public bool IsDirty { get; set; }

    /// <summary>The set of metadata keys. The values of the map are not used.</summary>
    public SortedBlockMap<string, bool, NameComparer> MetaKeys { get; } = new();

    /// <summary>The log's blocks, in version order. Their versions do not overlap.</summary>
    public List<LogTableBlock> Log { get; } = [];

    /// <summary>
    /// The last log block, which receives most new entries. Writes alternate between collections and miss the CPU
    /// caches, so each extra pointer dereference would cost as much as the rest of the append.
    /// </summary>
    public LogTableBlock? LastLogBlock { get; set; }

    public static Collection Decode(ulong id, ReadOnlySpan<byte> value)
    {
        var reader = new ByteReader(value);
        long pool = reader.ReadVarInt();
        uint shardedSeed = reader.ReadVarUInt32();
        var collection = new Collection(id, PgId.FromShardedSeed(pool, shardedSeed));

        long cloneBytes = reader.ReadVarInt();
        collection.CloneBytes = cloneBytes >= 0 ? cloneBytes : null;
        collection.Keyspaces.Decode(reader);
        return collection;
    }

    public void Encode(ByteWriter writer)
    {
        writer.WriteVarInt(Pg.Pool);
        writer.WriteVarUInt(Pg.ShardedSeed);
        writer.WriteVarInt(CloneBytes ?? UnknownCloneBytes);
        Keyspaces.Encode(writer);
    }
}
