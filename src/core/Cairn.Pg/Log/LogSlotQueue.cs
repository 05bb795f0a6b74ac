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

    // Blocks fill and empty at the same rate, but entries are trimmed in batches.
    private const int MaxSpares = 2;

    private readonly List<LogBlock> _blocks = [];
    private readonly Stack<LogBlock> _spareBlocks = [];
    private readonly Stack<byte[]> _spareBuffers = [];

    /// <summary>Few requests have results, so they are not in the slots.</summary>
    private readonly Dictionary<(Eversion, RequestId), ByteString> _results = [];

    private uint[]? _newest;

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
        _newest = null;
        _last = null;
        _droppedCount += (uint)Count;
        _start = 0;
        _overflowBytes = 0;
        Count = 0;
    }

    public void Add(DupEntry dup) => Add(dup, default, 0);

    public void Add(LogEntry entry)
    {
        LogBlock block = GetBlockForAppend();
        if (block.OverflowLength == 0 && _spareBuffers.TryPop(out byte[]? rest))
        {
            block.AttachOverflowBuffer(rest);
        }

        int at = block.OverflowLength;
        var writer = new ByteWriter(block);
        PgCodec.Write(writer, entry.Object); // The id comes first, so that searches can match a prefix.
        PgCodec.Write(writer, entry.PriorVersion);
        writer.WriteVarInt(entry.ModifiedUnixMs);
        ObjectChangesCodec.Write(writer, entry.Changes);
        ObjectChangesCodec.WriteOmapKeys(writer, entry.Changes);
        _overflowBytes += block.OverflowLength - at;
        Add(entry.ToDup(), entry.Kind, at);
    }

    public LogEntry ReadEntry(int index)
    {
        ref LogSlot slot = ref GetSlot(index);
        var reader = new ByteReader(GetOverflowBytes(index));
        ObjectId id = PgCodec.ReadObjectId(ref reader);
        Eversion prior = PgCodec.ReadEversion(ref reader);
        LogEntry entry = new(slot.Kind, id, slot.Version, prior, slot.Request, reader.ReadVarInt(), slot.Status)
        {
            Changes = ObjectChangesCodec.ReadChanges(ref reader),
            Results = ReadDup(index).Results,
        };
        return ObjectChangesCodec.ReadOmapKeys(entry, ref reader);
    }

    public DupEntry ReadDup(int index) =>
        GetSlot(index).ToDup() is var dup && _results.Count == 0
            ? dup
            : dup with
            {
                Results = _results.GetValueOrDefault((dup.Version, dup.Request)),
            };

    /// <param name="encodedId">The object id, as encoded by <see cref="PgCodec"/>.</param>
    public bool IsForObject(int index, ReadOnlySpan<byte> encodedId) => GetOverflowBytes(index).StartsWith(encodedId);

    public bool TryFind(RequestId request, out DupEntry found)
    {
        if (request != default)
        {
            uint[] newest = _newest
                ?? BuildIndex((int)BitOperations.RoundUpToPowerOf2((uint)Math.Max(Count + 1, MinBuckets)));
            uint position = newest[GetBucket(request, newest)];
            for (uint index = position - _droppedCount; index < (uint)Count; )
            {
                ref LogSlot slot = ref GetSlot((int)index);
                if (slot.Request == request)
                {
                    found = ReadDup((int)index);
                    return true;
                }

                if (slot.ChainDistance == 0 || slot.ChainDistance > index)
                {
                    break;
                }

                index -= slot.ChainDistance;
            }
        }

        found = default;
        return false;
    }

    /// <summary>Frees the hash table, since there may be no more lookups. The next lookup rebuilds it.</summary>
    public void DropIndex() => _newest = null;

    public void RemoveFirst()
    {
        _ = _results.Count > 0 && _results.Remove((GetSlot(0).Version, GetSlot(0).Request));
        Count--;
        _droppedCount++;
        if (++_start == LogBlock.Slots)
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
    }

    /// <summary>Removes the newest slot, which must be a log entry's.</summary>
    public void RemoveLast()
    {
        LogSlot slot = GetSlot(Count - 1);
        _results.Remove((slot.Version, slot.Request));
        if (_newest is { } newest && slot.Request != default)
        {
            newest[GetBucket(slot.Request, newest)] = GetPosition(Count - 1) - slot.ChainDistance;
        }

        _last = null;
        LogBlock block = _blocks[(_start + Count - 1) / LogBlock.Slots];
        _overflowBytes -= block.OverflowLength - slot.OverflowOffset;
        block.OverflowLength = slot.OverflowOffset;
        Count--;
    }

    /// <summary>Called when this slot's entry is trimmed. All earlier entries have been trimmed already.</summary>
    public void OnTrimmed(int index)
    {
        if ((_start + index) % LogBlock.Slots == LogBlock.Slots - 1)
        {
            RecycleOverflowBuffer(_blocks[(_start + index) / LogBlock.Slots]);
        }
    }

    private void Add(DupEntry dup, LogEntryKind kind, int at)
    {
        if (dup.Results is { } results)
        {
            _results[(dup.Version, dup.Request)] = results;
        }

        if (Count == _newest?.Length)
        {
            BuildIndex(Count * 2);
        }

        LogBlock block = GetBlockForAppend();
        block[(_start + Count) % LogBlock.Slots] = new LogSlot(
            dup,
            kind,
            at,
            LinkIntoBucket(dup.Request, GetPosition(Count))
        );
        Count++;
    }

    /// <returns>The distance to the previous newest slot of the same bucket.</returns>
    private uint LinkIntoBucket(RequestId request, uint position)
    {
        if (_newest is not { } table || request == default)
        {
            return 0;
        }

        ref uint newest = ref table[GetBucket(request, table)];
        uint older = position - newest;
        newest = position;
        return older;
    }

    private uint[] BuildIndex(int buckets)
    {
        _newest = new uint[buckets];
        for (int i = 0; i < Count; i++)
        {
            ref LogSlot slot = ref GetSlot(i);
            slot = new LogSlot(
                slot.ToDup(),
                slot.Kind,
                slot.OverflowOffset,
                LinkIntoBucket(slot.Request, GetPosition(i))
            );
        }

        return _newest;
    }

    private LogBlock GetBlockForAppend()
    {
        if (_last is { } last && (_start + Count) % LogBlock.Slots != 0)
        {
            return last;
        }

        int number = (_start + Count) / LogBlock.Slots;
        if (number == _blocks.Count)
        {
            _blocks.Add(_spareBlocks.TryPop(out LogBlock? spare) ? spare : new LogBlock());
        }

        return _last = _blocks[number];
    }

    private void RecycleOverflowBuffer(LogBlock block)
    {
        _overflowBytes -= block.OverflowLength;
        if (block.DetachOverflowBuffer() is { Length: > 0 } rest && _spareBuffers.Count < MaxSpares)
        {
            BufferRelease.OnReleased(rest);
            _spareBuffers.Push(rest);
        }
    }

    private uint GetPosition(int index) => _droppedCount + (uint)index;

    private ref LogSlot GetSlot(int index)
    {
        Invariant.Require((uint)index < (uint)Count, "the log index must be in range");
        return ref _blocks[(_start + index) / LogBlock.Slots][(_start + index) % LogBlock.Slots];
    }

    private ReadOnlySpan<byte> GetOverflowBytes(int index) =>
        _blocks[(_start + index) / LogBlock.Slots].GetOverflowBytes(GetSlot(index).OverflowOffset);

    // One client's sequence numbers differ in their low bits, and client ids differ in all bits.
    private static int GetBucket(RequestId request, uint[] table) =>
        (int)(((request.Client ^ request.Sequence) * 0x9E3779B97F4A7C15) >> 32) & (table.Length - 1);
}
