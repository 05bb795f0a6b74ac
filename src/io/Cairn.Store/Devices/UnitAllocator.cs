using Cairn.Common;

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

    /// <summary>The number of free units.</summary>
    public int Count { get; private set; }

    /// <summary>Marks a file's units as used. Returns false if one of them is already in use.</summary>
    public bool TryMarkUsed(AllocationUnitRange run)
    {
        // The units are free only if one free run contains all of them.
        int index = IndexOfRunAtOrBefore(run.Start);
        if (index < 0 || run.Count <= 0)
        {
            return false;
        }

        AllocationUnitRange free = GetRun(index);
        if (run.End > free.End)
        {
            return false;
        }

        // The parts of the free run before and after the used units remain free.
        _countByStart.RemoveAt(index);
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
            // If no free run is large enough, the largest one is taken, and the search is repeated for the rest.
            AllocationUnitRange? found = FindRun(count);
            if (found is null)
            {
                ReleaseAll(allocated);
                return null;
            }

            AllocationUnitRange run = found.Value;
            bool wasFree = TryMarkUsed(run);
            Invariant.Require(
                wasFree,
                $"the units from {run.Start} to {run.End} must be free before they are allocated"
            );
            allocated.Add(run);
            count -= run.Count;
        }

        return allocated;
    }

    public void ReleaseAll(List<AllocationUnitRange> runs)
    {
        foreach (AllocationUnitRange run in runs)
        {
            Release(run);
        }
    }

    /// <summary>Marks a run of allocation units as free, and merges it with the free runs on either side.</summary>
    public void Release(AllocationUnitRange run)
    {
        int lastIndex = IndexOfRunAtOrBefore(run.End - 1);
        bool overlapsFreeRun = lastIndex >= 0 && GetRun(lastIndex).End > run.Start;
        Invariant.Require(
            !overlapsFreeRun,
            $"the units from {run.Start} to {run.End} must be in use before they are released"
        );

        Count += run.Count;
        run = AbsorbPreviousFreeRun(run);
        run = AbsorbNextFreeRun(run);
        AddRun(run);
    }

    private AllocationUnitRange AbsorbPreviousFreeRun(AllocationUnitRange run)
    {
        int previousIndex = IndexOfRunAtOrBefore(run.Start);
        if (previousIndex < 0 || GetRun(previousIndex).End != run.Start)
        {
            return run;
        }

        AllocationUnitRange previous = GetRun(previousIndex);
        _countByStart.RemoveAt(previousIndex);
        return previous with { Count = previous.Count + run.Count };
    }

    private AllocationUnitRange AbsorbNextFreeRun(AllocationUnitRange run)
    {
        if (!_countByStart.Remove(run.End, out int nextCount))
        {
            return run;
        }

        return run with
        {
            Count = run.Count + nextCount,
        };
    }

    /// <summary>Finds the first place with this many contiguous free units, or else the largest free run.</summary>
    /// <returns>Null if no unit is free.</returns>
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

    private AllocationUnitRange GetRun(int index) =>
        new(_countByStart.GetKeyAtIndex(index), _countByStart.GetValueAtIndex(index));

    private void AddRun(AllocationUnitRange run)
    {
        if (run.Count > 0)
        {
            _countByStart.Add(run.Start, run.Count);
        }
    }

    /// <summary>Returns the index of the last free run that starts at or before this unit, or -1.</summary>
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
