using Cairn.Objects.Binary;
using Cairn.Pg.Log;

namespace Cairn.Pg.Storage;

/// <summary>
/// What older programs don't know of a log entry: who sent its request, and what of the object it changed. In the store it stands behind
/// the entry, on the wire apart from the message. Of an entry that an older program made there is none, and it may have changed all.
/// </summary>
internal static class EntryDetails
{
    private const byte All = 1;
    private const byte Xattrs = 2;
    private const byte Omap = 4;

    /// <summary>Reserved flag: the change's effect on the object's snapshots follows. Object and snapshots form one unit.</summary>
    private const byte Snapshots = 8;

    private const int RangesMax = 1 << 16;

    public static void Write(ByteWriter writer, LogEntry entry)
    {
        writer.UInt32(entry.Request.Sender);
        Write(writer, entry.Changes);
    }

    public static LogEntry ReadInto(LogEntry entry, ref ByteReader reader) => entry with
    {
        Request = entry.Request with { Sender = PgCodec.ReadSender(ref reader) },
        Changes = reader.Remaining > 0 ? ReadChanges(ref reader) : ObjectChanges.All,
    };

    public static void Write(ByteWriter writer, ObjectChanges changes)
    {
        writer.Byte(changes.IsAll ? All : (byte)((changes.HasXattrs ? Xattrs : 0) | (changes.HasOmap ? Omap : 0)));
        if (changes.IsAll)
        {
            return;
        }

        Write(writer, changes.Data);
    }

    /// <param name="ranges">The ranges, sorted and disjoint.</param>
    public static void Write(ByteWriter writer, IReadOnlyList<DataRange> ranges)
    {
        writer.VarUInt((ulong)ranges.Count);
        ulong end = 0;
        for (int i = 0; i < ranges.Count; i++)
        {
            DataRange range = ranges[i];
            writer.VarUInt(range.From - end);
            writer.VarUInt(range.To == DataRange.NoEnd ? 0 : range.Length);
            end = range.To;
        }
    }

    /// <exception cref="MalformedDataException">The bytes are invalid, or come from a newer release.</exception>
    public static ObjectChanges ReadChanges(ref ByteReader reader)
    {
        byte flags = reader.Byte();
        if (flags == All)
        {
            return ObjectChanges.All;
        }

        if ((flags & Snapshots) != 0)
        {
            throw new MalformedDataException("a log entry changes snapshots, which this program does not know");
        }

        if ((flags & ~(Xattrs | Omap)) != 0)
        {
            throw new MalformedDataException($"changes of kind {flags}");
        }

        return new ObjectChanges(ReadRanges(ref reader), (flags & Xattrs) != 0, (flags & Omap) != 0);
    }

    /// <exception cref="MalformedDataException">The bytes are not a valid list of ranges.</exception>
    public static DataRange[] ReadRanges(ref ByteReader reader)
    {
        var data = new DataRange[reader.Count(RangesMax)];
        ulong end = 0;
        for (int i = 0; i < data.Length; i++)
        {
            ulong from = end + reader.VarUInt();
            ulong length = reader.VarUInt();
            data[i] = length == 0 ? new DataRange(from, DataRange.NoEnd) : new DataRange(from, from + length);
            if (from < end || data[i].To <= from)
            {
                throw new MalformedDataException("ranges are not in order");
            }

            end = data[i].To;
        }

        return data;
    }
}
