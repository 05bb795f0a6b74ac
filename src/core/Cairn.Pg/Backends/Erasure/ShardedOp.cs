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
/// <param name="head">The object's head, which is the same for all executions.</param>
[Borrows(Until.RequestEnds)]
internal sealed class ShardedOp(ErasureBackend backend, ObjectId id, ObjectStat? head, Func<int, Memory<byte>> allocate)
{
    /// <summary>This bounds the size of a reply if an object has thousands of clones.</summary>
    private const int MaxQueries = 32;

    private readonly Dictionary<ExtentQuery, StoredRange[]> _extents = [];
    private readonly List<ExtentQuery> _unanswered = [];
    private WritePlan? _plan;
    private ReadOnlyMemory<byte>[]? _old;

    public ObjectStat? Head => head;

    /// <inheritdoc cref="PgEnvironment.Allocate"/>
    public Func<int, Memory<byte>> Allocate => allocate;

    /// <inheritdoc cref="WritePlan.BufferBytes"/>
    public long BufferBytes => _plan?.BufferBytes ?? 0;

    /// <summary>What the shell has refused to reserve so far, or 0.</summary>
    public long AwaitedBytes { get; set; }

    public void BeginExecution() => _unanswered.Clear();

    /// <returns>Nothing if the shards must be asked first. The result of the execution is then void.</returns>
    public IEnumerable<StoredRange> ListExtents(ExtentQuery query)
    {
        if (!_extents.ContainsKey(query) && !_unanswered.Contains(query) && _unanswered.Count < MaxQueries)
        {
            _unanswered.Add(query);
        }

        return _extents.GetValueOrDefault(query, []);
    }

    /// <param name="changes">The result of a complete execution, or null if the steps still need data.</param>
    public bool NeedsGather(StoreTransaction? changes)
    {
        (_plan, _old) =
            _unanswered.Count > 0 || changes is not { IsEmpty: false }
                ? (null, null)
                : (_plan ?? CreatePlan(changes), _old);
        return _unanswered.Count > 0 || (_plan is { Reads.Count: > 0 } && _old is null);
    }

    public void Gather(Action<string?> callback)
    {
        ExtentQuery[] queries = [.. _unanswered];
        GatherRequest request = new(id, head!.Value.Version, _plan?.Reads ?? [], queries) { Allocate = allocate };
        backend.Reader.Gather(request, result =>
        {
            _old = result.Error is null && queries.Length == 0 ? result.Data : null;
            foreach ((ExtentQuery query, List<ByteRange>[] shards) in queries.Zip(result.Extents))
            {
                IEnumerable<ByteRange> ranges = shards.SelectMany(
                    (own, shard) =>
                        own.SelectMany(r =>
                            backend.Layout.ToObject(
                                shard,
                                r.Intersect(
                                    new ByteRange(0, backend.GetStoredBytes(id.AtSnapshot(query.Snapshot), shard))
                                )
                            )
                        )
                );
                _extents[query] =
                [
                    .. ByteRange.Merge(ranges).Select(static r => new StoredRange(r.From, r.To - r.From)),
                ];
            }

            callback(result.Error);
        });
    }

    /// <summary>Gives each shard all changes to metadata, and its own changes to data.</summary>
    public StoreTransaction[] Encode(StoreTransaction changes)
    {
        (ulong oldSize, ulong size, _) = ListWrites(changes);
        return Array.ConvertAll(_plan!.Encode(_old ?? [], allocate), writes =>
        {
            StoreTransaction shard = new();
            foreach (
                StoreOp op in changes.Ops.Where(static op =>
                    op is not (WriteData or ZeroData or TruncateData { Size: > 0 })
                )
            )
            {
                if (op is SetVersion) // It follows all other changes to the object.
                {
                    writes.ForEach(w =>
                        shard.Add(
                            w.Bytes.IsEmpty
                                ? new ZeroData(id, w.Range.From, w.Range.To - w.Range.From)
                                : new WriteData(id, w.Range.From, w.Bytes)
                        )
                    );
                    _ =
                        size != oldSize || writes.Exists(w => w.Range.To > size)
                            ? shard.Add(new TruncateData(id, size))
                            : shard;
                }

                shard.Add(op);
            }

            return shard;
        });
    }

    private WritePlan CreatePlan(StoreTransaction changes)
    {
        (ulong oldSize, _, List<RangeWrite> writes) = ListWrites(changes);
        List<PeerId> copies = oldSize == 0 ? [] : backend.Locator.FindCopies(id, head!.Value.Version);
        return new WritePlan(backend.Code, backend.Layout, oldSize, writes, shard =>
            copies.Exists(copy => copy.Shard.Value == shard)
        );
    }

    /// <returns>The changes since the object was last emptied, and its size before and after them.</returns>
    private (ulong OldSize, ulong Size, List<RangeWrite> Writes) ListWrites(StoreTransaction changes)
    {
        (ulong oldSize, ulong size, List<RangeWrite> writes) = (head?.Size ?? 0, head?.Size ?? 0, []);
        foreach (StoreOp op in changes)
        {
            (RangeWrite write, size) = op switch
            {
                WriteData w => (
                    new(new(w.Offset, w.Offset + (ulong)w.Data.Length), w.Data),
                    Math.Max(size, w.Offset + (ulong)w.Data.Length)
                ),
                ZeroData z => (new(new(z.Offset, z.Offset + z.Length), default), Math.Max(size, z.Offset + z.Length)),
                TruncateData t => (new(new(Math.Min(t.Size, size), size), default), t.Size),
                _ => (default(RangeWrite), op is RemoveObject ? 0 : size),
            };
            (oldSize, writes) = size == 0 ? (0, []) : (oldSize, writes);
            writes.AddRange(size == 0 || write.Range.IsEmpty ? [] : [write]);
        }

        return (oldSize, size, writes);
    }
}
