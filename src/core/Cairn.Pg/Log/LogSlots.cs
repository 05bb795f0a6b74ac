using System.Numerics;
using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Log;

/// <summary>
/// Remembered requests, oldest first: those whose entries were trimmed, then those of the log. An OSD remembers some hundred thousand, each
/// for seconds or minutes: as objects they would all grow old before they die, and the collector would move and mark them for nothing. So
/// they are structs, in blocks that are used again and again; the collector sees a few dozen arrays a PG.
/// </summary>
/// <remarks>
/// Lookup by request uses a hash table. Each bucket holds the position of its newest slot, and each slot holds the distance to the next
/// older one. The table is built on the first lookup, so replicas don't pay for it. Positions only grow, so a chain ends by itself at slots
/// that were dropped from the front. A position that wrapped around after 2^32 requests may lead into another bucket's chain, but the
/// request is not found there either.
/// </remarks>
internal sealed class LogSlots
{
    private const int FewestBuckets = 64;

    // Blocks fill and empty at the same rate, but entries are trimmed in batches.
    private const int SparesMax = 2;

    private readonly List<LogBlock> _blocks = [];
    private readonly Stack<LogBlock> _spareBlocks = [];
    private readonly Stack<byte[]> _spareRests = [];
    private uint[]? _newest;

    /// <summary>The block that the last slot was added to.</summary>
    private LogBlock? _last;

    /// <summary>The number of slots dropped so far, which is also the position of the first slot.</summary>
    private uint _forgotten;

    /// <summary>The index of the first slot within the first block.</summary>
    private int _start;

    /// <summary>The bytes that entries use outside their slots.</summary>
    private long _restBytes;

    public int Count { get; private set; }

    /// <summary>The approximate memory use.</summary>
    public long Bytes => ((long)Count * LogSlot.Bytes) + _restBytes;

    public ref readonly LogSlot this[int index] => ref SlotAt(index);

    public void Clear()
    {
        _blocks.Clear();
        _newest = null;
        _last = null;
        _forgotten += (uint)Count;
        _start = 0;
        _restBytes = 0;
        Count = 0;
    }

    public void Add(DupEntry dup) => Add(dup, default, 0);

    public void Add(LogEntry entry)
    {
        LogBlock block = BlockForNext();
        if (block.RestLength == 0 && _spareRests.TryPop(out byte[]? rest))
        {
            block.GiveRest(rest);
        }

        int at = block.RestLength;
        var writer = new ByteWriter(block);
        PgCodec.Write(writer, entry.Object); // The id comes first, so that searches can match a prefix.
        PgCodec.Write(writer, entry.PriorVersion);
        writer.VarInt(entry.ModifiedUnixMs);
        EntryDetails.Write(writer, entry.Changes);
        _restBytes += block.RestLength - at;
        Add(new DupEntry(entry.Version, entry.Request, entry.Status), entry.Kind, at);
    }

    public LogEntry ReadEntry(int index)
    {
        ref LogSlot slot = ref SlotAt(index);
        var reader = new ByteReader(RestOf(index));
        ObjectId id = PgCodec.ReadObjectId(ref reader);
        Eversion prior = PgCodec.ReadEversion(ref reader);
        return new LogEntry(slot.Kind, id, slot.Version, prior, slot.Request, reader.VarInt(), slot.Status)
        {
            Changes = EntryDetails.ReadChanges(ref reader),
        };
    }

    /// <param name="encodedId">The object's bytes, as <see cref="PgCodec"/> writes them.</param>
    public bool IsOf(int index, ReadOnlySpan<byte> encodedId) => RestOf(index).StartsWith(encodedId);

    public bool TryFind(RequestId request, out DupEntry found)
    {
        if (request != default)
        {
            uint[] newest = _newest ?? Index((int)BitOperations.RoundUpToPowerOf2((uint)Math.Max(Count + 1, FewestBuckets)));
            uint place = newest[BucketOf(request, newest)];
            for (uint index = place - _forgotten; index < (uint)Count;)
            {
                ref LogSlot slot = ref SlotAt((int)index);
                if (slot.Request.IsAgain(request))
                {
                    found = slot.ToDup();
                    return true;
                }

                if (slot.Older == 0 || slot.Older > index)
                {
                    break;
                }

                index -= slot.Older;
            }
        }

        found = default;
        return false;
    }

    /// <summary>Frees the hash table, since there may be no more lookups. The next lookup rebuilds it.</summary>
    public void DropIndex() => _newest = null;

    public void RemoveFirst()
    {
        Count--;
        _forgotten++;
        if (++_start == LogBlock.Slots)
        {
            LogBlock block = _blocks[0];
            _blocks.RemoveAt(0);
            TakeRest(block);
            _start = 0;
            if (_spareBlocks.Count < SparesMax)
            {
                _spareBlocks.Push(block);
            }
        }
    }

    /// <summary>Removes the newest slot, which must be a log entry's.</summary>
    public void RemoveLast()
    {
        LogSlot slot = SlotAt(Count - 1);
        if (_newest is { } newest && slot.Request != default)
        {
            newest[BucketOf(slot.Request, newest)] = PlaceOf(Count - 1) - slot.Older;
        }

        _last = null;
        LogBlock block = _blocks[(_start + Count - 1) / LogBlock.Slots];
        _restBytes -= block.RestLength - slot.At;
        block.RestLength = slot.At;
        Count--;
    }

    /// <summary>Called when this slot's entry is trimmed. All earlier entries have been trimmed already.</summary>
    public void OnTrimmed(int index)
    {
        if ((_start + index) % LogBlock.Slots == LogBlock.Slots - 1)
        {
            TakeRest(_blocks[(_start + index) / LogBlock.Slots]);
        }
    }

    private void Add(DupEntry dup, LogEntryKind kind, int at)
    {
        if (Count == _newest?.Length)
        {
            Index(Count * 2);
        }

        LogBlock block = BlockForNext();
        block[(_start + Count) % LogBlock.Slots] = new LogSlot(dup, kind, at, Link(dup.Request, PlaceOf(Count)));
        Count++;
    }

    /// <returns>The distance to the newest slot so far of the same bucket.</returns>
    private uint Link(RequestId request, uint place)
    {
        if (_newest is not { } table || request == default)
        {
            return 0;
        }

        ref uint newest = ref table[BucketOf(request, table)];
        uint older = place - newest;
        newest = place;
        return older;
    }

    private uint[] Index(int buckets)
    {
        _newest = new uint[buckets];
        for (int i = 0; i < Count; i++)
        {
            ref LogSlot slot = ref SlotAt(i);
            slot = new LogSlot(slot.ToDup(), slot.Kind, slot.At, Link(slot.Request, PlaceOf(i)));
        }

        return _newest;
    }

    private LogBlock BlockForNext()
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

    private void TakeRest(LogBlock block)
    {
        _restBytes -= block.RestLength;
        if (block.TakeRest() is { Length: > 0 } rest && _spareRests.Count < SparesMax)
        {
            _spareRests.Push(rest);
        }
    }

    private uint PlaceOf(int index) => _forgotten + (uint)index;

    private ref LogSlot SlotAt(int index)
    {
        Invariant.Require((uint)index < (uint)Count, "the log has such an entry");
        return ref _blocks[(_start + index) / LogBlock.Slots][(_start + index) % LogBlock.Slots];
    }

    private ReadOnlySpan<byte> RestOf(int index) => _blocks[(_start + index) / LogBlock.Slots].RestFrom(SlotAt(index).At);

    // One client's sequence numbers differ in their low bits, and client ids differ in all bits.
    private static int BucketOf(RequestId request, uint[] table) =>
        (int)(((request.Client ^ request.Sequence) * 0x9E3779B97F4A7C15) >> 32) & (table.Length - 1);
}
