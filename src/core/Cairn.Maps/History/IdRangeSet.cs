using System.Collections.Immutable;
using Cairn.Maps.Codecs;

namespace Cairn.Maps.History;

/// <summary>
/// A set of IDs stored as ranges. Pool IDs are assigned in ascending order, so the removed pools form at most one more
/// range than there are remaining pools.
/// </summary>
public sealed class IdRangeSet
{
    private IdRangeSet(ImmutableArray<(long First, long Last)> all) => All = all;

    public static IdRangeSet None { get; } = new([]);

    /// <summary>The ranges, in ascending order and with gaps between them.</summary>
    public ImmutableArray<(long First, long Last)> All { get; }

    public bool Contains(long id)
    {
        foreach ((long first, long last) in All)
        {
            if (id <= last)
            {
                return id >= first;
            }
        }

        return false;
    }

    /// <summary>Returns the set with one more ID, which is merged with the ranges that are adjacent to it.</summary>
    public IdRangeSet Add(long id)
    {
        if (Contains(id))
        {
            return this;
        }

        ImmutableArray<(long First, long Last)> ranges = All;
        int index = CountRangesBelow(id);

        // Adjacent ranges are removed, and the new range is extended to cover them.
        long last = id;
        bool touchesNextRange = index < ranges.Length && ranges[index].First == id + 1;
        if (touchesNextRange)
        {
            last = ranges[index].Last;
            ranges = ranges.RemoveAt(index);
        }

        long first = id;
        bool touchesPreviousRange = index > 0 && ranges[index - 1].Last == id - 1;
        if (touchesPreviousRange)
        {
            index--;
            first = ranges[index].First;
            ranges = ranges.RemoveAt(index);
        }

        return new IdRangeSet(ranges.Insert(index, (first, last)));
    }

    /// <summary>Counts the ranges that end below an ID, which is the index at which a range for it belongs.</summary>
    private int CountRangesBelow(long id)
    {
        ImmutableArray<(long First, long Last)> ranges = All;
        int count = 0;
        while (count < ranges.Length && ranges[count].Last < id)
        {
            count++;
        }

        return count;
    }

    internal IEnumerable<long> ToWire() => All.SelectMany(static r => new[] { r.First, r.Last });

    /// <summary>Decodes a flat list that has the first and the last ID of each range.</summary>
    /// <exception cref="MapFormatException">The bounds do not form ascending ranges.</exception>
    internal static IdRangeSet FromWire(IReadOnlyList<long> bounds)
    {
        if (bounds.Count == 0)
        {
            return None;
        }

        var ranges = ImmutableArray.CreateBuilder<(long First, long Last)>(bounds.Count / 2);
        for (int i = 0; i < bounds.Count; i += 2)
        {
            if (!IsValidRangeAt(bounds, i))
            {
                throw new MapFormatException($"invalid pool ID ranges: {string.Join(", ", bounds)}");
            }

            ranges.Add((bounds[i], bounds[i + 1]));
        }

        return new IdRangeSet(ranges.MoveToImmutable());
    }

    /// <summary>Whether a complete range starts at an index of the list, with a gap after the previous range.</summary>
    private static bool IsValidRangeAt(IReadOnlyList<long> bounds, int index)
    {
        if (index + 1 >= bounds.Count)
        {
            return false;
        }

        long first = bounds[index];
        long last = bounds[index + 1];
        bool hasGapAfterPrevious = index == 0 || bounds[index - 1] < first - 1;
        return first <= last && hasGapAfterPrevious;
    }
}
