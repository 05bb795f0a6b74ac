using System.Numerics;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Store.Index;
using Cairn.Store.Reading;

namespace Cairn.Store.Catalog;

/// <summary>
/// Splits a collection by giving a range of its keyspaces to the child. No record of an object changes.
/// </summary>
internal sealed class CollectionSplitter(StoreCatalog catalog, IndexStore index)
{
    /// <summary>
    /// Splits a PG: moves the objects whose hashes belong to the child, replacing any that have the same ID. Each range
    /// of hashes is stored under a key prefix (keyspace), so the objects move just by giving the child those prefixes.
    /// </summary>
    /// <param name="pgNum">The pool's new number of PGs.</param>
    public void Split(Collection parent, Collection child, uint pgNum)
    {
        KeyspaceRange childHashes = GetHashRange(child.Pg.Seed, pgNum);

        // A hash can have only one prefix, so any objects that the child already has first join those of the parent.
        MergeChildIntoParent(parent, child, childHashes);
        TransferKeyspaces(parent, child, childHashes);

        // It is unknown how much of the used space has moved, so both sides are counted again later.
        InvalidateCloneBytes(parent, child);
        catalog.Usage.Discard(parent);
        catalog.Usage.Discard(child);

        child.IsDirty = true;
        parent.IsDirty = true;
    }

    /// <summary>
    /// Moves the objects that only the child has to the parent, and discards the rest. The child is usually empty. It
    /// has objects if the OSD received that PG before it split its own copy of the parent.
    /// </summary>
    private void MergeChildIntoParent(Collection parent, Collection child, KeyspaceRange childHashes)
    {
        KeyspaceRange[] childRanges = child.Keyspaces.List(childHashes.First, childHashes.Last);
        MoveMissingObjectsToParent(parent, child, childRanges);
        foreach (KeyspaceRange range in childRanges)
        {
            catalog.Garbage.AddObjects(child.Pg.Pool, range);
        }
    }

    /// <summary>
    /// If the clones own any data, the share of each collection is unknown until it is counted again.
    /// </summary>
    private static void InvalidateCloneBytes(Collection parent, Collection child)
    {
        bool hasNoCloneData = parent.CloneBytes == 0 && child.CloneBytes == 0;
        long? cloneBytes = hasNoCloneData ? 0 : null;
        child.CloneBytes = cloneBytes;
        parent.CloneBytes = cloneBytes;
    }

    /// <summary>Returns the sort hashes that belong to the PG with this seed, as a range without a keyspace.</summary>
    private static KeyspaceRange GetHashRange(uint seed, uint pgNum)
    {
        uint mask = ObjectHash.GetPgNumMask(pgNum);
        uint highestBit = mask - (mask >> 1);

        // A seed whose sibling does not exist yet also has the sibling's objects, so its highest bit does not count.
        if ((seed | highestBit) >= pgNum)
        {
            mask >>= 1;
        }

        // A sort hash is a hash with its bits reversed, so the seed fixes its high bits and leaves the low bits free.
        uint first = ObjectId.GetSortHash(seed);
        uint freeBits = (uint)((1UL << BitOperations.LeadingZeroCount(mask)) - 1);
        return new KeyspaceRange(first, first | freeBits, Keyspace: 0);
    }

    /// <summary>
    /// Gives the child the parent's keyspaces for a range of hashes, and leaves the parent none there.
    /// </summary>
    private static void TransferKeyspaces(Collection parent, Collection child, KeyspaceRange hashes)
    {
        // The range has no keyspace, so assigning it clears those hashes.
        child.Keyspaces.Assign(hashes);
        foreach (KeyspaceRange range in parent.Keyspaces.List(hashes.First, hashes.Last))
        {
            child.Keyspaces.Assign(range);
        }

        parent.Keyspaces.Assign(hashes);
    }

    /// <summary>Moves the child's objects in the given ranges to the parent, unless it has the same object.</summary>
    private void MoveMissingObjectsToParent(Collection parent, Collection child, KeyspaceRange[] childRanges)
    {
        KeyspaceLister lister = new(catalog, index.ScanBlocking, child.Pg.Pool, childRanges);
        List<ObjectId> pending = lister
            .ListByNamespace(after: null, int.MaxValue, isSkipped: static id => !id.IsPending)
            .FindAll(static id => id.IsPending);
        IEnumerable<ObjectId> heads = lister.ListHeads(after: null, int.MaxValue).Select(static head => head.Id);

        foreach (ObjectId id in heads.Concat(pending))
        {
            if (catalog.Find(parent, id) is null)
            {
                catalog.Clones.Move(catalog.Find(child, id)!, parent, id);
            }

            catalog.TrimCache();
        }
    }
}
