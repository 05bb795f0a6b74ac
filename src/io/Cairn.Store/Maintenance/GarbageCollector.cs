using Cairn.Objects;
using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Index;
using Cairn.Store.Reading;
using Cairn.Store.Transactions;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Deletes what the <see cref="GarbageQueue"/> lists, in small steps. This is not logged in the WAL: a checkpoint has
/// both the queue and what has been deleted, so after a crash the work simply continues from there.
/// </summary>
internal sealed class GarbageCollector(EngineContext engine)
{
    private const int BatchSize = 256;
    private const int ObjectsPerBatch = 32;

    private readonly RecordKey _key = new();

    /// <summary>
    /// The remaining steps of the current pass over the queue, or null. Each <c>yield return</c> ends one step, and its
    /// value has no meaning.
    /// </summary>
    private IEnumerator<bool>? _steps;

    public bool HasWork => _steps is not null || engine.Catalog.Garbage.HasChanged;

    /// <summary>
    /// Lists up to <paramref name="max"/> entries of the queue, and advances <paramref name="from"/> past them.
    /// </summary>
    public static List<Garbage> List(Action<IndexScan> scan, ref byte[] from, int max)
    {
        List<Garbage> found = [];
        bool Collect(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            found.Add(Garbage.Decode(key, value));
            return found.Count < max;
        }

        byte[] to = [(byte)RecordKind.Garbage + 1];
        IndexScan queue = new(from, to, Collect);
        scan(queue);
        from = queue.From;
        return found;
    }

    /// <returns>False if there was nothing to do.</returns>
    public bool RunStep()
    {
        if (!HasWork)
        {
            return false;
        }

        _steps ??= RunPass().GetEnumerator();
        bool hasMore = _steps.MoveNext();
        if (!hasMore)
        {
            _steps = null;
        }

        return true;
    }

    /// <summary>
    /// Deletes everything that the garbage queue lists. Each element of the result marks the end of one small step, at
    /// which the caller may pause. Its value has no meaning.
    /// </summary>
    private IEnumerable<bool> RunPass()
    {
        // An entry that is queued from now on sets the flag again, and so causes another pass.
        lock (engine.StoreLock)
        {
            engine.Catalog.Garbage.HasChanged = false;
        }

        // All keys of the queue start with this byte. List advances the key past the entries that it returns.
        byte[] nextQueueKey = [(byte)RecordKind.Garbage];
        while (true)
        {
            List<Garbage> batch = List(engine.IndexReader.Scan, ref nextQueueKey, BatchSize);
            if (batch.Count == 0)
            {
                yield break;
            }

            foreach (Garbage garbage in batch)
            {
                foreach (bool step in DeleteInSteps(garbage))
                {
                    yield return step;
                }

                RemoveFromQueue(garbage);
            }
        }
    }

    private IEnumerable<bool> DeleteInSteps(Garbage garbage) =>
        garbage.Kind == GarbageKind.Objects ? DeleteObjects(garbage) : DeleteRecords(garbage);

    /// <summary>Removes a finished entry, unless it was queued again while it was being collected.</summary>
    private void RemoveFromQueue(Garbage garbage)
    {
        GarbageQueue queue = engine.Catalog.Garbage;
        lock (engine.StoreLock)
        {
            bool isCurrent = engine.IndexReader.Query(garbage, queue.IsCurrent);
            if (isCurrent)
            {
                queue.Remove(garbage);
            }
        }
    }

    /// <summary>Deletes the clones first, each by itself, because an object may have a hundred thousand.</summary>
    private IEnumerable<bool> DeleteObjects(Garbage garbage)
    {
        KeyspaceLister lister = new(engine.Catalog, engine.IndexReader.Scan, garbage.Pool, [garbage.Range]);
        foreach (Func<ObjectId?, List<ObjectId>> listAfter in lister.GetCloneAndHeadListings(ObjectsPerBatch))
        {
            List<ObjectId> batch = listAfter(null);
            while (batch.Count > 0)
            {
                DeleteBatch(garbage.ToCollection(), batch);
                yield return true;
                batch = listAfter(batch[^1]);
            }
        }
    }

    private void DeleteBatch(Collection collection, List<ObjectId> batch)
    {
        // This query only loads the records into the cache, so that the disk is read for the whole batch at once.
        lock (engine.StoreLock)
        {
            engine.IndexReader.Query(batch, ids => ids.ConvertAll(id => FindFirstChunk(collection, id)));
        }

        foreach (ObjectId id in batch)
        {
            engine.StoreLock.YieldToWaiters();
            lock (engine.StoreLock)
            {
                Onode? onode = engine.IndexReader.Query(id, wanted => FindWithContent(collection, wanted));
                engine.Catalog.RemoveOnode(onode!);
                engine.Catalog.TrimCache();
            }
        }
    }

    private Chunk? FindFirstChunk(Collection collection, ObjectId id)
    {
        Onode? onode = engine.Catalog.Find(collection, id);
        return onode is null ? null : engine.Catalog.FindChunk(onode, 0);
    }

    /// <summary>Looks up an onode, and prefetches its content.</summary>
    private Onode? FindWithContent(Collection collection, ObjectId id)
    {
        Onode? onode = engine.Catalog.Find(collection, id);
        TransactionPrefetcher.PrefetchContent(engine.Catalog, onode);
        return onode;
    }

    /// <summary>
    /// Deletes the index records of one piece of garbage: an object's key-value map (omap), an omap's old values that
    /// no snapshot needs, or a table of usage counts. It yields a meaningless value after each batch, to allow a pause.
    /// </summary>
    private IEnumerable<bool> DeleteRecords(Garbage garbage)
    {
        RecordKind kind = GetRecordKind(garbage.Kind);

        // Each run of the scan adds the records of the next batch to this list.
        List<ListedRecord> batch = [];
        IndexScan scan = CreateBatchScan(kind, garbage.Id, batch);

        // Whether a clone sees an old value depends on the entry before it, which may be in the previous batch.
        HistoryEntry lastExamined = new(Name: "", Generation: 0);
        while (!scan.IsAtEnd)
        {
            engine.IndexReader.Scan(scan);
            DeleteRecordBatch(kind, garbage.Id, batch, ref lastExamined);
            yield return true;

            // A full batch sets IsDone, whereas IsAtEnd means that no records remain. Clearing IsDone resumes the scan.
            scan.IsDone = false;
            batch.Clear();
        }
    }

    private static RecordKind GetRecordKind(GarbageKind kind) =>
        kind switch
        {
            GarbageKind.Omap => RecordKind.Omap,
            GarbageKind.OmapHistory => RecordKind.OmapHistory,
            _ => RecordKind.Usage,
        };

    /// <summary>Creates a scan that adds the records under an ID to a list, and pauses when a batch is full.</summary>
    private IndexScan CreateBatchScan(RecordKind kind, ulong id, List<ListedRecord> batch)
    {
        bool CollectRecord(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            long countedBytes = kind == RecordKind.OmapHistory ? OmapSizeTable.GetRecordBytes(key, value) : 0;
            batch.Add(new ListedRecord(key.ToArray(), countedBytes));
            return batch.Count < BatchSize;
        }

        return _key.Begin(kind).Number(id).ToScan(CollectRecord);
    }

    /// <summary>Deletes these records, except for history records that a clone still sees.</summary>
    private void DeleteRecordBatch(RecordKind kind, ulong id, List<ListedRecord> batch, ref HistoryEntry lastExamined)
    {
        lock (engine.StoreLock)
        {
            if (kind == RecordKind.OmapHistory)
            {
                DeleteUnseenValues(omapId: id, batch, ref lastExamined);
                return;
            }

            foreach (ListedRecord record in batch)
            {
                engine.Index.Delete(record.Key);
            }
        }
    }

    /// <summary>Deletes old values of an omap, and deducts them from its size. The caller holds the lock.</summary>
    private void DeleteUnseenValues(ulong omapId, List<ListedRecord> batch, ref HistoryEntry lastExamined)
    {
        // This query only loads the size into the cache.
        OmapSizeTable sizes = engine.Catalog.OmapSizes;
        engine.IndexReader.Query(omapId, sizes.Find);

        foreach (ListedRecord record in FindUnseenValues(omapId, batch, ref lastExamined))
        {
            engine.Index.Delete(record.Key);
            sizes.OnOldValueDeleted(omapId, record.Key, record.CountedBytes);
        }
    }

    /// <summary>
    /// Returns the old values in an omap's history that no snapshot clone needs. The caller holds the
    /// store's lock.
    /// </summary>
    /// <param name="omapId">The omap whose history is being scanned.</param>
    /// <param name="batch">The next records of that history, in order.</param>
    /// <param name="previous">The last entry that has been examined, which is carried over between batches.</param>
    private List<ListedRecord> FindUnseenValues(ulong omapId, List<ListedRecord> batch, ref HistoryEntry previous)
    {
        // An omap without a sharing record has no clones, so none of its old values is needed.
        OmapSharing? sharing = engine.IndexReader.Query(omapId, engine.Catalog.Omap.FindSharing);
        if (sharing is null)
        {
            return batch;
        }

        // An old value was current from the generation of the same key's previous old value until its own. A clone sees
        // it, and so needs it, only if the clone's generation is in that interval.
        List<ListedRecord> unseen = [];
        foreach (ListedRecord record in batch)
        {
            HistoryEntry entry = HistoryEntry.FromRecordKey(record.Key);
            if (!IsSeenByAnyClone(sharing, entry, previous))
            {
                unseen.Add(record);
            }

            previous = entry;
        }

        return unseen;
    }

    /// <summary>
    /// Whether a clone needs an old value. It does if its generation is after that of the same key's previous old
    /// value, and not after the value's own.
    /// </summary>
    private static bool IsSeenByAnyClone(OmapSharing sharing, HistoryEntry entry, HistoryEntry previous)
    {
        ulong previousGeneration = entry.Name == previous.Name ? previous.Generation : 0;
        return sharing.HasCloneIn(previousGeneration, entry.Generation);
    }

    /// <param name="Key">The key of the record.</param>
    /// <param name="CountedBytes">What an old value counts for in the size of its omap, and otherwise 0.</param>
    private readonly record struct ListedRecord(byte[] Key, long CountedBytes);

    /// <summary>Identifies an old value in the history of an omap.</summary>
    private readonly record struct HistoryEntry(string Name, ulong Generation)
    {
        public static HistoryEntry FromRecordKey(byte[] key)
        {
            var fields = new RecordKeyReader(key);
            fields.ReadNumber(); // Skip the ID of the omap.
            string name = fields.ReadText();
            ulong generation = fields.ReadNumber();
            return new HistoryEntry(name, generation);
        }
    }
}
