using System.Buffers;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;

namespace Cairn.Store.Catalog;

/// <summary>
/// A block of a PG's log, stored as one index record. Its bytes are in memory only while they differ from that record.
/// </summary>
/// <remarks>
/// Record format: the collection ID, followed by the entries in order. Each entry consists of its version (epoch,
/// number), length and bytes.
/// </remarks>
internal sealed class LogTableBlock(ulong id, ulong collection) : IBufferWriter<byte>
{
    /// <summary>The maximum overhead of an entry, including the extra space that the writer requests.</summary>
    public const int EntryOverhead = 30;

    private byte[]? _bytes;

    /// <summary>
    /// A copy of the array's length. The array header is in a different CPU cache line, which an append does not
    /// otherwise touch.
    /// </summary>
    private int _capacity;

    public ulong Id { get; } = id;

    public int Count { get; private set; }

    public Eversion First { get; private set; }

    public Eversion Last { get; private set; }

    /// <summary>The record's length, whether it is in memory or only in the index.</summary>
    public int Length { get; private set; }

    public bool IsLoaded => _bytes is not null;

    /// <summary>Whether the index has a record for this block, current or not.</summary>
    public bool IsInIndex { get; set; }

    /// <summary>The dirty list that contains the block while it differs from its index record.</summary>
    public List<LogTableBlock>? DirtyList { get; set; }

    public ReadOnlySpan<byte> Record => _bytes.AsSpan(0, Length);

    /// <summary>Initializes an empty block in the given buffer.</summary>
    public void Initialize(byte[] memory)
    {
        SetBuffer(memory);
        new ByteWriter(this).WriteVarUInt(collection);
    }

    /// <summary>Copies the block's record into the given buffer so that it can be modified.</summary>
    public void Load(ReadOnlySpan<byte> record, byte[] memory)
    {
        Invariant.Require(
            record.Length == Length,
            "the length of a log block's record has changed since it was written"
        );
        SetBuffer(memory);
        record.CopyTo(memory);
    }

    /// <summary>
    /// Reads the count and version range from the block's record, without keeping the record in memory.
    /// </summary>
    /// <exception cref="MalformedDataException">The record is invalid, or its entries are out of order.</exception>
    public void LoadSummary(ReadOnlySpan<byte> record)
    {
        Length = record.Length;
        IsInIndex = true;
        RecomputeSummary(record);
    }

    /// <returns>The block's buffer, for reuse.</returns>
    public byte[] Unload()
    {
        byte[] memory = _bytes ?? [];
        _bytes = null;
        return memory;
    }

    /// <summary>Adds an entry at the end.</summary>
    public void Append(Eversion version, ReadOnlySpan<byte> value)
    {
        Write(version, value);
        AddToSummary(version);
    }

    /// <summary>Inserts an entry in version order, or replaces the entry with the same version.</summary>
    public void Set(Eversion version, ReadOnlySpan<byte> value)
    {
        (int from, int to) = Find(version);
        byte[] tail = _bytes.AsSpan(to, Length - to).ToArray();

        Length = from;
        Write(version, value);
        this.Write(tail);
        RecomputeSummary(Record);
    }

    public void Remove(Eversion version)
    {
        (int from, int to) = Find(version);
        RemoveBytes(from, to);
    }

    /// <summary>Removes the entries up to and including a version.</summary>
    public void TrimTo(Eversion version)
    {
        (_, int to) = Find(version);
        int entriesStart = Length - SkipToEntries(Record).Remaining;
        RemoveBytes(entriesStart, to);
    }

    /// <summary>
    /// Moves the second half of the entries to the end of another block. There must be at least two entries.
    /// </summary>
    public void SplitInto(LogTableBlock other)
    {
        int splitAt = FindSplitOffset();
        other.Write(Record[splitAt..]);
        other.RecomputeSummary(other.Record);
        RemoveBytes(splitAt, Length);
    }

    /// <summary>Returns the offset in the record of the first entry that a split moves to the other block.</summary>
    private int FindSplitOffset()
    {
        ByteReader reader = SkipToEntries(Record);
        int entriesStart = Length - reader.Remaining;

        // This finds the byte range of the entry that contains the middle of the record.
        int middleEntryStart = entriesStart;
        int middleEntryEnd = entriesStart;
        while (middleEntryEnd <= Length / 2)
        {
            middleEntryStart = middleEntryEnd;
            ReadEntry(ref reader, out _);
            middleEntryEnd = Length - reader.Remaining;
        }

        // That entry moves too, unless it is the first one, in which case this block would become empty.
        bool isFirstEntry = middleEntryStart == entriesStart;
        return isFirstEntry ? middleEntryEnd : middleEntryStart;
    }

    /// <summary>Adds copies of a block's entries to a list.</summary>
    /// <param name="record">A block's record, from memory or from the index.</param>
    public static void ReadEntries(ReadOnlySpan<byte> record, List<KeyValuePair<Eversion, byte[]>> entries)
    {
        ByteReader reader = SkipToEntries(record);
        while (reader.Remaining > 0)
        {
            Eversion version = ReadEntry(ref reader, out ReadOnlySpan<byte> value);
            entries.Add(new(version, value.ToArray()));
        }
    }

    public void Advance(int count) => Length += count;

    public Memory<byte> GetMemory(int sizeHint = 0)
    {
        GetSpan(sizeHint); // This grows the buffer if necessary.
        return _bytes.AsMemory(Length);
    }

    public Span<byte> GetSpan(int sizeHint = 0)
    {
        int needed = Length + Math.Max(sizeHint, 1);
        byte[]? bytes = _bytes;
        if (bytes is null || needed > _capacity)
        {
            return Grow(needed);
        }

        // Unlike AsSpan, this does not read the length from the array's header. See _capacity.
        ref byte start = ref MemoryMarshal.GetArrayDataReference(bytes);
        return MemoryMarshal.CreateSpan(ref Unsafe.Add(ref start, Length), _capacity - Length);
    }

    private void SetBuffer(byte[] memory)
    {
        _bytes = memory;
        _capacity = memory.Length;
    }

    private void Write(Eversion version, ReadOnlySpan<byte> value)
    {
        var writer = new ByteWriter(this);
        writer.WriteVarUInt(version.Epoch.Value);
        writer.WriteVarUInt(version.Version);
        writer.WriteBytes(value);
    }

    /// <summary>Returns a reader that is at the first entry of a record, after the collection ID.</summary>
    private static ByteReader SkipToEntries(ReadOnlySpan<byte> record)
    {
        var reader = new ByteReader(record);
        reader.ReadVarUInt();
        return reader;
    }

    private static Eversion ReadEntry(ref ByteReader reader, out ReadOnlySpan<byte> value)
    {
        var epoch = new Epoch(reader.ReadVarUInt32());
        var version = new Eversion(epoch, reader.ReadVarUInt());
        value = reader.ReadBytes();
        return version;
    }

    /// <summary>Returns the byte range of an entry, or the empty range at which it would be inserted.</summary>
    private (int From, int To) Find(Eversion version)
    {
        ByteReader reader = SkipToEntries(Record);
        while (reader.Remaining > 0)
        {
            int from = Length - reader.Remaining;
            Eversion found = ReadEntry(ref reader, out _);
            if (found >= version)
            {
                int to = found == version ? Length - reader.Remaining : from;
                return (from, to);
            }
        }

        return (Length, Length);
    }

    private void RemoveBytes(int from, int to)
    {
        _bytes.AsSpan(to, Length - to).CopyTo(_bytes.AsSpan(from));
        Length -= to - from;
        RecomputeSummary(Record);
    }

    private void RecomputeSummary(ReadOnlySpan<byte> record)
    {
        ByteReader reader = SkipToEntries(record);
        Count = 0;
        while (reader.Remaining > 0)
        {
            Eversion version = ReadEntry(ref reader, out _);
            if (Count > 0 && version <= Last)
            {
                throw new MalformedDataException($"log entry {version} is out of order: it follows {Last}");
            }

            AddToSummary(version);
        }
    }

    /// <summary>Updates the count and the version range for an entry that follows all others.</summary>
    private void AddToSummary(Eversion version)
    {
        if (Count == 0)
        {
            First = version;
        }

        Last = version;
        Count++;
    }

    private Span<byte> Grow(int needed)
    {
        byte[] larger = new byte[Math.Max(needed, Length * 2)];
        Record.CopyTo(larger);
        SetBuffer(larger);
        return larger.AsSpan(Length);
    }
}
