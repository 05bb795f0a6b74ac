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
        writer.WriteByte(changes.IsAll ? All : (byte)((changes.HasXattrs ? Xattrs : 0) | (changes.HasOmap ? Omap : 0)));
        if (changes.IsAll)
        {
            return;
        }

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

    public static LogEntry ReadOmapKeys(LogEntry entry, ref ByteReader reader) =>
        entry.Changes is { IsAll: false, HasOmap: true }
            ? entry with
            {
                Changes = entry.Changes.WithOmapKeys(ReadKeys(ref reader)),
            }
            : entry;

    public static void WriteKeys(ByteWriter writer, IReadOnlyList<string>? keys)
    {
        writer.WriteVarUInt(keys is null ? 0 : (ulong)keys.Count + 1);
        foreach (string key in keys ?? [])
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

    /// <param name="ranges">The ranges, sorted and disjoint.</param>
    public static void Write(ByteWriter writer, IReadOnlyList<DataRange> ranges)
    {
        writer.WriteVarUInt((ulong)ranges.Count);
        ulong end = 0;
        for (int i = 0; i < ranges.Count; i++)
        {
            DataRange range = ranges[i];
            writer.WriteVarUInt(range.From - end);
            writer.WriteVarUInt(range.To == DataRange.Unbounded ? 0 : range.Length);
            end = range.To;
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

        return new ObjectChanges(ReadRanges(ref reader), (flags & Xattrs) != 0, (flags & Omap) != 0);
    }

    /// <exception cref="MalformedDataException">The bytes are not a valid list of ranges.</exception>
    public static DataRange[] ReadRanges(ref ByteReader reader)
    {
        var data = new DataRange[reader.ReadCount(MaxRanges)];
        ulong end = 0;
        for (int i = 0; i < data.Length; i++)
        {
            ulong from = end + reader.ReadVarUInt();
            ulong length = reader.ReadVarUInt();
            data[i] = length == 0 ? new DataRange(from, DataRange.Unbounded) : new DataRange(from, from + length);
            if (from < end || data[i].To <= from)
            {
                throw new MalformedDataException("the encoded data ranges are not in ascending order");
            }

            end = data[i].To;
        }

        return data;
    }
}
