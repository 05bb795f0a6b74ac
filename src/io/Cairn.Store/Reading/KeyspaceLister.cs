using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Index;

namespace Cairn.Store.Reading;

/// <summary>Lists the objects in ranges of keyspaces.</summary>
/// <param name="scan">Completes a scan.</param>
internal sealed class KeyspaceLister(StoreCatalog catalog, Action<IndexScan> scan, long pool, KeyspaceRange[] ranges)
{
    /// <summary>A seek costs as much as passing this many records.</summary>
    private const int RecordsPerSeek = 32;

    private readonly RecordKey _key = new();

    /// <summary>Lists heads in <see cref="ObjectId"/> order.</summary>
    public List<(ObjectId Id, ObjectStat Stat)> ListHeads(ObjectId? after, int max)
    {
        List<(ObjectId, ObjectStat)> found = [];
        foreach (
            KeyspaceRange range in ranges.SkipWhile(r => r.Last < after?.SortHash).TakeWhile(_ => found.Count < max)
        )
        {
            byte[] from =
                after?.SortHash >= range.First
                    ?
                    [
                        .. _key.Head(range.Keyspace, after).Bytes,
                        .. after.Snapshot == ObjectId.Head ? [0] : Array.Empty<byte>(),
                    ]
                    : _key.Begin(RecordKind.Head).Number(range.Keyspace).Hash(range.First).ToArray();
            scan(
                new IndexScan(
                    from,
                    _key.Begin(RecordKind.Head).Number(range.Keyspace).Hash(range.Last).ToPrefixEnd(),
                    (key, value) =>
                    {
                        ObjectId id = RecordKeyReader.ReadObjectId(key, pool);
                        found.Add(
                            (id, catalog.FindCached(range.Keyspace, id)?.Stat ?? OnodeCodec.DecodeStat(value, out _))
                        );
                        return found.Count < max;
                    }
                )
            );
        }

        return found;
    }

    /// <inheritdoc cref="IObjectCatalog.ListByNamespace"/>
    public List<ObjectId> ListByNamespace(ObjectId? after, int max, Func<ObjectId, bool> isSkipped)
    {
        List<ObjectId> found = [];
        foreach (KeyspaceRange range in ranges.SkipWhile(r => r.Last < after?.SortHash))
        {
            byte[] GetGroupEnd(ObjectId id) =>
                _key.Begin(RecordKind.Namespace)
                    .Number(range.Keyspace)
                    .Text(id.Namespace)
                    .Number(id.Snapshot)
                    .ToPrefixEnd();
            (ObjectId? skipped, int passed) = (null, 0);
            IndexScan records = _key.Begin(RecordKind.Namespace)
                .Number(range.Keyspace)
                .ToScan(
                    (key, _) =>
                    {
                        ObjectId id = RecordKeyReader.ReadObjectId(key, pool);
                        if (id.Snapshot == skipped?.Snapshot && id.Namespace == skipped.Namespace)
                        {
                            return ++passed < RecordsPerSeek;
                        }

                        (skipped, passed) = (isSkipped(id) ? id : null, 0);
                        if (id.SortHash >= range.First && id.SortHash <= range.Last) // The PGs of a split share a keyspace.
                        {
                            found.Add(id);
                        }

                        return found.Count < max;
                    }
                );
            records.From =
                !(after?.SortHash >= range.First) ? records.From
                : isSkipped(after) ? GetGroupEnd(after)
                : [.. _key.InNamespace(range.Keyspace, after).Bytes, 0];
            while (found.Count < max && !records.IsAtEnd)
            {
                (records.From, records.IsDone, skipped) = (
                    skipped is null ? records.From : GetGroupEnd(skipped),
                    false,
                    null
                );
                scan(records);
            }
        }

        return found;
    }

    /// <summary>
    /// Returns functions that list the next batch of all clones and of all heads, given the last object listed.
    /// </summary>
    public Func<ObjectId?, List<ObjectId>>[] GetCloneAndHeadListings(int max) =>
        [after => ListClones(after, max), after => ListHeads(after, max).ConvertAll(static o => o.Id)];

    /// <summary>Sums the data that the clones own.</summary>
    public long SumCloneBytes()
    {
        long sum = 0;
        foreach (KeyspaceRange range in ranges)
        {
            scan(
                _key.Begin(RecordKind.Namespace)
                    .Number(range.Keyspace)
                    .ToScan(
                        (key, value) =>
                        {
                            if (
                                RecordKeyReader.ReadObjectId(key, pool) is { Snapshot: not ObjectId.Head } id
                                && id.SortHash >= range.First
                                && id.SortHash <= range.Last
                            )
                            {
                                long stored = 0;
                                Onode? cached = catalog.FindCached(range.Keyspace, id);
                                _ = cached is null ? OnodeCodec.DecodeStat(value, out stored) : default;
                                sum += cached?.OwnedBytes ?? stored;
                            }

                            return true;
                        }
                    )
            );
        }

        return sum;
    }

    /// <returns>At least one clone, unless there are no more.</returns>
    private List<ObjectId> ListClones(ObjectId? after, int max)
    {
        while (ListByNamespace(after, max, static id => id.Snapshot == ObjectId.Head) is [.., var last] batch)
        {
            if (batch.FindAll(static id => id.Snapshot != ObjectId.Head) is [_, ..] clones)
            {
                return clones;
            }

            after = last;
        }

        return [];
    }
}
