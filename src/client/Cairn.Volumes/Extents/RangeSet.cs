namespace Cairn.Volumes.Extents;

/// <summary>An immutable set of byte ranges in a volume, sorted and non-adjacent.</summary>
internal sealed class RangeSet
{
    public RangeSet(IEnumerable<(long Start, long End)> ranges)
    {
        List<(long Start, long End)> joined = [];
        foreach ((long start, long end) in ranges.Where(static r => r.Start < r.End).OrderBy(static r => r.Start))
        {
            if (joined.Count > 0 && joined[^1].End >= start)
            {
                joined[^1] = (joined[^1].Start, Math.Max(joined[^1].End, end));
            }
            else
            {
                joined.Add((start, end));
            }
        }

        Ranges = joined;
    }

    public IReadOnlyList<(long Start, long End)> Ranges { get; }

    public bool IsEmpty => Ranges.Count == 0;

    public long Length => Ranges.Sum(static r => r.End - r.Start);

    /// <summary>Returns the intersection.</summary>
    public RangeSet Intersect(RangeSet other)
    {
        List<(long, long)> common = [];
        for (int i = 0, k = 0; i < Ranges.Count && k < other.Ranges.Count; )
        {
            (long Start, long End) a = Ranges[i];
            (long Start, long End) b = other.Ranges[k];
            // If the two do not overlap, this range is empty and is dropped.
            common.Add((Math.Max(a.Start, b.Start), Math.Min(a.End, b.End)));
            i += a.End <= b.End ? 1 : 0;
            k += b.End <= a.End ? 1 : 0;
        }

        return new RangeSet(common);
    }

    /// <summary>Returns the bytes that are in this set but not in the other.</summary>
    public RangeSet Except(RangeSet other)
    {
        List<(long, long)> rest = [];
        int k = 0;
        foreach ((long start, long end) in Ranges)
        {
            long at = start;
            for (; k < other.Ranges.Count && other.Ranges[k].Start < end; k++)
            {
                rest.Add((at, other.Ranges[k].Start));
                at = Math.Max(at, other.Ranges[k].End);
                if (at >= end)
                {
                    break; // It may also overlap the next range.
                }
            }

            rest.Add((at, end));
        }

        return new RangeSet(rest);
    }
}
