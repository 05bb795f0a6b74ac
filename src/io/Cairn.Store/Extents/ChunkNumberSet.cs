namespace Cairn.Store.Extents;

/// <summary>
/// An ordered set of chunk numbers, stored as ranges. An object without gaps needs one range, regardless of its size.
/// </summary>
internal sealed class ChunkNumberSet
{
    private readonly List<NumberRange> _ranges = [];

    /// <summary>The empty set. It must not be modified.</summary>
    public static ChunkNumberSet Empty { get; } = new();

    public IReadOnlyList<NumberRange> Ranges => _ranges;

    public bool Contains(uint number)
    {
        int index = FindRange(number);
        return index >= 0 && number - _ranges[index].From < _ranges[index].Count;
    }

    /// <summary>Adds a number, which must not be in the set, and merges it with the ranges that it touches.</summary>
    public void Add(uint number)
    {
        int previous = FindRange(number);
        int next = previous + 1;
        bool joinsPrevious = previous >= 0 && _ranges[previous].End == number;
        bool joinsNext = next < _ranges.Count && _ranges[next].From == number + 1;
        if (joinsPrevious && joinsNext)
        {
            uint count = _ranges[previous].Count + 1 + _ranges[next].Count;
            _ranges[previous] = new NumberRange(_ranges[previous].From, count);
            _ranges.RemoveAt(next);
        }
        else if (joinsPrevious)
        {
            _ranges[previous] = new NumberRange(_ranges[previous].From, _ranges[previous].Count + 1);
        }
        else if (joinsNext)
        {
            _ranges[next] = new NumberRange(number, _ranges[next].Count + 1);
        }
        else
        {
            _ranges.Insert(next, new NumberRange(number, 1));
        }
    }

    /// <summary>Appends a range after all others.</summary>
    public void Append(uint from, uint count) => _ranges.Add(new NumberRange(from, count));

    /// <summary>Removes a number, which must be in the set.</summary>
    public void Remove(uint number)
    {
        int index = FindRange(number);
        (uint from, uint count) = _ranges[index];
        _ranges.RemoveAt(index);

        // The parts of the range after and before the number are put back, in that order, at the same index.
        uint countAfter = from + count - number - 1;
        if (countAfter > 0)
        {
            _ranges.Insert(index, new NumberRange(number + 1, countAfter));
        }

        if (number > from)
        {
            _ranges.Insert(index, new NumberRange(from, number - from));
        }
    }

    public IEnumerable<uint> EnumerateAll() => EnumerateRange(0, uint.MaxValue);

    /// <summary>
    /// Enumerates the numbers within the inclusive bounds. The set must not change during the enumeration.
    /// </summary>
    public IEnumerable<uint> EnumerateRange(uint first, uint last)
    {
        int firstRange = Math.Max(0, FindRange(first));
        for (int index = firstRange; index < _ranges.Count && _ranges[index].From <= last; index++)
        {
            uint start = Math.Max(first, _ranges[index].From);
            uint end = _ranges[index].End;
            for (uint number = start; number < end && number <= last; number++)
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

    /// <summary>Consecutive chunk numbers.</summary>
    public readonly record struct NumberRange(uint From, uint Count)
    {
        public uint End => From + Count;
    }
}
