using Cairn.Erasure;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using StoreContent = System.Collections.Immutable.ImmutableSortedDictionary<
    Cairn.Maps.PgId,
    Cairn.Simulation.Stores.ModelCollection
>;

namespace Cairn.Simulation.Stores;

/// <summary>
/// A model of a disk with the storage engine's contract: a transaction is visible immediately and becomes durable, in
/// order, only when flushed. A crash preserves any prefix of the unflushed transactions, each atomically.
/// </summary>
public sealed class ModelStore : IObjectCatalog
{
    private static readonly Comparer<ObjectId> NamespaceOrder = Comparer<ObjectId>.Create(CompareByNamespace);

    private readonly Queue<UnflushedState> _unflushed = new();
    private readonly Dictionary<(byte[] Older, byte[] Newer), long> _unsharedBytes = [];
    private StoreContent _durable = StoreContent.Empty;
    private ulong _lastTicket;

    /// <summary>The state that readers see, which includes everything submitted.</summary>
    public StoreContent Content { get; private set; } = StoreContent.Empty;

    public int UnflushedCount => _unflushed.Count;

    /// <summary>The number of objects that <see cref="ListByNamespace"/> has returned.</summary>
    public long ListedByNamespace { get; private set; }

    /// <returns>A sequential ticket to pass to <see cref="Flush"/>.</returns>
    public ulong Submit(PgId pg, StoreTransaction transaction)
    {
        Content = TransactionApplier.Apply(Content, pg, transaction);
        _lastTicket++;
        _unflushed.Enqueue(new UnflushedState(_lastTicket, Content));
        return _lastTicket;
    }

    /// <summary>Makes everything up to a ticket durable.</summary>
    public void Flush(ulong ticket)
    {
        while (_unflushed.TryPeek(out UnflushedState first) && first.Ticket <= ticket)
        {
            _durable = first.Content;
            _unflushed.Dequeue();
        }
    }

    /// <summary>
    /// Simulates a power loss in which the first <paramref name="survivors"/> unflushed transactions reach the disk.
    /// </summary>
    public void Crash(int survivors)
    {
        foreach (UnflushedState survivor in _unflushed.Take(survivors))
        {
            _durable = survivor.Content;
        }

        _unflushed.Clear();
        Content = _durable;
    }

    /// <summary>
    /// Returns to an earlier state, like a disk that ignores flushes or a store whose WAL was truncated.
    /// </summary>
    public void LoseWritesSince(StoreContent earlier)
    {
        _unflushed.Clear();
        _durable = earlier;
        Content = earlier;
    }

    /// <summary>Silently corrupts an object's data on disk.</summary>
    /// <returns>False if the object does not exist or has no data, or if the store has unflushed changes.</returns>
    public bool Corrupt(PgId pg, ObjectId id)
    {
        if (_unflushed.Count > 0)
        {
            return false;
        }

        ModelObject? found = Find(pg, id);
        if (found is null || found.Data.Length == 0)
        {
            return false;
        }

        // A snapshot clone with no data of its own has nothing to corrupt.
        if (id.Snapshot != ObjectId.Head && ListChangedRanges(pg, id).Count == 0)
        {
            return false;
        }

        ModelCollection corrupted = Content[pg].Update(id, static o => o with { Corrupt = true });
        Content = Content.SetItem(pg, corrupted);
        _durable = Content;
        return true;
    }

    /// <summary>Silently makes a range of a head or clone unreadable, both now and after a crash.</summary>
    public void AddBadRange(PgId pg, ObjectId id, ByteRange range)
    {
        Content = Damage(Content);
        _durable = Damage(_durable);
        UnflushedState[] unflushed = [.. _unflushed];
        _unflushed.Clear();
        foreach (UnflushedState state in unflushed)
        {
            _unflushed.Enqueue(state with { Content = Damage(state.Content) });
        }

        StoreContent Damage(StoreContent content) =>
            content.TryGetValue(pg, out ModelCollection? collection)
                ? content.SetItem(pg, collection.UpdateExisting(id, stored => stored.WithBadRange(range)))
                : content;
    }

    /// <returns>The data, or null if the object does not exist.</returns>
    /// <exception cref="ModelReadException">The data does not match its checksum.</exception>
    public ReadOnlyMemory<byte>? Read(PgId pg, ObjectId id, ulong offset, ulong length)
    {
        ModelObject? found = Find(pg, id);
        if (found is null)
        {
            return null;
        }

        bool hitsBadRange = found.BadRanges.Count > 0 && found.IsBad(new ByteRange(offset, offset + length));
        if (found.Corrupt || hitsBadRange)
        {
            throw new ModelReadException($"object {id} of pg {pg}: the data does not match its checksum");
        }

        int start = (int)Math.Min(offset, (ulong)found.Data.Length);
        int count = (int)Math.Min(length, (ulong)(found.Data.Length - start));
        return found.Data.AsMemory(start, count);
    }

    /// <summary>
    /// Whether the log entry exists but could be lost in a crash. After a split, it may still be stored in the parent
    /// PG.
    /// </summary>
    public bool IsVolatile(PgId pg, Eversion version)
    {
        if (!GetCollection(pg).Log.ContainsKey(version))
        {
            return false;
        }

        bool isDurable = _durable.Any(stored => stored.Key.Pool == pg.Pool && stored.Value.Log.ContainsKey(version));
        return !isDurable;
    }

    public bool CollectionExists(PgId pg) => Content.ContainsKey(pg);

    public IReadOnlyList<PgId> ListCollections() => [.. Content.Keys];

    public bool TryStat(PgId pg, ObjectId id, out ObjectStat stat)
    {
        ModelObject? found = Find(pg, id);
        stat = found?.Stat ?? default;
        return found is not null;
    }

    public IReadOnlyList<StoredRange> ListAllocatedRanges(PgId pg, ObjectId id, ulong offset, ulong length)
    {
        bool[] stored = Find(pg, id)?.IsStored ?? [];
        ulong requestedEnd = offset + Math.Min(length, ulong.MaxValue - offset);
        ulong end = Math.Min((ulong)stored.Length, requestedEnd);

        // Each iteration covers a run of bytes that are either all allocated or all holes.
        List<StoredRange> ranges = [];
        ulong runStart = offset;
        while (runStart < end)
        {
            bool isAllocated = stored[runStart];
            int runLength = stored.AsSpan((int)runStart..(int)end).IndexOf(!isAllocated);
            ulong runEnd = runLength < 0 ? end : runStart + (ulong)runLength;
            if (isAllocated)
            {
                StoredRange.Append(ranges, runStart, runEnd);
            }

            runStart = runEnd;
        }

        return ranges;
    }

    /// <remarks>
    /// Returns exactly the ranges in which the clone and its next newer version differ in data or allocation. A real
    /// store reports everything that was written, so code that relies on more is caught.
    /// </remarks>
    public IReadOnlyList<StoredRange> ListChangedRanges(PgId pg, ObjectId clone)
    {
        ModelCollection collection = Content[pg];
        ModelObject older = collection.Objects[clone];
        if (older.Corrupt)
        {
            // The corrupt data belonged to this clone, and still does regardless of what happens to newer versions.
            return [new StoredRange(0, (ulong)older.Data.Length)];
        }

        ModelObject newer = collection.Objects[collection.GetNextNewer(clone)];
        List<StoredRange> ranges = [];
        int at = older.CountEqualLeadingBytes(newer);
        while (at < older.Data.Length)
        {
            if (!DiffersAt(older, newer, at))
            {
                at++;
                continue;
            }

            int start = at;
            while (at < older.Data.Length && DiffersAt(older, newer, at))
            {
                at++;
            }

            StoredRange.Append(ranges, (ulong)start, (ulong)at);
        }

        return AddUnsharedBadRanges(ranges, older, newer);
    }

    /// <summary>A range that is unreadable in only one of two versions cannot be data that they share.</summary>
    private static IReadOnlyList<StoredRange> AddUnsharedBadRanges(
        List<StoredRange> changed,
        ModelObject older,
        ModelObject newer
    )
    {
        if (older.BadRanges.Count == 0 && newer.BadRanges.Count == 0)
        {
            return changed;
        }

        // The bytes of a lost range are unknown, so it cannot be shown to be the same in both.
        bool mayShare = !older.HasLostRanges && !newer.HasLostRanges;
        IEnumerable<ByteRange> onlyInOlder = older.BadRanges.SelectMany(bad =>
            bad.Except(mayShare ? newer.BadRanges : [])
        );
        IEnumerable<ByteRange> onlyInNewer = newer.BadRanges.SelectMany(bad => bad.Except(older.BadRanges));
        IEnumerable<ByteRange> different = changed.Select(static r => new ByteRange(r.Offset, r.End));
        ByteRange clone = new(0, (ulong)older.Data.Length);
        List<ByteRange> all = ByteRange.Merge(
            different.Concat(onlyInOlder).Concat(onlyInNewer).Select(clone.Intersect)
        );
        return [.. all.Select(static r => new StoredRange(r.From, (ulong)r.Length))];
    }

    public long GetCloneBytes(PgId pg)
    {
        ModelCollection collection = GetCollection(pg);
        long bytes = 0;
        foreach ((ObjectId id, ModelObject newer) in collection.Objects)
        {
            if (newer.Older != 0)
            {
                ModelObject clone = collection.Objects[id.AtSnapshot(newer.Older)];
                bytes += CountUnsharedBytes(clone, newer);
            }
        }

        return bytes;
    }

    /// <remarks>Unlike the real store, this model charges each clone for its whole omap.</remarks>
    public long GetMetadataBytes(PgId pg)
    {
        long bytes = 0;
        foreach ((ObjectId id, ModelObject version) in GetCollection(pg).Objects)
        {
            if (id.IsPending || id.IsTemp)
            {
                continue;
            }

            bytes += MetadataSize.GetObjectBytes(id);
            foreach ((string key, byte[] value) in version.Xattrs.Concat(version.Omap))
            {
                bytes += MetadataSize.GetOmapEntryBytes(key, value.Length);
            }
        }

        return bytes;
    }

    public IReadOnlyList<UsageEntry>? ListUsage(PgId pg, UsageQuery query, int max)
    {
        ModelCollection collection = GetCollection(pg);
        Dictionary<UsageKey, long> counts = [];
        foreach ((ObjectId id, ModelObject version) in collection.Objects)
        {
            if (id.IsPending || id.IsTemp || !query.Covers(id.Namespace))
            {
                continue;
            }

            long bytes =
                id.Snapshot == ObjectId.Head
                    ? version.IsStored.AsSpan().Count(true)
                    : CountUnsharedBytes(version, collection.Objects[collection.GetNextNewer(id)]);
            UsageKey key = new(id.Namespace, query.IsPrefix ? UsageKey.Total : id.Snapshot);
            counts[key] = counts.GetValueOrDefault(key) + bytes;
        }

        Comparer<UsageKey> order = Comparer<UsageKey>.Create(CompareUsageKeys);
        return counts
            .Where(count =>
                count.Value != 0 && (query.After is null || order.Compare(count.Key, query.After.Value) > 0)
            )
            .OrderBy(static count => count.Key, order)
            .Take(max)
            .Select(static count => new UsageEntry(count.Key, count.Value))
            .ToList();
    }

    private static int CompareUsageKeys(UsageKey a, UsageKey b)
    {
        int byNamespace = Utf8Order.Instance.Compare(a.Namespace, b.Namespace);
        return byNamespace != 0 ? byNamespace : a.Snapshot.CompareTo(b.Snapshot);
    }

    public byte[]? GetXattr(PgId pg, ObjectId id, string name) => Find(pg, id)?.Xattrs.GetValueOrDefault(name);

    public IReadOnlyList<KeyValuePair<string, byte[]>> GetXattrs(PgId pg, ObjectId id) =>
        [.. Find(pg, id)?.Xattrs ?? ModelObject.Empty.Xattrs];

    public byte[]? GetOmap(PgId pg, ObjectId id, string key) => Find(pg, id)?.Omap.GetValueOrDefault(key);

    public IReadOnlyList<KeyValuePair<string, byte[]>> ListOmap(PgId pg, ObjectId id, OmapRange range, int max)
    {
        ModelObject found = Find(pg, id) ?? ModelObject.Empty;
        IEnumerable<KeyValuePair<string, byte[]>> entries = found.Omap.Where(entry => range.Contains(entry.Key));
        if (range.IsReverse)
        {
            entries = entries.Reverse();
        }

        return [.. entries.Take(max)];
    }

    public IReadOnlyList<(ObjectId Id, ObjectStat Stat)> ListObjects(PgId pg, ObjectId? after, int max)
    {
        IEnumerable<KeyValuePair<ObjectId, ModelObject>> objects = GetCollection(pg).Objects;
        if (after is not null)
        {
            objects = objects.SkipWhile(entry => entry.Key.CompareTo(after) <= 0);
        }

        var heads = objects.Where(static entry => entry.Key.Snapshot == ObjectId.Head && !entry.Key.IsTemp);
        return [.. heads.Take(max).Select(static head => (head.Key, head.Value.Stat))];
    }

    public IReadOnlyList<ObjectId> ListByNamespace(PgId pg, ObjectId? after, int max, Func<ObjectId, bool> isSkipped)
    {
        List<ObjectId> candidates = [];
        foreach (ObjectId id in GetCollection(pg).Objects.Keys)
        {
            bool isHeadInDefaultNamespace = id.Snapshot == ObjectId.Head && id.Namespace.Length == 0;
            if (isHeadInDefaultNamespace || id.IsTemp || isSkipped(id))
            {
                continue;
            }

            if (after is null || NamespaceOrder.Compare(id, after) > 0)
            {
                candidates.Add(id);
            }
        }

        ObjectId[] listed = [.. candidates.Order(NamespaceOrder).Take(max)];
        ListedByNamespace += listed.Length;
        return listed;
    }

    public byte[]? GetMeta(PgId pg, string key) => GetCollection(pg).Meta.GetValueOrDefault(key);

    public IReadOnlyList<KeyValuePair<string, byte[]>> ListMeta(PgId pg, string from, string to) =>
        [.. GetCollection(pg).ListMeta(from, to)];

    public IReadOnlyList<KeyValuePair<Eversion, byte[]>> ListLog(PgId pg) => [.. GetCollection(pg).Log];

    private static int CompareByNamespace(ObjectId a, ObjectId b)
    {
        int byNamespace = string.CompareOrdinal(a.Namespace, b.Namespace);
        if (byNamespace != 0)
        {
            return byNamespace;
        }

        if (a.Snapshot != b.Snapshot)
        {
            return a.Snapshot.CompareTo(b.Snapshot);
        }

        return a.CompareTo(b);
    }

    private static bool DiffersAt(ModelObject older, ModelObject newer, int offset)
    {
        if (offset >= newer.Data.Length)
        {
            return older.IsStored[offset];
        }

        return older.Data[offset] != newer.Data[offset] || older.IsStored[offset] != newer.IsStored[offset];
    }

    /// <summary>
    /// Counts the bytes that a clone does not share with its next newer version. Every report of a PG needs the count,
    /// so it is cached by the identity of the data arrays, which are immutable.
    /// </summary>
    private long CountUnsharedBytes(ModelObject older, ModelObject newer)
    {
        var key = (older.Data, newer.Data);
        if (!_unsharedBytes.TryGetValue(key, out long count))
        {
            count = older.CountBytesNotSharedWith(newer);
            _unsharedBytes[key] = count;
        }

        return count;
    }

    /// <summary>Returns a PG's collection, or an empty one if it does not exist.</summary>
    private ModelCollection GetCollection(PgId pg) => Content.GetValueOrDefault(pg) ?? ModelCollection.Empty;

    private ModelObject? Find(PgId pg, ObjectId id) => Content.GetValueOrDefault(pg)?.Objects.GetValueOrDefault(id);

    /// <summary>The contents of the store right after a transaction that has not been flushed.</summary>
    private readonly record struct UnflushedState(ulong Ticket, StoreContent Content);
}
