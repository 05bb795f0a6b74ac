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
    /// <summary>Moves the objects that belong to the child, replacing any that have the same ID.</summary>
    /// <param name="pgNum">The pool's new number of PGs.</param>
    public void Split(Collection parent, Collection child, uint pgNum)
    {
        // A seed whose sibling does not exist yet also has the sibling's objects, so its highest bit does not count.
        uint mask = ObjectHash.GetPgNumMask(pgNum);
        mask = (child.Pg.Seed | (mask - (mask >> 1))) < pgNum ? mask : mask >> 1;
        uint first = ObjectId.GetSortHash(child.Pg.Seed);
        KeyspaceRange moved = new(
            first,
            first | (uint)((1UL << BitOperations.LeadingZeroCount(mask)) - 1),
            Keyspace: 0
        );
        KeyspaceRange[] existing = child.Keyspaces.List(moved.First, moved.Last);
        KeyspaceLister lister = new(catalog, index.ScanBlocking, child.Pg.Pool, existing);
        List<ObjectId> pending = lister
            .ListByNamespace(null, int.MaxValue, static id => !id.IsPending)
            .FindAll(static id => id.IsPending);
        foreach (ObjectId id in lister.ListHeads(null, int.MaxValue).Select(static o => o.Id).Concat(pending))
        {
            // An OSD splits into an empty child, unless it had received that PG before it split its own copy of the
            // parent.
            if (catalog.Find(parent, id) is null)
            {
                MoveWithClones(id, child, parent);
            }

            catalog.TrimCache();
        }

        Array.ForEach(existing, range => catalog.Garbage.AddObjects(child.Pg.Pool, range));
        child.Keyspaces.Assign(moved);
        Array.ForEach(parent.Keyspaces.List(moved.First, moved.Last), child.Keyspaces.Assign);
        parent.Keyspaces.Assign(moved);
        parent.CloneBytes = child.CloneBytes = parent.CloneBytes == 0 && child.CloneBytes == 0 ? 0 : null;
        parent.IsDirty = child.IsDirty = true;
    }

    private void MoveWithClones(ObjectId head, Collection from, Collection to)
    {
        for (Onode? onode = catalog.Find(from, head); onode is not null; )
        {
            Onode? older = onode.OlderSnapshot == 0 ? null : catalog.FindAdjacent(onode, onode.OlderSnapshot);
            catalog.Unlist(onode);
            catalog.CreateOnode(to, onode.Id, onode.Uid).CopyFrom(onode);
            onode = older;
        }
    }
}
