using Cairn.Erasure;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Buffers;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// What one client operation has gathered from the shards. Executing it reveals what is still needed, so it is executed
/// until nothing is: first for extents, then for the data that its steps read, and last for the old data that the new
/// parity depends on.
/// </summary>
[Borrows(Until.RequestEnds)]
internal sealed class ShardedOp(ErasureBackend backend, ObjectId id, ObjectStat? head, Func<int, Memory<byte>> allocate)
{
    /// <summary>This bounds the size of a reply if an object has thousands of clones.</summary>
    private const int MaxQueries = 32;

    /// <summary>The queries that the shards have answered, with ranges at offsets within the object.</summary>
    private readonly Dictionary<ExtentQuery, StoredRange[]> _extents = [];

    /// <summary>The queries of the latest execution that the shards must still be asked.</summary>
    private readonly List<ExtentQuery> _unanswered = [];

    /// <summary>How to encode the write. It is null until an execution has completed and made changes.</summary>
    private WritePlan? _plan;

    /// <summary>The content of the ranges that the plan reads, once it has been gathered.</summary>
    private ReadOnlyMemory<byte>[]? _oldData;

    /// <summary>
    /// The object's head, which is the same for all executions. It is null if there is no such object.
    /// </summary>
    public ObjectStat? Head => head;

    /// <inheritdoc cref="PgEnvironment.Allocate"/>
    public Func<int, Memory<byte>> Allocate => allocate;

    /// <inheritdoc cref="WritePlan.BufferBytes"/>
    public long BufferBytes => _plan?.BufferBytes ?? 0;

    /// <summary>The memory that the shell has refused to reserve so far, or 0.</summary>
    public long AwaitedBytes { get; set; }

    public void BeginExecution() => _unanswered.Clear();

    /// <summary>Lists extents of the object, at offsets within the object.</summary>
    /// <returns>Nothing if the shards must be asked first. The result of the execution is then discarded.</returns>
    public IEnumerable<StoredRange> ListExtents(ExtentQuery query)
    {
        if (_extents.TryGetValue(query, out StoredRange[]? extents))
        {
            return extents;
        }

        if (!_unanswered.Contains(query) && _unanswered.Count < MaxQueries)
        {
            _unanswered.Add(query);
        }

        return [];
    }

    /// <summary>Returns whether the execution that has just ended needs extents or old data from the shards.</summary>
    /// <param name="changes">The result of a complete execution, or null if the steps still need data.</param>
    public bool NeedsGather(StoreTransaction? changes)
    {
        bool needsExtents = _unanswered.Count > 0;
        if (needsExtents || changes is null || changes.IsEmpty)
        {
            _plan = null;
            _oldData = null;
            return needsExtents;
        }

        _plan ??= CreatePlan(changes);
        return _plan.Reads.Count > 0 && _oldData is null;
    }

    public void Gather(Action<string?> callback)
    {
        ExtentQuery[] queries = [.. _unanswered];
        GatherRequest request = new(id, head!.Value.Version, _plan?.Reads ?? [], queries) { Allocate = allocate };
        backend.Reader.Gather(request, result =>
        {
            StoreResult(queries, result);
            callback(result.Error);
        });
    }

    /// <summary>Gives each shard all changes to metadata, and its own changes to data.</summary>
    public StoreTransaction[] Encode(StoreTransaction changes)
    {
        DataChanges data = ListDataChanges(changes);
        List<RangeWrite>[] writesByShard = _plan!.Encode(_oldData ?? [], allocate);

        var transactions = new StoreTransaction[writesByShard.Length];
        for (int shard = 0; shard < transactions.Length; shard++)
        {
            transactions[shard] = BuildShardTransaction(changes, data, writesByShard[shard]);
        }

        return transactions;
    }

    private void StoreResult(ExtentQuery[] queries, GatherResult result)
    {
        _oldData = null;
        if (result.Error is not null)
        {
            return;
        }

        if (queries.Length == 0)
        {
            _oldData = result.Data;
        }

        for (int i = 0; i < queries.Length; i++)
        {
            _extents[queries[i]] = ToObjectExtents(queries[i], result.Extents[i]);
        }
    }

    /// <summary>Translates the data shards' answers to a query into ranges of the object.</summary>
    private StoredRange[] ToObjectExtents(ExtentQuery query, List<ByteRange>[] rangesByShard)
    {
        ObjectId state = id.AtSnapshot(query.Snapshot);
        List<ByteRange> objectRanges = [];
        for (int shard = 0; shard < rangesByShard.Length; shard++)
        {
            ByteRange stored = new(0, backend.GetStoredBytes(state, shard));
            foreach (ByteRange range in rangesByShard[shard])
            {
                objectRanges.AddRange(backend.Layout.ToObject(shard, range.Intersect(stored)));
            }
        }

        return [.. ByteRange.Merge(objectRanges).Select(static r => new StoredRange(r.From, r.To - r.From))];
    }

    private StoreTransaction BuildShardTransaction(StoreTransaction changes, DataChanges data, List<RangeWrite> writes)
    {
        StoreTransaction transaction = new();
        foreach (StoreOp op in changes)
        {
            bool isReplacedByShardWrites = op is WriteData or ZeroData or TruncateData { Size: > 0 };
            if (isReplacedByShardWrites)
            {
                continue;
            }

            // The new version follows all other changes to the object, so the shard's data goes just before it.
            if (op is SetVersion)
            {
                AddShardWrites(transaction, data, writes);
            }

            transaction.Add(op);
        }

        return transaction;
    }

    private void AddShardWrites(StoreTransaction transaction, DataChanges data, List<RangeWrite> writes)
    {
        bool writesBeyondSize = false;
        foreach (RangeWrite write in writes)
        {
            ByteRange range = write.Range;
            if (write.Bytes.IsEmpty)
            {
                transaction.Add(new ZeroData(id, range.From, range.To - range.From));
            }
            else
            {
                transaction.Add(new WriteData(id, range.From, write.Bytes));
            }

            writesBeyondSize |= range.To > data.NewSize;
        }

        // Every shard records the size of the whole object.
        if (data.NewSize != data.OldSize || writesBeyondSize)
        {
            transaction.Add(new TruncateData(id, data.NewSize));
        }
    }

    private WritePlan CreatePlan(StoreTransaction changes)
    {
        DataChanges data = ListDataChanges(changes);
        List<PeerId> copies = data.OldSize == 0 ? [] : backend.Locator.FindCopies(id, head!.Value.Version);
        return new WritePlan(backend.Code, backend.Layout, data.OldSize, data.Writes, IsAvailable);

        bool IsAvailable(int shard) => copies.Exists(copy => copy.Shard.Value == shard);
    }

    private DataChanges ListDataChanges(StoreTransaction changes)
    {
        ulong oldSize = head?.Size ?? 0;
        ulong size = oldSize;
        List<RangeWrite> writes = [];
        foreach (StoreOp op in changes)
        {
            ByteRange range = default;
            ReadOnlyMemory<byte> bytes = default;
            switch (op)
            {
                case WriteData write:
                    range = new ByteRange(write.Offset, write.Offset + (ulong)write.Data.Length);
                    bytes = write.Data;
                    size = Math.Max(size, range.To);
                    break;
                case ZeroData zero:
                    range = new ByteRange(zero.Offset, zero.Offset + zero.Length);
                    size = Math.Max(size, range.To);
                    break;
                case TruncateData truncate:
                    // The part that is cut off counts as a write of zeroes.
                    range = new ByteRange(Math.Min(truncate.Size, size), size);
                    size = truncate.Size;
                    break;
                case RemoveObject:
                    size = 0;
                    break;
            }

            if (size == 0)
            {
                oldSize = 0;
                writes.Clear();
            }
            else if (!range.IsEmpty)
            {
                writes.Add(new RangeWrite(range, bytes));
            }
        }

        return new DataChanges(oldSize, size, writes);
    }

    /// <summary>
    /// An operation's changes to the object's data, and the size before and after them. If the operation empties the
    /// object, only the later changes count, and the old size is 0.
    /// </summary>
    private readonly record struct DataChanges(ulong OldSize, ulong NewSize, List<RangeWrite> Writes);
}
