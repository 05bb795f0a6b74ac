using Cairn.Objects;

namespace Cairn.Store.Catalog;

/// <summary>Lists a collection in <see cref="ObjectId"/> order: by the hash in the sort key, then by object ID.</summary>
internal static class CollectionLister
{
    public static List<(ObjectId Id, ObjectStat Stat)> List(StoreCatalog catalog, Collection collection, ObjectId? after, int max)
    {
        var result = new List<(ObjectId, ObjectStat)>();
        var sameHash = new List<Onode>();
        ObjectSortKey first = after is null ? ObjectSortKey.First : ObjectSortKey.GetLowerBound(after.HeadId);
        foreach (ObjectSortKey key in collection.Objects.EnumerateFrom(first))
        {
            if (sameHash.Count > 0 && !key.HasSameHash(sameHash[0].Id))
            {
                AppendSortedBatch(sameHash, after, max, result);
            }

            if (result.Count >= max)
            {
                return result;
            }

            sameHash.Add(catalog.GetByUid(key.Uid));
        }

        AppendSortedBatch(sameHash, after, max, result);
        return result;
    }

    private static void AppendSortedBatch(List<Onode> sameHash, ObjectId? after, int max, List<(ObjectId, ObjectStat)> result)
    {
        foreach (Onode onode in sameHash.OrderBy(static o => o.Id))
        {
            if (result.Count < max && (after is null || onode.Id.CompareTo(after) > 0))
            {
                result.Add((onode.Id, onode.Stat));
            }
        }

        sameHash.Clear();
    }
}
