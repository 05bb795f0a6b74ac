using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Recovery;

/// <summary>
/// What of a push is data, and what are holes. If zeroes were stored where the sender has holes, a copy would take more room than the
/// others, and tell of more changes between snapshots. What is stored as zeroes stays stored: room was reserved so.
/// </summary>
internal static class PushedExtents
{
    /// <summary>The ranges within these parts where a state has data rather than holes.</summary>
    public static IReadOnlyList<DataRange> Find(PgContext pg, ObjectId state, IReadOnlyList<DataPart> parts)
    {
        IEnumerable<StoredRange> all = parts.SelectMany(
            p => pg.Catalog.ListData(pg.Id, state, p.Offset, (ulong)p.Bytes.Length));
        return [.. StoredRange.Join(all).Select(static r => new DataRange(r.Offset, r.End))];
    }

    /// <param name="isOver">Whether the push overwrites an older version.</param>
    public static void Add(StoreTransaction transaction, Push push, DataPart part, bool isOver)
    {
        IReadOnlyList<DataRange> extents = push.Extents;
        ulong at = part.Offset, end = at + (ulong)part.Bytes.Length;
        for (int i = FirstBehind(extents, at); i < extents.Count && extents[i].From < end; i++)
        {
            (ulong from, ulong to) = (Math.Max(at, extents[i].From), Math.Min(end, extents[i].To));
            AddBeside(at, from);
            transaction.Add(new WriteData(push.Object, from, Slice(from, to)));
            at = to;
        }

        AddBeside(at, end);

        // Outside the extents, non-zero bytes are still written. They may have been read before the range was zeroed, and in that case a
        // later part of the push zeroes them.
        void AddBeside(ulong from, ulong to)
        {
            ReadOnlyMemory<byte> bytes = Slice(from, to);
            if (bytes.Span.ContainsAnyExcept((byte)0))
            {
                transaction.Add(new WriteData(push.Object, from, bytes));
            }
            else if (isOver && from < to)
            {
                transaction.Add(new ZeroData(push.Object, from, to - from)); // In a new object zeroes are holes.
            }
        }

        ReadOnlyMemory<byte> Slice(ulong from, ulong to) => part.Bytes[(int)(from - part.Offset)..(int)(to - part.Offset)];
    }

    /// <summary>The index of the first range that ends after an offset.</summary>
    private static int FirstBehind(IReadOnlyList<DataRange> ranges, ulong offset)
    {
        int low = 0, high = ranges.Count;
        while (low < high)
        {
            int middle = (low + high) / 2;
            (low, high) = ranges[middle].To <= offset ? (middle + 1, high) : (low, middle);
        }

        return low;
    }
}
