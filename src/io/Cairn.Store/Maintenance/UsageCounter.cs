using Cairn.Objects;
using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Reading;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Does the background work of the <see cref="UsageTable"/>: it folds changes into the index, and counts the
/// collections whose usage is unknown, because they have been split or were written by release 0.1.
/// </summary>
/// <remarks>
/// Objects are counted in the order of their hashes while writes continue. A write to an object that has been counted
/// adjusts the counts. Any other write only notes its hash, and a step discards what it has read from there on. The
/// position is part of the checkpoint, so after a crash the count continues from there.
/// </remarks>
internal sealed class UsageCounter(EngineContext engine)
{
    private const int ObjectsPerStep = 32;

    private StoreCatalog Catalog => engine.Catalog;

    public bool HasWork => Catalog.Usage.HasWork;

    /// <summary>
    /// Does one step of updating the space usage of the collection that has waited longest. The step moves (folds)
    /// usage changes from memory to the index if there are many, and otherwise counts the next batch of objects.
    /// </summary>
    public void RunStep()
    {
        Collection? collection;
        lock (engine.StoreLock)
        {
            // The collection may have been removed or replaced since it was queued.
            collection = Catalog.Usage.Dequeue();
            if (collection is null || Catalog.Find(collection.Pg) != collection)
            {
                return;
            }

            if (collection.Usage.Changes.Count > UsageTable.MaxIdleChanges)
            {
                Catalog.Usage.FoldSome(collection, engine.IndexReader);
                Catalog.Usage.EnqueueIfNeeded(collection);
                return;
            }
        }

        // Counting holds the lock only briefly at a time. Commit discards the sizes that may have changed meanwhile.
        Batch batch = ReadNextBatch(collection);
        Commit(collection, batch);
    }

    /// <summary>
    /// Reads the sizes of the next objects that have not been counted, in the order of their sort hashes. Writes
    /// continue meanwhile, and <see cref="Commit"/> discards the sizes that they may have changed.
    /// </summary>
    internal Batch ReadNextBatch(Collection collection)
    {
        CollectionUsage usage;
        KeyspaceLister lister;
        lock (engine.StoreLock)
        {
            // A change to an uncounted object's size lowers this mark to the object's hash, and Commit discards the
            // sizes from the mark onward. It is reset, because earlier writes cannot make this batch stale.
            usage = collection.Usage;
            usage.LowestUncountedChange = CollectionUsage.EndOfHashes;
            lister = new(Catalog, engine.IndexReader.Scan, collection.Pg.Pool, collection.Keyspaces.List())
            {
                OmitsTemp = true,
            };
        }

        if (usage.IsComplete)
        {
            return new Batch(usage, Versions: [], CollectionUsage.EndOfHashes);
        }

        // A head is a live object, and its versions are itself and its snapshot clones.
        ObjectId cursor = CreateCursorBefore(collection.Pg.Pool, (uint)usage.CountedUpTo);
        HeadPage page = ListHeads(lister, cursor);
        List<ObjectBytes> versions = [];
        foreach (ObjectId head in page.Heads)
        {
            if (!TryReadVersions(collection, head, out List<ObjectBytes> versionsOfHead))
            {
                // The object is changing, or its omap is being measured. This batch therefore ends before its hash, and
                // the next one starts there.
                return new Batch(usage, versions, End: head.SortHash);
            }

            versions.AddRange(versionsOfHead);
        }

        return new Batch(usage, versions, page.End);
    }

    /// <summary>Adds a batch to the counts, up to the first object that has changed since it was begun.</summary>
    internal void Commit(Collection collection, Batch batch)
    {
        lock (engine.StoreLock)
        {
            // If the collection has been split or removed meanwhile, its former counts are no longer used.
            CollectionUsage usage = batch.Usage;
            usage.CountedUpTo = Math.Min(batch.End, usage.LowestUncountedChange);
            foreach (ObjectBytes version in batch.Versions.Where(v => usage.HasCounted(v.Id)))
            {
                usage.Add(version.Id.Namespace, version.Id.Snapshot, version.Bytes);
                usage.MetadataBytes += version.MetadataBytes;
            }

            collection.IsDirty = true;
            Catalog.Usage.EnqueueIfNeeded(collection);
        }
    }

    private static ObjectId CreateCursorBefore(long pool, uint sortHash)
    {
        // A sort hash is a hash with its bits reversed, so reversing them again gives the hash.
        uint hash = ObjectId.GetSortHash(sortHash);
        return ObjectId.CreateCursorBefore(pool, hash);
    }

    /// <summary>Lists the heads of a batch. Heads with the same hash stay together.</summary>
    private static HeadPage ListHeads(KeyspaceLister lister, ObjectId cursor)
    {
        for (int max = ObjectsPerStep; ; max *= 2)
        {
            List<ObjectId> heads = lister.ListHeads(cursor, max).ConvertAll(static head => head.Id);
            if (heads.Count < max)
            {
                return new HeadPage(heads, CollectionUsage.EndOfHashes);
            }

            // More heads may have the last hash, so that one is left to the next batch.
            uint lastHash = heads[^1].SortHash;
            if (heads[0].SortHash != lastHash)
            {
                return new HeadPage(heads.FindAll(head => head.SortHash != lastHash), End: lastHash);
            }
        }
    }

    /// <summary>
    /// Reads the sizes of a live object (the head) and its snapshot clones. The lock is taken separately for each.
    /// </summary>
    /// <returns>False if one of them has been removed meanwhile, or the size of an omap is not known yet.</returns>
    private bool TryReadVersions(Collection collection, ObjectId head, out List<ObjectBytes> versions)
    {
        versions = [];
        ObjectId? next = head;
        ulong countedOmap = 0;
        while (next is not null)
        {
            ObjectBytes? version = ReadVersion(collection, next, countedOmap);
            if (version is null)
            {
                // Most omaps are small enough to be measured in one step.
                ContinueMeasurement();
                version = ReadVersion(collection, next, countedOmap);
            }

            if (version is null)
            {
                return false;
            }

            versions.Add(version);
            next = version.Older;
            countedOmap = version.Omap;
        }

        return true;
    }

    /// <summary>Reads the sizes of a head or a clone, or starts to measure its omap if that has no size yet.</summary>
    /// <param name="countedOmap">The omap of the next newer version, which is not counted a second time.</param>
    /// <returns>Null if the version does not exist, or its omap has no size yet.</returns>
    private ObjectBytes? ReadVersion(Collection collection, ObjectId id, ulong countedOmap)
    {
        engine.StoreLock.YieldToWaiters();
        lock (engine.StoreLock)
        {
            // Query repeats the callback until the index pages it needs are in memory. The lookup may grow the cache.
            VersionRecords? records = engine.IndexReader.Query(id, wanted => FindRecords(collection, wanted));
            Catalog.TrimCache();
            if (records is null)
            {
                return null;
            }

            Onode onode = records.Onode;
            if (onode.OmapId != 0 && records.OmapSize is null)
            {
                Catalog.OmapSizes.StartMeasurement(onode);
                return null;
            }

            long metadataBytes = onode.MetadataBytes;
            if (records.OmapSize is not null && onode.OmapId != countedOmap)
            {
                metadataBytes += records.OmapSize.Value.Bytes;
            }

            ObjectId? older = onode.OlderSnapshot == 0 ? null : onode.OlderId;
            return new ObjectBytes(id, records.DataBytes, metadataBytes, onode.OmapId, older);
        }
    }

    private VersionRecords? FindRecords(Collection collection, ObjectId id)
    {
        Onode? onode = Catalog.Find(collection, id);
        if (onode is null)
        {
            return null;
        }

        OmapSize? omapSize = onode.OmapId == 0 ? null : Catalog.OmapSizes.Find(onode.OmapId);
        return new VersionRecords(onode, Catalog.GetDataBytes(onode), omapSize);
    }

    /// <summary>Runs one step of the measurement of an omap, if one is in progress.</summary>
    private void ContinueMeasurement()
    {
        OmapMeasurement? measurement;
        lock (engine.StoreLock)
        {
            measurement = Catalog.OmapSizes.Measurement;
        }

        measurement?.RunStep(engine.IndexReader.Scan);
        lock (engine.StoreLock)
        {
            Catalog.OmapSizes.SaveCompleteMeasurement();
        }
    }

    /// <summary>The sizes of a head or a clone.</summary>
    /// <param name="Id">The head or the clone.</param>
    /// <param name="Bytes">The data that it owns.</param>
    /// <param name="MetadataBytes">Its metadata, with its omap unless a newer version shares that.</param>
    /// <param name="Omap">The ID of its omap, or 0.</param>
    /// <param name="Older">The next older clone, if there is one.</param>
    internal sealed record ObjectBytes(ObjectId Id, long Bytes, long MetadataBytes, ulong Omap, ObjectId? Older);

    /// <summary>What the index has about a head or a clone.</summary>
    private sealed record VersionRecords(Onode Onode, long DataBytes, OmapSize? OmapSize);

    /// <summary>What one step has read.</summary>
    /// <param name="Usage">The counts that the step continues.</param>
    /// <param name="Versions">The heads and clones that have been read.</param>
    /// <param name="End">The sort hash below which all objects have been read.</param>
    internal sealed record Batch(CollectionUsage Usage, List<ObjectBytes> Versions, ulong End);

    /// <summary>All heads from a cursor up to a sort hash, which is exclusive.</summary>
    private sealed record HeadPage(List<ObjectId> Heads, ulong End);
}
