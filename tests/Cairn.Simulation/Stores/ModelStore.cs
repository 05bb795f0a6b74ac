using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;

namespace Cairn.Simulation.Stores;

/// <summary>
/// A model of a disk with the storage engine's contract: a transaction is visible immediately and becomes durable, in
/// order, only when flushed. A crash preserves any prefix of the unflushed transactions, each atomically.
/// </summary>
public sealed class ModelStore : IObjectCatalog
{
    private readonly Queue<(ulong Ticket, ImmutableSortedDictionary<PgId, ModelCollection> Content)> _unflushed = new();
    private readonly Dictionary<(byte[] Older, byte[] Newer), long> _unsharedBytes = [];
    private ImmutableSortedDictionary<PgId, ModelCollection> _durable = ImmutableSortedDictionary<
        PgId,
        ModelCollection
    >.Empty;
    private ulong _lastTicket;

    /// <summary>The state that readers see, which includes everything submitted.</summary>
    public ImmutableSortedDictionary<PgId, ModelCollection> Content { get; private set; } =
        ImmutableSortedDictionary<PgId, ModelCollection>.Empty;

    public int UnflushedCount => _unflushed.Count;

    /// <returns>A sequential ticket to pass to <see cref="Flush"/>.</returns>
    public ulong Submit(PgId pg, StoreTransaction transaction)
    {
        Content = TransactionApplier.Apply(Content, pg, transaction);
        _unflushed.Enqueue((++_lastTicket, Content));
        return _lastTicket;
    }

    /// <summary>Makes everything up to a ticket durable.</summary>
    public void Flush(ulong ticket)
    {
        while (_unflushed.TryPeek(out var first) && first.Ticket <= ticket)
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
        for (int i = 0; i < survivors && _unflushed.TryDequeue(out var next); i++)
        {
            _durable = next.Content;
        }

        _unflushed.Clear();
        Content = _durable;
    }

    /// <summary>
    /// Returns to an earlier state, like a disk that ignores flushes or a store whose WAL was truncated.
    /// </summary>
    public void LoseWritesSince(ImmutableSortedDictionary<PgId, ModelCollection> earlier) =>
        Content = _durable = earlier;

    /// <summary>Silently corrupts an object's data on disk.</summary>
    /// <returns>False if the object does not exist, has no data, or has unflushed changes.</returns>
    public bool Corrupt(PgId pg, ObjectId id)
    {
        if (
            _unflushed.Count > 0
            || !Content.TryGetValue(pg, out ModelCollection? collection)
            || !collection.Objects.TryGetValue(id, out ModelObject? found)
            || found.Data.Length == 0
            || (id.Snapshot != ObjectId.Head && ListChangedRanges(pg, id).Count == 0)
        )
        {
            return false; // A snapshot clone with no data of its own has nothing to corrupt.
        }

        Content = _durable = Content.SetItem(pg, collection.Update(id, static o => o with { Corrupt = true }));
        return true;
    }

    /// <returns>The data, or null if the object does not exist.</returns>
    /// <exception cref="ModelReadException">The data does not match its checksum.</exception>
    public ReadOnlyMemory<byte>? Read(PgId pg, ObjectId id, ulong offset, ulong length)
    {
        if (Find(pg, id) is not { } found)
        {
            return null;
        }

        if (found.Corrupt)
        {
            throw new ModelReadException($"object {id} of pg {pg}: the data does not match its checksum");
        }

        int from = (int)Math.Min(offset, (ulong)found.Data.Length);
        return found.Data.AsMemory(from, (int)Math.Min(length, (ulong)(found.Data.Length - from)));
    }

    /// <summary>
    /// Whether the log entry exists but could be lost in a crash. After a split, it may still be stored in the parent
    /// PG.
    /// </summary>
    public bool IsVolatile(PgId pg, Eversion version) =>
        Content.GetValueOrDefault(pg)?.Log.ContainsKey(version) == true
        && !_durable.Any(c => c.Key.Pool == pg.Pool && c.Value.Log.ContainsKey(version));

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
        ulong end = Math.Min((ulong)stored.Length, offset + Math.Min(length, ulong.MaxValue - offset));
        List<StoredRange> found = [];
        for (ulong at = offset; at < end; )
        {
            int run = stored.AsSpan((int)at..(int)end).IndexOf(!stored[at]);
            ulong next = run < 0 ? end : at + (ulong)run;
            if (stored[at])
            {
                StoredRange.Append(found, at, next);
            }

            at = next;
        }

        return found;
    }

    /// <remarks>
    /// Returns exactly the ranges that differ or are allocated in only one of the two. A real store reports everything
    /// that was written, so code that relies on more is caught.
    /// </remarks>
    public IReadOnlyList<StoredRange> ListChangedRanges(PgId pg, ObjectId clone)
    {
        ModelCollection collection = Content[pg];
        if (collection.Objects[clone] is { Corrupt: true } corrupt)
        {
            // The corrupt data belonged to this clone, and still does regardless of what happens to newer versions.
            return [new StoredRange(0, (ulong)corrupt.Data.Length)];
        }

        ModelObject older = collection.Objects[clone],
            later = collection.Objects[collection.GetNextNewer(clone)];
        List<StoredRange> found = [];
        bool Differs(int at) =>
            at < later.Data.Length
                ? older.Data[at] != later.Data[at] || older.IsStored[at] != later.IsStored[at]
                : older.IsStored[at];
        for (int at = older.CountEqualLeadingBytes(later); at < older.Data.Length; at++)
        {
            int start = at;
            while (at < older.Data.Length && Differs(at))
            {
                at++;
            }

            if (at > start)
            {
                StoredRange.Append(found, (ulong)start, (ulong)at);
            }
        }

        return found;
    }

    public long GetCloneBytes(PgId pg)
    {
        ModelCollection collection = Content.GetValueOrDefault(pg) ?? ModelCollection.Empty;
        return collection
            .Objects.Where(static o => o.Value.Older != 0)
            .Sum(o => CountUnsharedBytes(collection.Objects[o.Key.AtSnapshot(o.Value.Older)], o.Value));
    }

    public byte[]? GetXattr(PgId pg, ObjectId id, string name) => Find(pg, id)?.Xattrs.GetValueOrDefault(name);

    public IReadOnlyList<KeyValuePair<string, byte[]>> GetXattrs(PgId pg, ObjectId id) =>
        [.. Find(pg, id)?.Xattrs ?? ModelObject.Empty.Xattrs];

    public byte[]? GetOmap(PgId pg, ObjectId id, string key) => Find(pg, id)?.Omap.GetValueOrDefault(key);

    public IReadOnlyList<KeyValuePair<string, byte[]>> ListOmap(PgId pg, ObjectId id, OmapRange range, int max) =>
        (Find(pg, id)?.Omap ?? ModelObject.Empty.Omap).Where(e => range.Contains(e.Key)) is var entries
        && range.IsReverse
            ? [.. entries.Reverse().Take(max)]
            : [.. entries.Take(max)];

    public IReadOnlyList<(ObjectId Id, ObjectStat Stat)> ListObjects(PgId pg, ObjectId? after, int max) =>
        [
            .. (Content.GetValueOrDefault(pg) ?? ModelCollection.Empty)
                .Objects.SkipWhile(o => after is not null && o.Key.CompareTo(after) <= 0)
                .Where(static o => o.Key.Snapshot == ObjectId.Head)
                .Take(max)
                .Select(static o => (o.Key, o.Value.Stat)),
        ];

    /// <summary>The number of objects that <see cref="ListByNamespace"/> has returned.</summary>
    public long ListedByNamespace { get; private set; }

    public IReadOnlyList<ObjectId> ListByNamespace(PgId pg, ObjectId? after, int max, Func<ObjectId, bool> isSkipped)
    {
        Comparer<ObjectId> order = Comparer<ObjectId>.Create(
            static (a, b) =>
                string.CompareOrdinal(a.Namespace, b.Namespace) is not 0 and var byNamespace ? byNamespace
                : a.Snapshot != b.Snapshot ? a.Snapshot.CompareTo(b.Snapshot)
                : a.CompareTo(b)
        );
        ObjectId[] listed =
        [
            .. (Content.GetValueOrDefault(pg) ?? ModelCollection.Empty)
                .Objects.Keys.Where(id => (id.Snapshot != ObjectId.Head || id.Namespace.Length > 0) && !isSkipped(id))
                .Where(id => after is null || order.Compare(id, after) > 0)
                .Order(order)
                .Take(max),
        ];
        ListedByNamespace += listed.Length;
        return listed;
    }

    public byte[]? GetMeta(PgId pg, string key) => Content.GetValueOrDefault(pg)?.Meta.GetValueOrDefault(key);

    public IReadOnlyList<KeyValuePair<string, byte[]>> ListMeta(PgId pg, string from, string to) =>
        [
            .. (Content.GetValueOrDefault(pg) ?? ModelCollection.Empty)
                .Meta.SkipWhile(e => string.CompareOrdinal(e.Key, from) < 0)
                .TakeWhile(e => string.CompareOrdinal(e.Key, to) < 0),
        ];

    public IReadOnlyList<KeyValuePair<Eversion, byte[]>> ListLog(PgId pg) =>
        [.. (Content.GetValueOrDefault(pg) ?? ModelCollection.Empty).Log];

    /// <summary>
    /// Every report of a PG asks for this, so it is cached by the identity of the data, which is immutable.
    /// </summary>
    private long CountUnsharedBytes(ModelObject older, ModelObject newer) =>
        _unsharedBytes.TryGetValue((older.Data, newer.Data), out long known)
            ? known
            : _unsharedBytes[(older.Data, newer.Data)] = older.CountBytesNotSharedWith(newer);

    private ModelObject? Find(PgId pg, ObjectId id) => Content.GetValueOrDefault(pg)?.Objects.GetValueOrDefault(id);
}
