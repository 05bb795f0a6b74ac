using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Recovery;

/// <summary>
/// Distinguishes data from holes in a push. If zeroes were stored where the sender has holes, the replica would use
/// more space than the others and report more changes between snapshots. Zeroes that the sender has stored stay
/// allocated, because they may be there to reserve space.
/// </summary>
internal static class PushExtentMapper
{
    /// <summary>Finds the ranges within these parts where a head or clone has data rather than holes.</summary>
    public static IReadOnlyList<DataRange> FindDataExtents(PgContext pg, ObjectId state, IReadOnlyList<DataPart> parts)
    {
        IEnumerable<StoredRange> allocated = parts.SelectMany(p =>
            pg.Catalog.ListAllocatedRanges(pg.Id, state, p.Offset, (ulong)p.Bytes.Length)
        );
        return [.. StoredRange.Merge(allocated).Select(static r => new DataRange(r.Offset, r.End))];
    }

    /// <summary>Adds the writes for one part of a push, and leaves holes where the sender has them.</summary>
    /// <param name="isOverwrite">Whether the push overwrites an older version.</param>
    public static void AddWrites(StoreTransaction transaction, Push push, DataPart part, bool isOverwrite)
    {
        IReadOnlyList<DataRange> extents = push.Extents;
        ulong writtenUpTo = part.Offset;
        ulong partEnd = part.Offset + (ulong)part.Bytes.Length;

        // The extents are the sorted ranges in which the sender has data. Each one that overlaps the part is written,
        // after the gap before it.
        int firstExtent = FindFirstEndingAfter(extents, writtenUpTo);
        for (int i = firstExtent; i < extents.Count && extents[i].From < partEnd; i++)
        {
            ulong dataFrom = Math.Max(writtenUpTo, extents[i].From);
            ulong dataTo = Math.Min(partEnd, extents[i].To);
            AddHole(transaction, push.Object, part, new DataRange(writtenUpTo, dataFrom), isOverwrite);
            transaction.Add(new WriteData(push.Object, dataFrom, Slice(part, dataFrom, dataTo)));
            writtenUpTo = dataTo;
        }

        AddHole(transaction, push.Object, part, new DataRange(writtenUpTo, partEnd), isOverwrite);
    }

    /// <summary>Adds what is needed for a range of a part in which the sender has a hole.</summary>
    private static void AddHole(
        StoreTransaction transaction,
        ObjectId id,
        DataPart part,
        DataRange hole,
        bool isOverwrite
    )
    {
        ReadOnlyMemory<byte> bytes = Slice(part, hole.From, hole.To);
        if (bytes.Span.ContainsAnyExcept((byte)0))
        {
            // The bytes may have been read before the range was zeroed. A later part of the push then zeroes them.
            transaction.Add(new WriteData(id, hole.From, bytes));
        }
        else if (isOverwrite && !bytes.IsEmpty)
        {
            // Only an older version can have data here. In a new object, the range is already a hole.
            transaction.Add(new ZeroData(id, hole.From, hole.Length));
        }
    }

    /// <summary>Returns the bytes of a part between two offsets in the object.</summary>
    private static ReadOnlyMemory<byte> Slice(DataPart part, ulong from, ulong to) =>
        part.Bytes[(int)(from - part.Offset)..(int)(to - part.Offset)];

    /// <summary>Returns the index of the first range that ends after an offset.</summary>
    private static int FindFirstEndingAfter(IReadOnlyList<DataRange> ranges, ulong offset)
    {
        int low = 0;
        int high = ranges.Count;
        while (low < high)
        {
            int middle = (low + high) / 2;
            if (ranges[middle].To <= offset)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return low;
    }
}
