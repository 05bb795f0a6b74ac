using System.Buffers.Binary;
using System.Runtime.InteropServices;

namespace Cairn.Store.Index;

/// <summary>
/// The records that have changed since a checkpoint began, in key order. Their bytes are in native memory, because as
/// managed objects they would all live long enough to reach the old GC generation. Any number of threads can read it
/// while none writes.
/// </summary>
internal sealed unsafe class MemTable : IDisposable
{
    private const int PageBytes = 64 << 10;
    private const int EntryOverhead = 56;
    private const int TombstoneLength = -1;

    private readonly SortedBlockMap<Key, Entry, KeyOrder> _entries = new();
    private readonly List<nint> _pages = [];
    private byte* _free;
    private int _freeBytes;

    /// <summary>The memory in use.</summary>
    public long Bytes { get; private set; }

    /// <param name="value">The value, which is empty for a tombstone.</param>
    public bool TryGet(scoped ReadOnlySpan<byte> key, out ReadOnlySpan<byte> value)
    {
        fixed (byte* start = key)
        {
            bool isFound = _entries.TryGet(new Key(start, key.Length), out Entry entry);
            value = entry.Value;
            return isFound;
        }
    }

    /// <param name="isNew">
    /// Whether the key does not exist. If it is deleted before the next checkpoint, it needs no tombstone.
    /// </param>
    public void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isNew)
    {
        ref Entry entry = ref GetOrAdd(key, isNew);
        if (value.Length > entry.Capacity)
        {
            // A value that has outgrown its space gets a quarter more, so that it can grow further in place.
            int headroom = entry.Capacity == 0 ? 0 : value.Length / 4;
            entry.Capacity = value.Length + headroom;
            entry.Start = Reserve(entry.Capacity);
            Commit(entry.Capacity);
        }

        entry.Length = value.Length;
        value.CopyTo(new Span<byte>(entry.Start, value.Length));
    }

    public void Delete(ReadOnlySpan<byte> key)
    {
        ref Entry entry = ref GetOrAdd(key, isNew: false);
        entry.Length = TombstoneLength;
    }

    public RecordCursor Seek(ReadOnlySpan<byte> from)
    {
        fixed (byte* start = from)
        {
            var key = new Key(start, from.Length);
            return new Cursor(_entries.EnumerateFrom(key).GetEnumerator());
        }
    }

    /// <inheritdoc cref="IndexStore.FindWindowStart(byte[], int)"/>
    public byte[] FindWindowStart(ReadOnlySpan<byte> end, int leaves)
    {
        fixed (byte* start = end)
        {
            bool isFound = _entries.TryGetBlockStart(new Key(start, end.Length), leaves, out Key first);
            return isFound ? first.Bytes.ToArray() : [];
        }
    }

    public void Dispose()
    {
        foreach (nint page in _pages)
        {
            NativeMemory.Free((void*)page);
        }

        _pages.Clear();
    }

    private ref Entry GetOrAdd(ReadOnlySpan<byte> key, bool isNew)
    {
        // The key is copied before the search, because the map keeps it if it is new. Only then is the copy committed.
        byte* copy = Reserve(key.Length);
        key.CopyTo(new Span<byte>(copy, key.Length));

        ref Entry entry = ref _entries.GetOrAddRef(new Key(copy, key.Length), out bool isAdded);
        if (isAdded)
        {
            Commit(key.Length);
            Bytes += EntryOverhead;
            entry.IsNew = isNew;
        }

        return ref entry;
    }

    /// <summary>
    /// Returns free memory of at least this size. It stays free until <see cref="Commit"/> is called.
    /// </summary>
    private byte* Reserve(int bytes)
    {
        if (bytes > _freeBytes)
        {
            _freeBytes = Math.Max(PageBytes, bytes);
            _free = (byte*)NativeMemory.Alloc((nuint)_freeBytes);
            _pages.Add((nint)_free);
            Bytes += _freeBytes;
        }

        return _free;
    }

    private void Commit(int bytes)
    {
        _free += bytes;
        _freeBytes -= bytes;
    }

    private readonly struct Key(byte* start, int length)
    {
        private readonly byte* _start = start;
        private readonly int _length = length;

        /// <summary>The first bytes, which decide most comparisons without a CPU cache miss.</summary>
        public ulong Head { get; } = ReadHead(new ReadOnlySpan<byte>(start, length));

        public ReadOnlySpan<byte> Bytes => new(_start, _length);

        private static ulong ReadHead(ReadOnlySpan<byte> key)
        {
            Span<byte> head = stackalloc byte[sizeof(ulong)];
            head.Clear();
            key[..Math.Min(key.Length, head.Length)].CopyTo(head);
            return BinaryPrimitives.ReadUInt64BigEndian(head);
        }
    }

    private readonly struct KeyOrder : IComparer<Key>
    {
        public int Compare(Key x, Key y)
        {
            if (x.Head != y.Head)
            {
                return x.Head < y.Head ? -1 : 1;
            }

            return x.Bytes.SequenceCompareTo(y.Bytes);
        }
    }

    private struct Entry
    {
        public byte* Start;
        public int Length;
        public int Capacity;
        public bool IsNew;

        public readonly ReadOnlySpan<byte> Value => new(Start, Math.Max(Length, 0));
    }

    private sealed class Cursor(IEnumerator<KeyValuePair<Key, Entry>> entries) : RecordCursor
    {
        private KeyValuePair<Key, Entry> _current;

        public override ReadOnlySpan<byte> Key => _current.Key.Bytes;

        public override ReadOnlySpan<byte> Value => _current.Value.Value;

        public override bool IsTombstone => _current.Value.Length == TombstoneLength;

        public override bool IsObsolete => IsTombstone && _current.Value.IsNew;

        public override bool MoveNext()
        {
            bool hasNext = entries.MoveNext();
            _current = hasNext ? entries.Current : default;
            return hasNext;
        }
    }
}
