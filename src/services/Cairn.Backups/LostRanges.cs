namespace Cairn.Backups;

/// <summary>The ranges of a volume that a restore has skipped because their data is damaged. Thread-safe.</summary>
public sealed class LostRanges
{
    private readonly Lock _lock = new();
    private readonly List<LostRange> _ranges = [];

    /// <summary>Returns the ranges so far in ascending order. Adjacent ones with the same cause are joined.</summary>
    public IReadOnlyList<LostRange> ToList()
    {
        LostRange[] sorted;
        lock (_lock)
        {
            sorted = [.. _ranges.OrderBy(static range => range.Offset)];
        }

        List<LostRange> joined = [];
        foreach (LostRange range in sorted)
        {
            LostRange? previous = joined.LastOrDefault();
            if (
                previous is not null
                && previous.Offset + previous.Length == range.Offset
                && previous.Cause == range.Cause
            )
            {
                joined[^1] = previous with { Length = previous.Length + range.Length };
            }
            else
            {
                joined.Add(range);
            }
        }

        return joined;
    }

    internal void Add(LostRange range)
    {
        lock (_lock)
        {
            _ranges.Add(range);
        }
    }
}

/// <summary>A range that reads as zeros after a restore, although it may have had data.</summary>
/// <param name="Offset">Its start in the volume, in bytes.</param>
/// <param name="Length">Its length in bytes.</param>
/// <param name="Cause">Which file of the target is missing or corrupt.</param>
public sealed record LostRange(long Offset, long Length, string Cause);
