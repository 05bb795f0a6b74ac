using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Index;

namespace Cairn.Store.Reading;

/// <summary>Lists the objects in ranges of keyspaces.</summary>
/// <param name="scan">A function that completes a scan.</param>
internal sealed class KeyspaceLister(StoreCatalog catalog, Action<IndexScan> scan, long pool, KeyspaceRange[] ranges)
{
    /// <summary>A seek costs as much as passing this many records.</summary>
    private const int RecordsPerSeek = 32;

    private readonly RecordKey _key = new();

    /// <summary>Whether the listings omit temporary objects (see <see cref="ObjectId.TempId"/>).</summary>
    public bool OmitsTemp { get; init; }

    /// <summary>Lists heads in <see cref="ObjectId"/> order.</summary>
    public List<(ObjectId Id, ObjectStat Stat)> ListHeads(ObjectId? after, int max)
    {
        List<(ObjectId Id, ObjectStat Stat)> found = [];
        foreach (KeyspaceRange range in GetRemainingRanges(after))
        {
            if (found.Count >= max)
            {
                break;
            }

            AddHeads(range, after, max, found);
        }

        return found;
    }

    /// <inheritdoc cref="IObjectCatalog.ListByNamespace"/>
    public List<ObjectId> ListByNamespace(ObjectId? after, int max, Func<ObjectId, bool> isSkipped)
    {
        List<ObjectId> found = [];
        foreach (KeyspaceRange range in GetRemainingRanges(after))
        {
            AddByNamespace(range, after, max, isSkipped, found);
        }

        return found;
    }

    /// <summary>
    /// Returns functions that list the next batch of all clones and of all heads, given the last object listed.
    /// </summary>
    public Func<ObjectId?, List<ObjectId>>[] GetCloneAndHeadListings(int max) =>
        [after => ListClones(after, max), after => ListHeads(after, max).ConvertAll(static head => head.Id)];

    /// <summary>Sums the data that the clones own.</summary>
    public long SumCloneBytes()
    {
        long sum = 0;
        foreach (KeyspaceRange range in ranges)
        {
            sum += SumCloneBytesIn(range);
        }

        return sum;
    }

    private long SumCloneBytesIn(KeyspaceRange range)
    {
        long sum = 0;
        bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            // The scan also finds heads, and after a split, the objects of other PGs that share the keyspace.
            ObjectId id = RecordKeyReader.ReadObjectId(key, pool);
            if (id.Snapshot != ObjectId.Head && range.Contains(id.SortHash))
            {
                sum += GetOwnedBytes(range.Keyspace, id, value);
            }

            return true;
        }

        scan(_key.Begin(RecordKind.Namespace).Number(range.Keyspace).ToScan(Visit));
        return sum;
    }

    /// <summary>Leaves out the ranges that a listing has finished if it has reached the given object.</summary>
    private IEnumerable<KeyspaceRange> GetRemainingRanges(ObjectId? after) =>
        ranges.SkipWhile(range => after is not null && range.Last < after.SortHash);

    /// <summary>
    /// Adds the heads (live objects, as opposed to clones) of one range that follow <paramref name="after"/>, until the
    /// list has <paramref name="max"/> entries. The scan continues while its visitor returns true.
    /// </summary>
    private void AddHeads(KeyspaceRange range, ObjectId? after, int max, List<(ObjectId Id, ObjectStat Stat)> found)
    {
        bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            ObjectId id = RecordKeyReader.ReadObjectId(key, pool);
            if (!IsListed(range, id))
            {
                return true;
            }

            found.Add((id, GetStat(range.Keyspace, id, value)));
            return found.Count < max;
        }

        byte[] from = GetHeadScanStart(range, after);
        byte[] to = _key.Begin(RecordKind.Head).Number(range.Keyspace).Hash(range.Last).ToPrefixEnd();
        scan(new IndexScan(from, to, Visit));
    }

    /// <summary>Returns an object's attributes from its cached onode, which may be newer, or its record.</summary>
    private ObjectStat GetStat(ulong keyspace, ObjectId id, ReadOnlySpan<byte> record)
    {
        Onode? cached = catalog.FindCached(keyspace, id);
        return cached?.Stat ?? OnodeCodec.DecodeStat(record, out _);
    }

    private byte[] GetHeadScanStart(KeyspaceRange range, ObjectId? after)
    {
        if (after is null || after.SortHash < range.First)
        {
            return _key.Begin(RecordKind.Head).Number(range.Keyspace).Hash(range.First).ToArray();
        }

        // A clone sorts before its head, so a listing that continues after a clone includes that head.
        RecordKey head = _key.Head(range.Keyspace, after);
        return after.Snapshot == ObjectId.Head ? head.ToSuccessor() : head.ToArray();
    }

    /// <summary>
    /// Adds the objects of one range to <paramref name="found"/>, ordered by namespace. Objects with the same namespace
    /// and snapshot form a group. Of a group that <paramref name="isSkipped"/> selects, at most the first is added.
    /// </summary>
    private void AddByNamespace(
        KeyspaceRange range,
        ObjectId? after,
        int max,
        Func<ObjectId, bool> isSkipped,
        List<ObjectId> found
    )
    {
        // The range's objects are in its keyspace. This scans the namespace records of that keyspace in order.
        var visitor = new NamespaceVisitor(this, pool, range, max, isSkipped, found);
        IndexScan records = _key.Begin(RecordKind.Namespace).Number(range.Keyspace).ToScan(visitor.Visit);

        // If the previous page of the listing ended in an earlier range, this range is read from its start.
        if (after is not null && after.SortHash >= range.First)
        {
            records.From = GetResumeKey(range.Keyspace, after, isSkipped);
        }

        // The visitor adds the objects to the list, and interrupts the scan when the list is full or to jump over a
        // group. It still adds the first object of a skipped group, so that skipping many groups also fills a page.
        while (found.Count < max && !records.IsAtEnd)
        {
            ContinueScan(records, range.Keyspace, visitor);
        }
    }

    /// <summary>Runs a scan until it stops. If it last stopped in a skipped group, it jumps past that group.</summary>
    private void ContinueScan(IndexScan records, ulong keyspace, NamespaceVisitor visitor)
    {
        if (visitor.SkippedGroup is not null)
        {
            records.From = GetGroupEnd(keyspace, visitor.SkippedGroup);
            visitor.SkippedGroup = null;
        }

        records.IsDone = false; // This resumes a stopped scan.
        scan(records);
    }

    /// <summary>Returns the key after the last listed object, or after its whole group if that is skipped.</summary>
    private byte[] GetResumeKey(ulong keyspace, ObjectId last, Func<ObjectId, bool> isSkipped) =>
        isSkipped(last) ? GetGroupEnd(keyspace, last) : _key.InNamespace(keyspace, last).ToSuccessor();

    private bool IsListed(KeyspaceRange range, ObjectId id)
    {
        if (OmitsTemp && id.IsTemp)
        {
            return false;
        }

        // The PGs of a split share a keyspace, so a scan may also find objects that belong to other PGs.
        return range.Contains(id.SortHash);
    }

    private static bool IsSameGroup(ObjectId a, ObjectId b) => a.Snapshot == b.Snapshot && a.Namespace == b.Namespace;

    /// <summary>
    /// Returns the first key after all objects that have the same namespace and snapshot as this one.
    /// </summary>
    private byte[] GetGroupEnd(ulong keyspace, ObjectId id) =>
        _key.Begin(RecordKind.Namespace).Number(keyspace).Text(id.Namespace).Number(id.Snapshot).ToPrefixEnd();

    /// <summary>Returns the data that a clone owns, from its cached onode or else from its record.</summary>
    private long GetOwnedBytes(ulong keyspace, ObjectId clone, ReadOnlySpan<byte> record)
    {
        Onode? cached = catalog.FindCached(keyspace, clone);
        if (cached is not null)
        {
            return cached.OwnedBytes;
        }

        OnodeCodec.DecodeStat(record, out long ownedBytes);
        return ownedBytes;
    }

    /// <summary>Lists the next batch of clones after the given object.</summary>
    /// <returns>At least one clone, unless there are no more.</returns>
    private List<ObjectId> ListClones(ObjectId? after, int max)
    {
        while (true)
        {
            List<ObjectId> batch = ListByNamespace(after, max, isSkipped: static id => id.Snapshot == ObjectId.Head);
            if (batch.Count == 0)
            {
                return [];
            }

            // The batch may include an object of each skipped group, so it may consist of nothing but heads.
            List<ObjectId> clones = batch.FindAll(static id => id.Snapshot != ObjectId.Head);
            if (clones.Count > 0)
            {
                return clones;
            }

            after = batch[^1];
        }
    }

    /// <summary>Collects the objects of a listing by namespace, and passes over the groups that are skipped.</summary>
    private sealed class NamespaceVisitor(
        KeyspaceLister lister,
        long poolId,
        KeyspaceRange range,
        int max,
        Func<ObjectId, bool> isSkipped,
        List<ObjectId> found
    )
    {
        private int _recordsPassedInGroup;

        /// <summary>The first object of the group that is being skipped, or null.</summary>
        public ObjectId? SkippedGroup { get; set; }

        /// <summary>Lists the object of one record, unless it continues a group that is being skipped.</summary>
        /// <returns>False to stop the scan: the list is full, or a seek is cheaper than passing more records.</returns>
        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> _)
        {
            ObjectId id = RecordKeyReader.ReadObjectId(key, poolId);
            if (SkippedGroup is not null && IsSameGroup(id, SkippedGroup))
            {
                _recordsPassedInGroup++;
                return _recordsPassedInGroup < RecordsPerSeek;
            }

            SkippedGroup = isSkipped(id) ? id : null;
            _recordsPassedInGroup = 0;

            // Even a skipped group has its first object listed, which bounds a listing that skips many groups.
            if (lister.IsListed(range, id))
            {
                found.Add(id);
            }

            return found.Count < max;
        }
    }
}
