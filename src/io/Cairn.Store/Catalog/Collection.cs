using Cairn.Maps;
using Cairn.Objects;
using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>
/// The in-memory state of one PG: its objects in listing order, its metadata keys and its log blocks. Values are stored in the index.
/// </summary>
internal sealed class Collection(ulong id, PgId pg)
{
    private SortKeyBuffer? _loading;
    private SortKeyBuffer? _loadingClones;

    public ulong Id { get; } = id;

    public PgId Pg { get; } = pg;

    public SortKeyList Objects { get; } = new();

    /// <summary>
    /// The snapshot clones. They are listed separately because an object may have thousands, and lookups and listings must not scan them
    /// all.
    /// </summary>
    public SortKeyList Clones { get; } = new();

    /// <summary>The size of the data that the clones own. It is not stored: startup sums it while it loads the extents.</summary>
    public long CloneBytes { get; set; }

    /// <summary>Maps each metadata key to the ID of its index record.</summary>
    public SortedBlockMap<string, ulong, NameComparer> Meta { get; } = new();

    /// <summary>The log's blocks, in version order. Their versions do not overlap.</summary>
    public List<LogTableBlock> Log { get; } = [];

    /// <summary>
    /// The last log block, which receives most new entries. Writes alternate between collections and miss the CPU caches, so each extra
    /// pointer dereference would cost as much as the rest of the append.
    /// </summary>
    public LogTableBlock? LastLogBlock { get; set; }

    public SortKeyList GetSortKeyList(ObjectId id) => id.Snapshot == ObjectId.Head ? Objects : Clones;

    /// <summary>Adds an object from the checkpoint, which lists objects in no particular order.</summary>
    /// <param name="isClone">Whether the object is a snapshot clone.</param>
    public void AddLoadedObject(ObjectSortKey key, bool isClone)
    {
        ref SortKeyBuffer? loading = ref (isClone ? ref _loadingClones : ref _loading);
        (loading ??= new SortKeyBuffer()).Add(key);
    }

    /// <summary>Lists all objects and clones. The result is a copy, so the caller may modify the lists while enumerating it.</summary>
    public List<ObjectSortKey> ListAll() => [.. Objects.EnumerateAll(), .. Clones.EnumerateAll()];

    /// <summary>Sorts the objects after the entire checkpoint has been read.</summary>
    public void EndLoad()
    {
        EndLoad(Objects, ref _loading);
        EndLoad(Clones, ref _loadingClones);
    }

    private static void EndLoad(SortKeyList list, ref SortKeyBuffer? loading)
    {
        if (loading is { } keys)
        {
            list.BulkLoad(keys.Sort());
            keys.Dispose();
            loading = null;
        }
    }
}
