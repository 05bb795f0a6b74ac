using System.Diagnostics;
using Cairn.Common;
using Cairn.Erasure;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Buffers;
using Cairn.Pg.Locking;
using Cairn.Pg.Ops;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// The progress of one client operation, and what it has gathered from the shards. Executing the operation reveals what
/// is still needed, so it is executed until nothing is: first for extents, then for the data that its steps read, and
/// last for the old data that the new parity depends on. A write may also have to wait for memory in between.
/// </summary>
/// <remarks>
/// Every wait ends in <see cref="Phase.Executing"/>, with a call to the client handler that began it. If the interval
/// ends during a wait, that call never happens, and the next interval executes the operation again.
/// </remarks>
[Borrows(Until.RequestEnds)]
internal sealed class ShardedOp : IGatherObserver
{
    /// <summary>This bounds the size of a reply if an object has thousands of clones.</summary>
    private const int MaxQueries = 32;

    /// <summary>
    /// A write reserves this many times the size of the data that it reads, because it usually encodes that data again,
    /// as in a rollback.
    /// </summary>
    private const int MemoryPerByteRead = 3;

    /// <summary>
    /// A write may use buffers of this many times its payload without a reservation, up to
    /// <see cref="MaxUnreservedBytes"/>. The budget for requests limits payloads, and thus limits these buffers too.
    /// </summary>
    private const int UnreservedFactor = 2;

    private const long MaxUnreservedBytes = 16 << 20;

    /// <summary>The most memory that a write may need beyond what a contiguous write of its data can take.</summary>
    private const long MaxOverheadBytes = 64 << 20;

    /// <summary>The memory for the partial stripes at the ends of a contiguous write, in stripes with parity.</summary>
    private const int PartialStripeFactor = 4;

    private readonly ErasureBackend _backend;
    private readonly PgContext _pg;
    private readonly WaitingOp _op;
    private readonly ObjectId _id;
    private readonly Func<int, Memory<byte>> _allocate;

    /// <summary>The queries that the shards have answered, with ranges at offsets within the object.</summary>
    private readonly Dictionary<ExtentQuery, StoredRange[]> _extents = [];

    /// <summary>The queries of the latest execution that the shards must still be asked.</summary>
    private readonly List<ExtentQuery> _unansweredQueries = [];

    /// <summary>How to encode the write. It is null until an execution has completed and made changes.</summary>
    private WritePlan? _plan;

    /// <summary>The content of the ranges that the plan reads, once it has been gathered.</summary>
    private ReadOnlyMemory<byte>[]? _oldData;

    /// <summary>The memory that the shell has refused to reserve for the latest execution, or 0.</summary>
    private long _bytesToReserve;

    private Phase _phase = Phase.Executing;

    /// <summary>The buffers that are being filled in <see cref="Phase.ReadingData"/>.</summary>
    private ShardedRead? _read;

    /// <summary>The client handler's callback for <see cref="PoolBackend.Read"/>, while it waits.</summary>
    private Action<string?, ReadOnlyMemory<byte>[]>? _readCallback;

    /// <summary>The client handler's callback for <see cref="PoolBackend.Gather"/>, while it waits.</summary>
    private Action<string?>? _gatherCallback;

    public ShardedOp(ErasureBackend backend, PgContext pg, WaitingOp op, ObjectId id, ObjectStat? head)
    {
        _backend = backend;
        _pg = pg;
        _op = op;
        _id = id;
        _allocate = Allocate;
        Head = head;
        Catalog = new ShardCatalog(pg.Environment.Catalog, this);
    }

    private enum Phase
    {
        /// <summary>The operation waits for nothing here. It is being executed, or is queued to be.</summary>
        Executing,

        /// <summary>The shell has refused to reserve the memory that the write needs.</summary>
        WaitingForMemory,

        /// <summary>The shards are listing the extents that the steps have asked for.</summary>
        ListingExtents,

        /// <summary>The data that the steps read is being gathered.</summary>
        ReadingData,

        /// <summary>The old data that the new parity depends on is being gathered.</summary>
        ReadingOldData,
    }

    /// <summary>
    /// The object's head, which is the same for all executions. It is null if there is no such object.
    /// </summary>
    public ObjectStat? Head { get; }

    /// <summary>The objects as this operation sees them. Its extents come from <see cref="ListExtents"/>.</summary>
    public IObjectCatalog Catalog { get; }

    /// <summary>Whether the latest execution must wait for memory, before anything is gathered for it.</summary>
    public bool NeedsMemory => _bytesToReserve > 0;

    /// <summary>The reason why the latest execution's changes cannot be encoded, or null.</summary>
    public OpError? PlanError { get; private set; }

    /// <summary>Whether the latest execution asked for extents that the shards have not listed yet.</summary>
    private bool NeedsExtents => _unansweredQueries.Count > 0;

    /// <summary>Whether the planned write's parity depends on old data that has not been gathered yet.</summary>
    private bool NeedsOldData => _plan is not null && _plan.Reads.Count > 0 && _oldData is null;

    public void BeginExecution()
    {
        _phase = Phase.Executing;
        _unansweredQueries.Clear();
    }

    /// <summary>Lists extents of the object, at offsets within the object.</summary>
    /// <returns>Nothing if the shards must be asked first. The result of the execution is then discarded.</returns>
    public IEnumerable<StoredRange> ListExtents(ExtentQuery query)
    {
        if (_extents.TryGetValue(query, out StoredRange[]? extents))
        {
            return extents;
        }

        if (!_unansweredQueries.Contains(query) && _unansweredQueries.Count < MaxQueries)
        {
            _unansweredQueries.Add(query);
        }

        return [];
    }

    /// <summary>Ends one attempt to execute the operation: plans its write, and reserves memory for that.</summary>
    /// <returns>
    /// Whether the operation must wait for the shards or for memory, and then be executed again, or has a
    /// <see cref="PlanError"/>.
    /// </returns>
    public bool EndExecution(OpOutcome outcome, StoreTransaction changes)
    {
        UpdatePlan(outcome, changes);

        PlanError = CheckPlanSize(changes);
        if (PlanError is not null)
        {
            return true;
        }

        _bytesToReserve = _op.IsWrite ? EstimateWriteMemory(outcome) : 0;
        if (_bytesToReserve > 0)
        {
            RequestMemory();
        }

        return NeedsExtents || NeedsOldData || NeedsMemory;
    }

    /// <summary>Plans the write if the execution is complete and has made changes, or else drops any plan.</summary>
    private void UpdatePlan(OpOutcome outcome, StoreTransaction changes)
    {
        bool isIncomplete = NeedsExtents || outcome.NeedsData;
        if (isIncomplete || changes.IsEmpty)
        {
            _plan = null;
            _oldData = null;
            return;
        }

        // An existing plan is kept, because the old data has been gathered for it.
        _plan ??= CreatePlan(changes);
    }

    /// <summary>Asks the shell to reserve memory. If it refuses, <see cref="NeedsMemory"/> stays true.</summary>
    public void RequestMemory()
    {
        long payloadBytes = _op.GetStepsWithFollowers().Sum(static step => step.PayloadBytes);
        long unreservedBytes = Math.Min(UnreservedFactor * payloadBytes, MaxUnreservedBytes);
        bool isReserved = _pg.Environment.TryReserve(_op.ConnectionToken, _bytesToReserve - unreservedBytes);
        if (isReserved)
        {
            _bytesToReserve = 0;
        }
    }

    public void WaitForMemory(Action<string?> callback)
    {
        RequirePhase(Phase.Executing);
        _phase = Phase.WaitingForMemory;
        _gatherCallback = callback;
    }

    public void OnMemoryReserved()
    {
        RequirePhase(Phase.WaitingForMemory);
        Resume(error: null);
    }

    /// <summary>Starts gathering the extents that the latest execution has asked for, or else the old data.</summary>
    public void Gather(Action<string?> callback)
    {
        RequirePhase(Phase.Executing);

        _phase = NeedsExtents ? Phase.ListingExtents : Phase.ReadingOldData;
        _gatherCallback = callback;

        IReadOnlyList<ShardRange> ranges = _phase == Phase.ReadingOldData ? _plan!.Reads : [];
        ExtentQuery[] queries = [.. _unansweredQueries];
        GatherRequest request = new(_id, Head!.Value.Version, ranges, queries) { Allocate = _allocate };
        _backend.Reader.Gather(request, this);
    }

    /// <summary>Starts gathering the data of a head or clone that the steps read.</summary>
    public void Read(
        ObjectId state,
        IReadOnlyList<DataExtent> extents,
        Action<string?, ReadOnlyMemory<byte>[]> callback
    )
    {
        RequirePhase(Phase.Executing);
        _phase = Phase.ReadingData;
        _readCallback = callback;
        _read = new ShardedRead(_backend.Layout, extents, _allocate);

        _pg.Catalog.TryStat(_pg.Id, state.HeadId, out ObjectStat head);
        GatherRequest request = new(state, head.Version, _read.ListShardRanges(), Queries: [])
        {
            Allocate = _allocate,
            Sink = _read,
        };
        _backend.Reader.Gather(request, this);
    }

    public void OnGathered(GatherResult result)
    {
        switch (_phase)
        {
            case Phase.ListingExtents:
                OnExtentsListed(result);
                break;
            case Phase.ReadingData:
                OnDataRead(result);
                break;
            case Phase.ReadingOldData:
                OnOldDataRead(result);
                break;
            default:
                throw new UnreachableException($"a client operation does not gather in phase {_phase}");
        }
    }

    /// <summary>Gives each shard all changes to metadata, and its own changes to data.</summary>
    public StoreTransaction[] Encode(StoreTransaction changes)
    {
        Invariant.Require(
            _plan is not null && _unansweredQueries.Count == 0,
            $"the write to {_id} must be planned from a complete execution before it is encoded"
        );
        Invariant.Require(!NeedsMemory, $"the write to {_id} must reserve its memory before it is encoded");

        ReadOnlyMemory<byte>[] oldData = _oldData ?? [];
        RequireCompleteOldData(_plan, oldData);

        // The data changes describe the whole object. The plan was made from the same changes, and turns them into the
        // bytes of data or parity that each shard writes.
        DataChanges data = ListDataChanges(changes);
        List<RangeWrite>[] writesByShard = _plan.Encode(oldData, _allocate);

        var transactions = new StoreTransaction[writesByShard.Length];
        for (int shard = 0; shard < transactions.Length; shard++)
        {
            transactions[shard] = BuildShardTransaction(changes, data, writesByShard[shard]);
        }

        return transactions;
    }

    private void RequirePhase(Phase expected) =>
        Invariant.Require(_phase == expected, $"the operation on {_id} must be in phase {expected}, not {_phase}");

    /// <summary>Parity that is computed from incomplete old data would corrupt the rest of its stripes.</summary>
    private void RequireCompleteOldData(WritePlan plan, ReadOnlyMemory<byte>[] oldData)
    {
        Invariant.Require(
            oldData.Length == plan.Reads.Count,
            $"the write to {_id} must read all old data that its parity depends on"
        );
        for (int i = 0; i < oldData.Length; i++)
        {
            ShardRange read = plan.Reads[i];
            Invariant.Require(
                oldData[i].Length == read.Range.Length,
                $"the write to {_id} must have all old data of shard {read.Shard} at offset {read.Range.From}"
            );
        }
    }

    private void OnExtentsListed(GatherResult result)
    {
        if (result.Error is null)
        {
            for (int i = 0; i < _unansweredQueries.Count; i++)
            {
                ExtentQuery query = _unansweredQueries[i];
                _extents[query] = ToObjectExtents(query, result.Extents[i]);
            }
        }

        Resume(result.Error);
    }

    private void OnOldDataRead(GatherResult result)
    {
        if (result.Error is null)
        {
            _oldData = result.Data;
        }

        Resume(result.Error);
    }

    private void OnDataRead(GatherResult result)
    {
        ReadOnlyMemory<byte>[] data = result.Error is null ? _read!.GetData() : [];
        Action<string?, ReadOnlyMemory<byte>[]> callback = _readCallback!;

        // The state is reset first, because the handler may execute the operation again and start its next wait.
        _phase = Phase.Executing;
        _read = null;
        _readCallback = null;
        callback(result.Error, data);
    }

    /// <summary>
    /// Returns the operation to its handler, which may execute it again at once and start its next wait.
    /// </summary>
    private void Resume(string? error)
    {
        Action<string?> callback = _gatherCallback!;
        _phase = Phase.Executing;
        _gatherCallback = null;
        callback(error);
    }

    private Memory<byte> Allocate(int length) => _pg.Environment.Allocate(_op.ConnectionToken, length);

    /// <summary>
    /// Rejects a write that changes parts of so many stripes that their parity needs too much memory.
    /// </summary>
    /// <returns>Null if there is no plan, or it is within the limit.</returns>
    private OpError? CheckPlanSize(StoreTransaction changes)
    {
        if (_plan is null)
        {
            return null;
        }

        long encodedBytes = changes.DataBytes * _backend.Code.Shards / _backend.Code.DataShards;
        long partialStripeBytes = (long)PartialStripeFactor * _backend.Code.Shards * _pg.Pool.StripeUnitBytes;
        long maxBytes = encodedBytes + partialStripeBytes + MaxOverheadBytes;
        long bufferBytes = _plan.BufferBytes;
        if (bufferBytes <= maxBytes)
        {
            return null;
        }

        return new OpError(
            OpStatus.TooLarge,
            $"the operation changes parts of so many stripes that their parity needs {bufferBytes} bytes of memory, "
                + $"which exceeds the limit of {maxBytes}; split it into several operations"
        );
    }

    private long EstimateWriteMemory(OpOutcome outcome)
    {
        if (outcome.NeedsData)
        {
            return MemoryPerByteRead * outcome.RequiredExtents.Sum(static e => (long)e.Length);
        }

        return _plan?.BufferBytes ?? 0;
    }

    /// <summary>Translates the data shards' answers to a query into ranges of the object.</summary>
    private StoredRange[] ToObjectExtents(ExtentQuery query, List<ByteRange>[] rangesByShard)
    {
        ObjectId state = _id.AtSnapshot(query.Snapshot);
        List<ByteRange> objectRanges = [];
        for (int shard = 0; shard < rangesByShard.Length; shard++)
        {
            ByteRange stored = new(0, _backend.GetStoredBytes(state, shard));
            foreach (ByteRange range in rangesByShard[shard])
            {
                objectRanges.AddRange(_backend.Layout.ToObject(shard, range.Intersect(stored)));
            }
        }

        return [.. ByteRange.Merge(objectRanges).Select(static r => new StoredRange(r.From, r.To - r.From))];
    }

    /// <summary>
    /// Builds one shard's transaction from the operation's changes. It keeps the changes to metadata, and replaces
    /// those to the object's data with the shard's own writes.
    /// </summary>
    private StoreTransaction BuildShardTransaction(StoreTransaction changes, DataChanges data, List<RangeWrite> writes)
    {
        StoreTransaction transaction = new();
        foreach (StoreOp op in changes)
        {
            // A truncation to zero is kept: it discards the shard's old data, which the shard's writes assume has
            // happened.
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

    /// <summary>
    /// Adds a shard's writes to its transaction, and then sets the size. A write without bytes zeroes its range.
    /// </summary>
    private void AddShardWrites(StoreTransaction transaction, DataChanges data, List<RangeWrite> writes)
    {
        bool writesBeyondSize = false;
        foreach (RangeWrite write in writes)
        {
            ByteRange range = write.Range;
            if (write.Bytes.IsEmpty)
            {
                transaction.Add(new ZeroData(_id, range.From, range.To - range.From));
            }
            else
            {
                transaction.Add(new WriteData(_id, range.From, write.Bytes));
            }

            writesBeyondSize |= range.To > data.NewSize;
        }

        // A shard holds only its part of the data, but its stored size is that of the whole object. That size must be
        // set if it has changed, or if a write has extended the shard beyond it.
        if (data.NewSize != data.OldSize || writesBeyondSize)
        {
            transaction.Add(new TruncateData(_id, data.NewSize));
        }
    }

    private WritePlan CreatePlan(StoreTransaction changes)
    {
        DataChanges data = ListDataChanges(changes);
        List<PeerId> copies = data.OldSize == 0 ? [] : _backend.Locator.FindCopies(_id, Head!.Value.Version);
        return new WritePlan(_backend.Code, _backend.Layout, data.OldSize, data.Writes, IsAvailable);

        bool IsAvailable(int shard) => copies.Exists(copy => copy.Shard.Value == shard);
    }

    /// <summary>
    /// Replays an operation's changes to find the object's new size and the ranges of its data that are overwritten.
    /// The returned old size is zero if the operation empties the object at any point, because no old data survives.
    /// </summary>
    private DataChanges ListDataChanges(StoreTransaction changes)
    {
        ulong oldSize = Head?.Size ?? 0;
        ulong size = oldSize;
        List<RangeWrite> writes = [];
        foreach (StoreOp op in changes)
        {
            // A range that is zeroed or cut off by a truncation is represented as a write without bytes.
            RangeWrite overwritten = GetOverwrittenRange(op, size);
            size = GetSizeAfter(op, size);

            if (size == 0)
            {
                // The object is empty at this point, so neither its old data nor the earlier writes matter.
                oldSize = 0;
                writes.Clear();
            }
            else if (!overwritten.Range.IsEmpty)
            {
                writes.Add(overwritten);
            }
        }

        return new DataChanges(oldSize, size, writes);
    }

    /// <summary>
    /// Returns the range that a change overwrites in an object of this size, with its new bytes. A range without bytes
    /// becomes zeroes, as does the part that a truncation cuts off. The range is empty for any other change.
    /// </summary>
    private static RangeWrite GetOverwrittenRange(StoreOp op, ulong size)
    {
        ByteRange range = op switch
        {
            WriteData write => new ByteRange(write.Offset, write.Offset + (ulong)write.Data.Length),
            ZeroData zero => new ByteRange(zero.Offset, zero.Offset + zero.Length),
            TruncateData truncate => new ByteRange(Math.Min(truncate.Size, size), size),
            _ => default,
        };
        ReadOnlyMemory<byte> bytes = op is WriteData data ? data.Data : default;
        return new RangeWrite(range, bytes);
    }

    private static ulong GetSizeAfter(StoreOp op, ulong size) =>
        op switch
        {
            WriteData write => Math.Max(size, write.Offset + (ulong)write.Data.Length),
            ZeroData zero => Math.Max(size, zero.Offset + zero.Length),
            TruncateData truncate => truncate.Size,
            RemoveObject => 0,
            _ => size,
        };

    /// <summary>
    /// An operation's changes to the object's data, and the size before and after them. If the operation empties the
    /// object, only the later changes count, and the old size is 0.
    /// </summary>
    private readonly record struct DataChanges(ulong OldSize, ulong NewSize, List<RangeWrite> Writes);
}
