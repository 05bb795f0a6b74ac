using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>
/// Counts the allocated bytes of each collection by namespace and snapshot, and the total of its metadata. Guarded by
/// the store's lock.
/// </summary>
/// <remarks>
/// A count is the sum of a record in the index and a change in memory, so a write never has to read the disk for it.
/// Changes are folded into the records before a listing, and in the background once there are many. Folding is not
/// logged in the WAL. A checkpoint has both parts as of the same moment, and replay repeats the later changes.
/// </remarks>
internal sealed class UsageTable(IndexStore index, CatalogIdAllocator ids, GarbageQueue garbage)
{
    /// <summary>A collection with more changes than this has them folded in the background.</summary>
    public const int MaxIdleChanges = 64;

    /// <summary>If the background falls this far behind, the writer folds changes, which bounds their memory.</summary>
    public const int MaxChanges = 4096;

    private const int ChangesPerFold = 256;

    // The totals of a collection are stored before its other counts, so that a listing of them reads nothing else.
    private const ulong TotalsSection = 0;
    private const ulong VersionsSection = 1;

    private readonly RecordWriter _records = new(index);
    private readonly Queue<Collection> _queue = new();

    /// <summary>Whether a collection may need counting or folding. This may be read without the lock.</summary>
    public bool HasWork => _queue.Count > 0;

    /// <summary>Whether an object counts at all. One that does not is about to become part of another.</summary>
    public static bool IsCountable(ObjectId id) => !id.IsPending && !id.IsTemp;

    /// <summary>Lists the counts that are in the index.</summary>
    /// <param name="scan">A function that completes a scan.</param>
    /// <param name="table">See <see cref="CollectionUsage.TableId"/>.</param>
    public static List<UsageEntry> List(Action<IndexScan> scan, ulong table, UsageQuery query, int max)
    {
        RecordKey key = new();
        ulong section = query.IsPrefix ? TotalsSection : VersionsSection;
        byte[] start = key.Begin(RecordKind.Usage).Number(table).Number(section).Text(query.Namespace).ToArray();

        // Without the byte that ends it, a text is the start of all longer texts.
        byte[] prefix = query.IsPrefix ? start[..^1] : start;
        IndexScan records = CreateScan(prefix, max, out List<UsageEntry> found);
        if (query.After is not null)
        {
            byte[] next = GetKey(key, table, query.After.Value).ToSuccessor();
            records.From = next.SequenceCompareTo(prefix) > 0 ? next : prefix;
        }

        scan(records);
        return found;
    }

    /// <summary>Lists all counts of a table that are in the index.</summary>
    /// <inheritdoc cref="List"/>
    public static List<UsageEntry> ListAll(Action<IndexScan> scan, ulong table)
    {
        byte[] prefix = new RecordKey().Begin(RecordKind.Usage).Number(table).ToArray();
        scan(CreateScan(prefix, int.MaxValue, out List<UsageEntry> found));
        return found;
    }

    /// <summary>
    /// Records that the metadata of an object or a clone has grown, or shrunk if the number is negative.
    /// </summary>
    public static void AddMetadata(Onode onode, long bytes)
    {
        if (IsCountable(onode.Id))
        {
            AddMetadata(onode.Collection, onode.Id.SortHash, bytes);
        }
    }

    /// <summary>Records a change in the metadata of a countable object, which is known only by its sort hash.</summary>
    public static void AddMetadata(Collection collection, uint sortHash, long bytes)
    {
        if (bytes == 0)
        {
            return;
        }

        CollectionUsage usage = collection.Usage;
        if (sortHash >= usage.CountedUpTo)
        {
            // The background count may have read the old size already, and must discard it.
            usage.LowestUncountedChange = Math.Min(usage.LowestUncountedChange, sortHash);
            return;
        }

        usage.MetadataBytes += bytes;
        collection.IsDirty = true;
    }

    /// <summary>Records that an object or a clone has gained bytes, or lost them if the number is negative.</summary>
    public void Add(Onode onode, long bytes)
    {
        ObjectId id = onode.Id;
        if (bytes == 0 || !IsCountable(id))
        {
            return;
        }

        Collection collection = onode.Collection;
        CollectionUsage usage = collection.Usage;
        if (!usage.HasCounted(id))
        {
            // A background count adds up the objects in hash order, and has not finished this one. It may have read the
            // old size already, so this makes it discard what it has read from this hash onward.
            usage.LowestUncountedChange = Math.Min(usage.LowestUncountedChange, id.SortHash);
            return;
        }

        usage.Add(id.Namespace, id.Snapshot, bytes);
        collection.IsDirty = true;
        if (usage.Changes.Count > MaxChanges)
        {
            // Too many changes are in memory. Some are added to their counts in the index, and dropped from memory.
            List<UsageEntry> fullCounts = ReadFullCounts(collection);
            WriteFullCounts(collection, fullCounts);
        }

        // The collection is queued for background work if its count is incomplete or it has many changes in memory.
        EnqueueIfNeeded(collection);
    }

    /// <summary>Drops a collection's counts. If it still exists, it is counted again in the background.</summary>
    public void Discard(Collection collection)
    {
        if (collection.Usage.TableId != 0)
        {
            garbage.Add(GarbageKind.Usage, collection.Usage.TableId);
        }

        collection.Usage = new CollectionUsage();
        collection.IsDirty = true;
        EnqueueIfNeeded(collection);
    }

    public void EnqueueIfNeeded(Collection collection)
    {
        bool needsWork = !collection.Usage.IsComplete || collection.Usage.Changes.Count > MaxIdleChanges;
        if (needsWork && !collection.IsQueuedForUsage)
        {
            collection.IsQueuedForUsage = true;
            _queue.Enqueue(collection);
        }
    }

    /// <returns>The next collection that may need counting or folding, or null. It may have been removed.</returns>
    public Collection? Dequeue()
    {
        if (!_queue.TryDequeue(out Collection? collection))
        {
            return null;
        }

        collection.IsQueuedForUsage = false;
        return collection;
    }

    /// <summary>Folds a batch of changes into the index. The lock is released while the disk is read.</summary>
    public void FoldSome(Collection collection, IndexReader reader)
    {
        List<UsageEntry> fullCounts = reader.Query(collection, ReadFullCounts);
        WriteFullCounts(collection, fullCounts);
    }

    private static RecordKey GetKey(RecordKey key, ulong table, UsageKey usage)
    {
        ulong section = usage.Snapshot == UsageKey.Total ? TotalsSection : VersionsSection;
        return key.Begin(RecordKind.Usage).Number(table).Number(section).Text(usage.Namespace).Number(usage.Snapshot);
    }

    /// <summary>Creates a scan that adds the counts whose keys have a prefix to a list, until that is full.</summary>
    private static IndexScan CreateScan(byte[] prefix, int max, out List<UsageEntry> found)
    {
        List<UsageEntry> entries = [];
        found = entries;
        return new IndexScan(prefix, IndexScan.GetPrefixEnd(prefix), (key, value) =>
        {
            entries.Add(Decode(key, value));
            return entries.Count < max;
        });
    }

    private static UsageEntry Decode(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        var fields = new RecordKeyReader(key);
        fields.ReadNumber(); // Skip the ID of the table.
        fields.ReadNumber(); // Skip the section.
        string nspace = fields.ReadText();
        ulong snapshot = fields.ReadNumber();
        return new UsageEntry(new UsageKey(nspace, snapshot), new ByteReader(value).ReadVarInt());
    }

    /// <summary>Returns the full counts for a batch of a collection's changes.</summary>
    private List<UsageEntry> ReadFullCounts(Collection collection)
    {
        CollectionUsage usage = collection.Usage;
        List<UsageEntry> fullCounts = [];
        foreach ((UsageKey key, long change) in usage.Changes.Take(ChangesPerFold))
        {
            long stored = ReadStored(usage.TableId, key);
            fullCounts.Add(new UsageEntry(key, stored + change));
        }

        return fullCounts;
    }

    private long ReadStored(ulong table, UsageKey key)
    {
        if (table == 0 || !index.TryGet(GetKey(_records.Key, table, key), out ReadOnlySpan<byte> value))
        {
            return 0;
        }

        return new ByteReader(value).ReadVarInt();
    }

    /// <summary>Writes counts to the index, and removes the changes in memory that they already include.</summary>
    private void WriteFullCounts(Collection collection, List<UsageEntry> fullCounts)
    {
        CollectionUsage usage = collection.Usage;
        foreach ((UsageKey key, long bytes) in fullCounts)
        {
            // A collection gets its table in the index when its first count is written.
            if (usage.TableId == 0)
            {
                usage.TableId = ids.Allocate();
            }

            WriteStored(usage.TableId, key, bytes);
            usage.Changes.Remove(key);
            collection.IsDirty = true;
        }
    }

    /// <summary>Sets a count in the index. A count of 0 has no record.</summary>
    private void WriteStored(ulong table, UsageKey key, long bytes)
    {
        RecordKey recordKey = GetKey(_records.Key, table, key);
        if (bytes == 0)
        {
            index.Delete(recordKey);
        }
        else
        {
            _records.BeginValue().WriteVarInt(bytes);
            _records.Put(recordKey);
        }
    }
}
