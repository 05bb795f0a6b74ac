using Cairn.Objects.Binary;
using Cairn.Pg.Log;

namespace Cairn.Pg.Storage;

/// <summary>Encodes the parts of an object that a write changed, for the store and for the wire.</summary>
internal static class ObjectChangesCodec
{
    private const byte All = 1;
    private const byte Xattrs = 2;
    private const byte Omap = 4;

    /// <summary>
    /// Reserved flag: the change's effect on the object's snapshots follows. Object and snapshots form one unit.
    /// </summary>
    private const byte Snapshots = 8;

    private const int MaxRanges = 1 << 16;

    public static void Write(ByteWriter writer, ObjectChanges changes)
    {
        if (changes.IsAll)
        {
            writer.WriteByte(All);
            return;
        }

        int xattrsFlag = changes.HasXattrs ? Xattrs : 0;
        int omapFlag = changes.HasOmap ? Omap : 0;
        writer.WriteByte((byte)(xattrsFlag | omapFlag));
        Write(writer, changes.Data);
    }

    /// <summary>Writes <see cref="ObjectChanges.OmapKeys"/>, which only the local log has.</summary>
    public static void WriteOmapKeys(ByteWriter writer, ObjectChanges changes)
    {
        if (changes is { IsAll: false, HasOmap: true })
        {
            WriteKeys(writer, changes.OmapKeys);
        }
    }

    /// <summary>Reads what <see cref="WriteOmapKeys"/> has written, and returns the entry with those keys.</summary>
    public static LogEntry ReadOmapKeys(LogEntry entry, ref ByteReader reader)
    {
        if (entry.Changes.IsAll || !entry.Changes.HasOmap)
        {
            return entry;
        }

        string[]? keys = ReadKeys(ref reader);
        ObjectChanges changes = entry.Changes.WithOmapKeys(keys);
        return entry with { Changes = changes };
    }

    /// <summary>Writes the number of keys plus one, and then the keys. A single 0 stands for null.</summary>
    public static void WriteKeys(ByteWriter writer, IReadOnlyList<string>? keys)
    {
        if (keys is null)
        {
            writer.WriteVarUInt(0);
            return;
        }

        writer.WriteVarUInt((ulong)keys.Count + 1);
        foreach (string key in keys)
        {
            writer.WriteOmapKey(key);
        }
    }

    public static string[]? ReadKeys(ref ByteReader reader)
    {
        int countPlusOne = reader.ReadCount(MaxRanges);
        if (countPlusOne == 0)
        {
            return null;
        }

        string[] keys = new string[countPlusOne - 1];
        for (int i = 0; i < keys.Length; i++)
        {
            keys[i] = reader.ReadOmapKey();
        }

        return keys;
    }

    /// <summary>
    /// Writes each range as its distance from the end of the previous one, and its length. A length of 0 means that the
    /// range is unbounded.
    /// </summary>
    /// <param name="ranges">The ranges, sorted and disjoint.</param>
    public static void Write(ByteWriter writer, IReadOnlyList<DataRange> ranges)
    {
        writer.WriteVarUInt((ulong)ranges.Count);
        ulong previousEnd = 0;
        for (int i = 0; i < ranges.Count; i++)
        {
            DataRange range = ranges[i];
            writer.WriteVarUInt(range.From - previousEnd);
            writer.WriteVarUInt(range.To == DataRange.Unbounded ? 0 : range.Length);
            previousEnd = range.To;
        }
    }

    /// <exception cref="MalformedDataException">The bytes are invalid, or come from a newer release.</exception>
    public static ObjectChanges ReadChanges(ref ByteReader reader)
    {
        byte flags = reader.ReadByte();
        if (flags == All)
        {
            return ObjectChanges.All;
        }

        if ((flags & Snapshots) != 0)
        {
            throw new MalformedDataException("a log entry has snapshot changes that this release does not support");
        }

        if ((flags & ~(Xattrs | Omap)) != 0)
        {
            throw new MalformedDataException($"unknown change flags {flags} in a log entry");
        }

        DataRange[] ranges = ReadRanges(ref reader);
        return new ObjectChanges(ranges, hasXattrs: (flags & Xattrs) != 0, hasOmap: (flags & Omap) != 0);
    }

    /// <summary>
    /// Reads a list of ranges. Each is stored as its gap from the end of the previous one, and its length, which is 0
    /// if the range is unbounded.
    /// </summary>
    /// <exception cref="MalformedDataException">The bytes are not a valid list of ranges.</exception>
    public static DataRange[] ReadRanges(ref ByteReader reader)
    {
        int count = reader.ReadCount(MaxRanges);
        var ranges = new DataRange[count];
        ulong previousEnd = 0;
        for (int i = 0; i < count; i++)
        {
            ulong gap = reader.ReadVarUInt();
            ulong length = reader.ReadVarUInt();
            ulong from = previousEnd + gap;
            ulong to = length == 0 ? DataRange.Unbounded : from + length;
            bool hasOverflowed = from < previousEnd || to <= from;
            if (hasOverflowed)
            {
                throw new MalformedDataException("the encoded data ranges are not in ascending order");
            }

            ranges[i] = new DataRange(from, to);
            previousEnd = to;
        }

        return ranges;
    }
}
