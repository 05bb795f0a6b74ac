namespace Cairn.Store.Devices;

/// <summary>
/// Tracks the free allocation units of a device as contiguous runs. It allocates first-fit, so a mostly empty store
/// stays at the start of the device.
/// </summary>
internal sealed class UnitAllocator
{
    private readonly SortedList<int, int> _countByStart = [];

    public UnitAllocator(int units)
    {
        AddRun(new AllocationUnitRange(0, units));
        Count = units;
    }

    public int Count { get; private set; }

    /// <summary>Marks a file's units as used. Returns false if one of them is already in use.</summary>
    public bool TryMarkUsed(AllocationUnitRange run)
    {
        int at = IndexOfRunAtOrBefore(run.Start);
        if (at < 0 || run.Count <= 0 || run.End > _countByStart.GetKeyAtIndex(at) + _countByStart.GetValueAtIndex(at))
        {
            return false;
        }

        var free = new AllocationUnitRange(_countByStart.GetKeyAtIndex(at), _countByStart.GetValueAtIndex(at));
        _countByStart.RemoveAt(at);
        AddRun(new AllocationUnitRange(free.Start, run.Start - free.Start));
        AddRun(new AllocationUnitRange(run.End, free.End - run.End));
        Count -= run.Count;
        return true;
    }

    /// <summary>Allocates units, in one run if possible. Returns null if there are not enough.</summary>
    public List<AllocationUnitRange>? Allocate(int count)
    {
        var allocated = new List<AllocationUnitRange>();
        while (count > 0)
        {
            if (FindRun(count) is not { } run)
            {
                allocated.ForEach(Release);
                return null;
            }

            TryMarkUsed(run);
            allocated.Add(run);
            count -= run.Count;
        }

        return allocated;
    }

    public void Release(AllocationUnitRange run)
    {
        Count += run.Count;
        int before = IndexOfRunAtOrBefore(run.Start);
        if (before >= 0 && _countByStart.GetKeyAtIndex(before) + _countByStart.GetValueAtIndex(before) == run.Start)
        {
            run = new AllocationUnitRange(
                _countByStart.GetKeyAtIndex(before),
                _countByStart.GetValueAtIndex(before) + run.Count
            );
            _countByStart.RemoveAt(before);
        }

        if (_countByStart.Remove(run.End, out int nextCount))
        {
            run = run with { Count = run.Count + nextCount };
        }

        AddRun(run);
    }

    private AllocationUnitRange? FindRun(int count)
    {
        AllocationUnitRange? largest = null;
        foreach ((int start, int length) in _countByStart)
        {
            if (length >= count)
            {
                return new AllocationUnitRange(start, count);
            }

            if (length > (largest?.Count ?? 0))
            {
                largest = new AllocationUnitRange(start, length);
            }
        }

        return largest;
    }

    private void AddRun(AllocationUnitRange run)
    {
        if (run.Count > 0)
        {
            _countByStart.Add(run.Start, run.Count);
        }
    }

    private int IndexOfRunAtOrBefore(int start)
    {
        int low = 0;
        int high = _countByStart.Count;
        while (low < high)
        {
            int middle = (low + high) / 2;
            if (_countByStart.GetKeyAtIndex(middle) <= start)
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
