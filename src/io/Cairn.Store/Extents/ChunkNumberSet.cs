namespace Cairn.Store.Extents;

/// <summary>
/// An ordered set of chunk numbers, stored as ranges. An object without gaps needs one range, regardless of its size.
/// </summary>
internal sealed class ChunkNumberSet
{
    private readonly List<(uint From, uint Count)> _ranges = [];

    /// <summary>The empty set. It must not be modified.</summary>
    public static ChunkNumberSet Empty { get; } = new();

    public IReadOnlyList<(uint From, uint Count)> Ranges => _ranges;

    public bool Contains(uint number)
    {
        int at = FindRange(number);
        return at >= 0 && number - _ranges[at].From < _ranges[at].Count;
    }

    /// <summary>Adds a number, which must not be in the set.</summary>
    public void Add(uint number)
    {
        int at = FindRange(number);
        bool joinsBefore = at >= 0 && _ranges[at].From + _ranges[at].Count == number;
        bool joinsAfter = at + 1 < _ranges.Count && _ranges[at + 1].From == number + 1;
        if (joinsBefore && joinsAfter)
        {
            _ranges[at] = (_ranges[at].From, _ranges[at].Count + 1 + _ranges[at + 1].Count);
            _ranges.RemoveAt(at + 1);
        }
        else if (joinsBefore)
        {
            _ranges[at] = (_ranges[at].From, _ranges[at].Count + 1);
        }
        else if (joinsAfter)
        {
            _ranges[at + 1] = (number, _ranges[at + 1].Count + 1);
        }
        else
        {
            _ranges.Insert(at + 1, (number, 1));
        }
    }

    /// <summary>Appends a range after all others.</summary>
    public void Append(uint from, uint count) => _ranges.Add((from, count));

    /// <summary>Removes a number, which must be in the set.</summary>
    public void Remove(uint number)
    {
        int at = FindRange(number);
        (uint from, uint count) = _ranges[at];
        _ranges.RemoveAt(at);
        uint after = from + count - number - 1;
        if (after > 0)
        {
            _ranges.Insert(at, (number + 1, after));
        }

        if (number > from)
        {
            _ranges.Insert(at, (from, number - from));
        }
    }

    public IEnumerable<uint> EnumerateAll() => EnumerateRange(0, uint.MaxValue);

    /// <summary>
    /// Enumerates the numbers within the inclusive bounds. The set must not change during the enumeration.
    /// </summary>
    public IEnumerable<uint> EnumerateRange(uint first, uint last)
    {
        for (int at = Math.Max(0, FindRange(first)); at < _ranges.Count && _ranges[at].From <= last; at++)
        {
            uint end = _ranges[at].From + _ranges[at].Count;
            for (uint number = Math.Max(first, _ranges[at].From); number < end && number <= last; number++)
            {
                yield return number;
            }
        }
    }

    /// <summary>Returns the index of the last range that starts at or before the number, or -1.</summary>
    private int FindRange(uint number)
    {
        int low = 0;
        int high = _ranges.Count;
        while (low < high)
        {
            int middle = (low + high) / 2;
            if (_ranges[middle].From <= number)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return low - 1;
    }
}
