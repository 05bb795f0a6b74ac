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

    /// <summary>Does one step for the collection that has waited longest.</summary>
    public void RunStep()
    {
        Collection? collection;
        lock (engine.StoreLock)
        {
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

        Batch batch = ReadNextBatch(collection);
        Commit(collection, batch);
    }

    /// <summary>Reads the sizes of the next objects that the counts do not cover. They may change meanwhile.</summary>
    internal Batch ReadNextBatch(Collection collection)
    {
        CollectionUsage usage;
        KeyspaceLister lister;
        lock (engine.StoreLock)
        {
            usage = collection.Usage;
            usage.LowestUncountedChange = CollectionUsage.EndOfHashes;
            lister = new(Catalog, engine.IndexReader.Scan, collection.Pg.Pool, collection.Keyspaces.List())
            {
                OmitsTemp = true,
            };
        }

        Batch batch = new(usage);
        if (usage.IsComplete)
        {
            return batch;
        }

        // Reversing the bits of a sort hash gives the hash.
        uint firstHash = ObjectId.GetSortHash((uint)usage.CountedUpTo);
        ObjectId cursor = ObjectId.CreateCursorBefore(collection.Pg.Pool, firstHash);
        foreach (ObjectId head in ListHeads(lister, cursor, batch))
        {
            if (!TryReadVersions(collection, head, batch))
            {
                batch.End = head.SortHash;
                break;
            }
        }

        return batch;
    }

    /// <summary>Adds a batch to the counts, up to the first object that has changed since it was begun.</summary>
    internal void Commit(Collection collection, Batch batch)
    {
        lock (engine.StoreLock)
        {
            // If the collection has been split or removed meanwhile, its former counts are no longer used.
            CollectionUsage usage = batch.Usage;
            usage.CountedUpTo = Math.Min(batch.End, usage.LowestUncountedChange);
            foreach (ObjectBytes version in batch.Versions.Where(v => v.Id.SortHash < usage.CountedUpTo))
            {
                usage.Add(version.Id.Namespace, version.Id.Snapshot, version.Bytes);
            }

            collection.IsDirty = true;
            Catalog.Usage.EnqueueIfNeeded(collection);
        }
    }

    /// <summary>Lists the heads of a batch, and sets its end. Heads with the same hash stay together.</summary>
    private static List<ObjectId> ListHeads(KeyspaceLister lister, ObjectId cursor, Batch batch)
    {
        for (int max = ObjectsPerStep; ; max *= 2)
        {
            List<ObjectId> heads = lister.ListHeads(cursor, max).ConvertAll(static head => head.Id);
            if (heads.Count < max)
            {
                return heads;
            }

            // More heads may have the last hash, so that one is left to the next batch.
            uint lastHash = heads[^1].SortHash;
            if (heads[0].SortHash != lastHash)
            {
                batch.End = lastHash;
                return heads.FindAll(head => head.SortHash != lastHash);
            }
        }
    }

    /// <summary>Reads the sizes of a head and its clones, and holds the lock for only one of them at a time.</summary>
    /// <returns>False if one of them has been removed meanwhile.</returns>
    private bool TryReadVersions(Collection collection, ObjectId head, Batch batch)
    {
        ObjectId? next = head;
        while (next is not null)
        {
            ObjectBytes? version;
            engine.StoreLock.YieldToWaiters();
            lock (engine.StoreLock)
            {
                version = engine.IndexReader.Query(next, id => ReadVersion(collection, id));
                Catalog.TrimCache();
            }

            if (version is null)
            {
                return false;
            }

            batch.Versions.Add(version);
            next = version.Older;
        }

        return true;
    }

    private ObjectBytes? ReadVersion(Collection collection, ObjectId id)
    {
        Onode? onode = Catalog.Find(collection, id);
        if (onode is null)
        {
            return null;
        }

        ObjectId? older = onode.OlderSnapshot == 0 ? null : onode.OlderId;
        return new ObjectBytes(id, Catalog.GetDataBytes(onode), older);
    }

    /// <summary>The bytes that a head or a clone owns, and the next older clone, if there is one.</summary>
    internal sealed record ObjectBytes(ObjectId Id, long Bytes, ObjectId? Older);

    /// <summary>What one step has read.</summary>
    /// <param name="usage">The counts that the step continues.</param>
    internal sealed class Batch(CollectionUsage usage)
    {
        public CollectionUsage Usage => usage;

        public List<ObjectBytes> Versions { get; } = [];

        /// <summary>The sort hash below which all objects have been read.</summary>
        public ulong End { get; set; } = CollectionUsage.EndOfHashes;
    }
}
