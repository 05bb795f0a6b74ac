using System.Numerics;
using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Pg.Storage;
using Google.Protobuf;

namespace Cairn.Pg.Log;

/// <summary>
/// The tracked requests, oldest first: the dups, then the log entries. An OSD tracks several hundred thousand of them,
/// each for seconds or minutes. As heap objects they would all be promoted to an older generation before they die, and
/// the garbage collector would move and mark them needlessly. They are therefore structs in reusable blocks, so the
/// collector sees only a few dozen arrays per PG.
/// </summary>
/// <remarks>
/// Lookup by request uses a hash table. Each bucket holds the position of its newest slot, and each slot holds the
/// distance to the next older one. The table is built on the first lookup, so replicas do not pay for it. Positions
/// only increase, so a chain ends implicitly at slots that were dropped from the front. A position that wrapped around
/// after 2^32 requests may lead into another bucket's chain, but the request is not found there either.
/// </remarks>
internal sealed class LogSlotQueue
{
    private const int MinBuckets = 64;

    /// <summary>An upper bound on the size of one request's results.</summary>
    private const long ResultBytes = 256;

    /// <summary>
    /// The number of blocks, and of overflow buffers, that are kept for reuse. Blocks fill and empty at the same rate,
    /// but entries are trimmed in batches.
    /// </summary>
    private const int MaxSpares = 2;

    /// <summary>2^64 divided by the golden ratio, the multiplier of Fibonacci hashing.</summary>
    private const ulong HashMultiplier = 0x9E3779B97F4A7C15;

    private readonly List<LogBlock> _blocks = [];
    private readonly Stack<LogBlock> _spareBlocks = [];
    private readonly Stack<byte[]> _spareBuffers = [];

    /// <summary>Few requests have results, so they are not in the slots.</summary>
    private readonly Dictionary<(Eversion, RequestId), ByteString> _results = [];

    /// <summary>
    /// For each bucket of the hash table, the position of its newest slot. It is null until a lookup needs it.
    /// </summary>
    private uint[]? _buckets;

    /// <summary>The block that the last slot was added to.</summary>
    private LogBlock? _last;

    /// <summary>The number of slots dropped so far, which is also the position of the first slot.</summary>
    private uint _droppedCount;

    /// <summary>The index of the first slot within the first block.</summary>
    private int _start;

    /// <summary>The bytes that entries use outside their slots.</summary>
    private long _overflowBytes;

    public int Count { get; private set; }

    /// <summary>The approximate memory use.</summary>
    public long Bytes => ((long)Count * LogSlot.Bytes) + _overflowBytes + (_results.Count * ResultBytes);

    public ref readonly LogSlot this[int index] => ref GetSlot(index);

    public void Clear()
    {
        _blocks.Clear();
        _results.Clear();
        _buckets = null;
        _last = null;
        _droppedCount += (uint)Count;
        _start = 0;
        _overflowBytes = 0;
        Count = 0;
    }

    public void Add(DupEntry dup) => AddSlot(dup, kind: default, overflowOffset: 0);

    /// <summary>
    /// Adds a log entry. The fields that do not fit in its slot are encoded in the block's overflow buffer.
    /// </summary>
    public void Add(LogEntry entry)
    {
        LogBlock block = GetBlockForAppend();
        if (block.OverflowLength == 0 && _spareBuffers.TryPop(out byte[]? spareBuffer))
        {
            block.AttachOverflowBuffer(spareBuffer);
        }

        // The object id comes first, so that a search for an object can match a prefix.
        int overflowOffset = block.OverflowLength;
        var writer = new ByteWriter(block);
        PgCodec.Write(writer, entry.Object);
        PgCodec.Write(writer, entry.PriorVersion);
        writer.WriteVarInt(entry.ModifiedUnixMs);
        ObjectChangesCodec.Write(writer, entry.Changes);
        ObjectChangesCodec.WriteOmapKeys(writer, entry.Changes);
        _overflowBytes += block.OverflowLength - overflowOffset;

        AddSlot(entry.ToDup(), entry.Kind, overflowOffset);
    }

    public LogEntry ReadEntry(int index)
    {
        ref LogSlot slot = ref GetSlot(index);
        var reader = new ByteReader(GetOverflowBytes(index));
        ObjectId id = PgCodec.ReadObjectId(ref reader);
        Eversion prior = PgCodec.ReadEversion(ref reader);
        long modifiedUnixMs = reader.ReadVarInt();
        ObjectChanges changes = ObjectChangesCodec.ReadChanges(ref reader);

        LogEntry entry = new(slot.Kind, id, slot.Version, prior, slot.Request, modifiedUnixMs, slot.Status)
        {
            Changes = changes,
            Results = ReadDup(index).Results,
        };
        return ObjectChangesCodec.ReadOmapKeys(entry, ref reader);
    }

    public DupEntry ReadDup(int index)
    {
        DupEntry dup = GetSlot(index).ToDup();
        if (_results.Count == 0)
        {
            return dup;
        }

        ByteString? results = _results.GetValueOrDefault((dup.Version, dup.Request));
        return dup with { Results = results };
    }

    /// <param name="encodedId">The object id, as encoded by <see cref="PgCodec"/>.</param>
    public bool IsForObject(int index, ReadOnlySpan<byte> encodedId) => GetOverflowBytes(index).StartsWith(encodedId);

    /// <summary>
    /// Finds the newest log record (slot) of a request, through a chained hash table. The default request id is never
    /// found.
    /// </summary>
    public bool TryFind(RequestId request, out DupEntry found)
    {
        found = default;
        if (request == default)
        {
            return false;
        }

        // If the bucket has no slot left in the queue, the index is out of range and the loop is skipped.
        uint index = GetBucketHeadIndex(request);
        while (index < (uint)Count)
        {
            ref LogSlot slot = ref GetSlot((int)index);
            if (slot.Request == request)
            {
                found = ReadDup((int)index);
                return true;
            }

            // ChainDistance is how many slots earlier the next older one of this bucket is, or zero if there is none. A
            // distance greater than the index points at a slot that has been dropped from the front of the queue.
            bool isEndOfChain = slot.ChainDistance == 0 || slot.ChainDistance > index;
            if (isEndOfChain)
            {
                break;
            }

            index -= slot.ChainDistance;
        }

        return false;
    }

    /// <summary>
    /// Returns the index of the newest slot in a request's hash bucket, or an index out of range if that slot has been
    /// dropped.
    /// </summary>
    private uint GetBucketHeadIndex(RequestId request)
    {
        // The table is built by the first lookup. A bucket holds the position of its newest slot. A position also
        // counts the slots that were dropped from the front of the queue, whereas an index does not.
        uint[] buckets = _buckets ?? BuildIndex(GetInitialBucketCount());
        uint position = buckets[GetBucket(request, buckets)];

        // If the slot at that position has been dropped, the subtraction wraps around and the index is out of range.
        return position - _droppedCount;
    }

    /// <summary>Frees the hash table, since there may be no more lookups. The next lookup rebuilds it.</summary>
    public void DropIndex() => _buckets = null;

    /// <summary>Removes the oldest slot.</summary>
    public void RemoveFirst()
    {
        if (_results.Count > 0)
        {
            ref LogSlot first = ref GetSlot(0);
            _results.Remove((first.Version, first.Request));
        }

        Count--;
        _droppedCount++;
        _start++;
        if (_start == LogBlock.Slots)
        {
            RecycleFirstBlock();
        }
    }

    /// <summary>Removes the newest slot, which must be a log entry's.</summary>
    public void RemoveLast()
    {
        int index = Count - 1;
        LogSlot slot = GetSlot(index);
        _results.Remove((slot.Version, slot.Request));
        if (_buckets is not null && slot.Request != default)
        {
            // The next older slot in the chain becomes the newest of its bucket.
            _buckets[GetBucket(slot.Request, _buckets)] = GetPosition(index) - slot.ChainDistance;
        }

        _last = null;
        LogBlock block = GetBlock(index);
        _overflowBytes -= block.OverflowLength - slot.OverflowOffset;
        block.OverflowLength = slot.OverflowOffset;
        Count--;
    }

    /// <summary>Called when this slot's entry is trimmed. All earlier entries have been trimmed already.</summary>
    public void OnTrimmed(int index)
    {
        bool isLastInBlock = GetIndexInBlock(index) == LogBlock.Slots - 1;
        if (isLastInBlock)
        {
            RecycleOverflowBuffer(GetBlock(index));
        }
    }

    private void AddSlot(DupEntry dup, LogEntryKind kind, int overflowOffset)
    {
        if (dup.Results is not null)
        {
            _results[(dup.Version, dup.Request)] = dup.Results;
        }

        if (_buckets is not null && Count == _buckets.Length)
        {
            BuildIndex(Count * 2);
        }

        LogBlock block = GetBlockForAppend();
        uint chainDistance = LinkIntoBucket(dup.Request, GetPosition(Count));
        block[GetIndexInBlock(Count)] = new LogSlot(dup, kind, overflowOffset, chainDistance);
        Count++;
    }

    /// <summary>Makes the slot at this position the newest of its request's bucket.</summary>
    /// <returns>The distance to the previous newest slot of the same bucket, or 0 if the slot is not indexed.</returns>
    private uint LinkIntoBucket(RequestId request, uint position)
    {
        uint[]? buckets = _buckets;
        if (buckets is null || request == default)
        {
            return 0;
        }

        ref uint newest = ref buckets[GetBucket(request, buckets)];
        uint distance = position - newest;
        newest = position;
        return distance;
    }

    private int GetInitialBucketCount()
    {
        int needed = Math.Max(Count + 1, MinBuckets);
        return (int)BitOperations.RoundUpToPowerOf2((uint)needed);
    }

    /// <summary>Replaces the hash table with a new one, and links all slots into it.</summary>
    /// <param name="bucketCount">A power of two.</param>
    private uint[] BuildIndex(int bucketCount)
    {
        _buckets = new uint[bucketCount];
        for (int i = 0; i < Count; i++)
        {
            ref LogSlot slot = ref GetSlot(i);
            uint chainDistance = LinkIntoBucket(slot.Request, GetPosition(i));
            slot = new LogSlot(slot.ToDup(), slot.Kind, slot.OverflowOffset, chainDistance);
        }

        return _buckets;
    }

    /// <summary>Returns the block for the next slot, and adds one if all blocks are full.</summary>
    private LogBlock GetBlockForAppend()
    {
        bool startsBlock = GetIndexInBlock(Count) == 0;
        if (_last is not null && !startsBlock)
        {
            return _last;
        }

        int blockNumber = GetBlockNumber(Count);
        if (blockNumber == _blocks.Count)
        {
            LogBlock block = _spareBlocks.TryPop(out LogBlock? spare) ? spare : new LogBlock();
            _blocks.Add(block);
        }

        _last = _blocks[blockNumber];
        return _last;
    }

    /// <summary>Removes the first block after all its slots have been dropped, and keeps it for reuse.</summary>
    private void RecycleFirstBlock()
    {
        LogBlock block = _blocks[0];
        _blocks.RemoveAt(0);
        RecycleOverflowBuffer(block);
        _start = 0;
        if (_spareBlocks.Count < MaxSpares)
        {
            _spareBlocks.Push(block);
        }
    }

    private void RecycleOverflowBuffer(LogBlock block)
    {
        _overflowBytes -= block.OverflowLength;
        byte[] buffer = block.DetachOverflowBuffer();
        if (buffer.Length > 0 && _spareBuffers.Count < MaxSpares)
        {
            BufferRelease.OnReleased(buffer);
            _spareBuffers.Push(buffer);
        }
    }

    /// <summary>
    /// Returns a slot's position, which unlike its index does not change when older slots are dropped.
    /// </summary>
    private uint GetPosition(int index) => _droppedCount + (uint)index;

    private int GetBlockNumber(int index) => (_start + index) / LogBlock.Slots;

    private int GetIndexInBlock(int index) => (_start + index) % LogBlock.Slots;

    private LogBlock GetBlock(int index) => _blocks[GetBlockNumber(index)];

    private ref LogSlot GetSlot(int index)
    {
        Invariant.Require((uint)index < (uint)Count, "the log index must be in range");
        return ref GetBlock(index)[GetIndexInBlock(index)];
    }

    private ReadOnlySpan<byte> GetOverflowBytes(int index) =>
        GetBlock(index).GetOverflowBytes(GetSlot(index).OverflowOffset);

    private static int GetBucket(RequestId request, uint[] buckets)
    {
        // One client's sequence numbers differ in their low bits, and client ids differ in all bits.
        ulong key = request.Client ^ request.Sequence;
        int hash = (int)((key * HashMultiplier) >> 32);
        return hash & (buckets.Length - 1);
    }
}
