namespace Cairn.Volumes.Extents;

/// <summary>An immutable set of byte ranges in a volume, sorted and non-adjacent.</summary>
internal sealed class RangeSet
{
    /// <summary>Creates the union of ranges, which may be empty, unsorted or overlapping.</summary>
    public RangeSet(IEnumerable<VolumeRange> ranges)
    {
        List<VolumeRange> merged = [];
        foreach (VolumeRange range in ranges.Where(static r => !r.IsEmpty).OrderBy(static r => r.Start))
        {
            if (merged.Count > 0 && merged[^1].End >= range.Start)
            {
                VolumeRange last = merged[^1];
                merged[^1] = new VolumeRange(last.Start, Math.Max(last.End, range.End));
            }
            else
            {
                merged.Add(range);
            }
        }

        Ranges = merged;
    }

    public IReadOnlyList<VolumeRange> Ranges { get; }

    public bool IsEmpty => Ranges.Count == 0;

    public long Length => Ranges.Sum(static r => r.Length);

    /// <summary>Returns the bytes that are in both sets.</summary>
    public RangeSet Intersect(RangeSet other)
    {
        List<VolumeRange> common = [];
        int index = 0;
        int otherIndex = 0;
        while (index < Ranges.Count && otherIndex < other.Ranges.Count)
        {
            VolumeRange range = Ranges[index];
            VolumeRange otherRange = other.Ranges[otherIndex];

            // If the two do not overlap, the result is an empty range, which the constructor drops.
            long start = Math.Max(range.Start, otherRange.Start);
            long end = Math.Min(range.End, otherRange.End);
            common.Add(new VolumeRange(start, end));

            // A range that ends here cannot overlap any later range of the other set.
            if (range.End == end)
            {
                index++;
            }

            if (otherRange.End == end)
            {
                otherIndex++;
            }
        }

        return new RangeSet(common);
    }

    /// <summary>Returns the bytes that are in this set but not in the other.</summary>
    public RangeSet Except(RangeSet other)
    {
        // Both sets are sorted, so one pass over each suffices. Where nothing remains, the loop adds a range that does
        // not end after its start, and the constructor drops it as empty.
        List<VolumeRange> remaining = [];
        int otherIndex = 0;
        foreach (VolumeRange range in Ranges)
        {
            // What remains of a range is the gap before each excluded range, and the rest after the last one.
            long position = range.Start;
            while (otherIndex < other.Ranges.Count && other.Ranges[otherIndex].Start < range.End)
            {
                VolumeRange excluded = other.Ranges[otherIndex];
                remaining.Add(new VolumeRange(position, excluded.Start));
                position = Math.Max(position, excluded.End);
                if (position >= range.End)
                {
                    break; // The excluded range may also overlap the next range of this set.
                }

                otherIndex++;
            }

            remaining.Add(new VolumeRange(position, range.End));
        }

        return new RangeSet(remaining);
    }
}
