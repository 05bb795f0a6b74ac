using Cairn.Maps;
using Cairn.Objects;
using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>One PG's objects in listing order, its metadata keys, and where its log is. Values are in the index.</summary>
internal sealed class Collection(ulong id, PgId pg)
{
    private UnsortedPlaces? _loading;
    private UnsortedPlaces? _loadingKept;

    public ulong Id { get; } = id;

    public PgId Pg { get; } = pg;

    public PlaceList Objects { get; } = new();

    /// <summary>
    /// Older states of them, apart: an object may have thousands, and who looks for one, or lists objects, is not to go through all.
    /// </summary>
    public PlaceList Kept { get; } = new();

    /// <summary>Maps each metadata key to the number of its index record.</summary>
    public SortedBlocks<string, ulong, NameOrder> Meta { get; } = new();

    /// <summary>The log's blocks, in version order. Their versions do not overlap.</summary>
    public List<LogTableBlock> Log { get; } = [];

    /// <summary>
    /// The last of them, which most entries are added to: collections take turns, and find nothing in the processor's caches, so that every
    /// object on the way there costs as much as the rest together.
    /// </summary>
    public LogTableBlock? LastLog { get; set; }

    public PlaceList ListOf(ObjectId id) => id.Snapshot == ObjectId.Head ? Objects : Kept;

    /// <summary>Adds an object from the checkpoint, which lists objects in no particular order.</summary>
    /// <param name="isKept">Whether it is an older state of an object.</param>
    public void Load(ObjectPlace place, bool isKept)
    {
        ref UnsortedPlaces? loading = ref (isKept ? ref _loadingKept : ref _loading);
        (loading ??= new UnsortedPlaces()).Add(place);
    }

    /// <summary>Lists all objects and older states. The result is a copy, so the caller may change the lists while using it.</summary>
    public List<ObjectPlace> ListAll() => [.. Objects.All(), .. Kept.All()];

    /// <summary>Sorts the objects, once the whole checkpoint has been read.</summary>
    public void EndLoad()
    {
        EndLoad(Objects, ref _loading);
        EndLoad(Kept, ref _loadingKept);
    }

    private static void EndLoad(PlaceList list, ref UnsortedPlaces? loading)
    {
        if (loading is { } places)
        {
            list.Fill(places.Sort());
            places.Dispose();
            loading = null;
        }
    }
}
