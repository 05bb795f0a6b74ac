namespace Cairn.Store.Segments;

/// <summary>
/// Decides which free slots get their files ahead of time, so that writers do not have to wait for the file system. It
/// has no state of its own. Slots are acquired under the store's lock, and their files are prepared without it.
/// </summary>
internal sealed class SegmentPreallocator(SegmentTable segments)
{
    /// <summary>
    /// The number of free slots whose files are preallocated while most of the store is free. Other processes may fill
    /// the file system, and the WAL, destaging and cleaning need one slot each.
    /// </summary>
    private const int PreallocatedSlots = 3;

    /// <summary>
    /// Adding files rewrites the file table of a device. This fraction of them is added at a time, which keeps the cost
    /// for each constant, and leaves enough of them ready that no writer has to do it under the lock.
    /// </summary>
    private const int PreallocationDivisor = 4096;

    /// <summary>
    /// The minimum number of segments pre-zeroed for the WAL while the disk is idle. The WAL fills this many between
    /// two checkpoints.
    /// </summary>
    private const int MinPrezeroedSegments = 8;

    private const long MaxPrezeroedBytes = 4L << 30;

    private readonly SlotPool _slots = segments.Slots;

    /// <summary>
    /// Whether a file should be preallocated for a free slot. While other processes are filling the file system, the
    /// files for cleaning and destaging are allocated early, before that space is also gone.
    /// </summary>
    public bool NeedsPreallocation
    {
        get
        {
            if (!segments.HasOpenSegment || _slots.AllocatedSlots >= _slots.SlotCount)
            {
                return false;
            }

            if (_slots.IsLowOnSpace)
            {
                return _slots.FreeFiles < _slots.MaintenanceSlots;
            }

            bool isMostlyFree = _slots.FreeSlots > _slots.SlotCount / 2;
            int minFreeFiles = isMostlyFree ? PreallocatedSlots : 1;
            int wantedFreeFiles = minFreeFiles + (_slots.AllocatedSlots / PreallocationDivisor);
            return _slots.FreeFiles < wantedFreeFiles && _slots.FreeSlots > _slots.CleanerSlots + 1;
        }
    }

    /// <summary>
    /// Acquires the slots whose files should be preallocated now, if any. The caller calls
    /// <see cref="SegmentFiles.Preallocate"/> without the lock, and then returns each slot with
    /// <see cref="SegmentTable.ReturnSlot"/>.
    /// </summary>
    public Segment[] AcquireForPreallocation()
    {
        _slots.RefreshAvailableSlots();
        if (!NeedsPreallocation)
        {
            return [];
        }

        int batchSize = 1 + (_slots.AllocatedSlots / PreallocationDivisor);
        int count = Math.Min(batchSize, _slots.SlotCount - _slots.AllocatedSlots);
        var acquired = new Segment[count];
        for (int i = 0; i < count; i++)
        {
            acquired[i] = _slots.Acquire(_slots.NextNewSlot);
        }

        return acquired;
    }

    /// <summary>
    /// Acquires a free slot (the place for one data file) that should be filled with zeroes now, so that the WAL need
    /// not do it later. The caller calls <see cref="SegmentFiles.PrepareForWal"/> without the lock, and then returns
    /// the slot.
    /// </summary>
    /// <returns>The slot, or null if enough are ready.</returns>
    public Segment? AcquireForPrezeroing()
    {
        _slots.RefreshAvailableSlots();
        int wantedSlots = GetWantedPrezeroedSlots();

        // A free slot is ready if it is prewritten, which means that its entire file has been written before. Counting
        // stops at the wanted number, so equality means that there are enough.
        int readySlots = _slots.PrewrittenFreeSlots.Take(wantedSlots).Count();
        if (readySlots == wantedSlots)
        {
            return null;
        }

        // Some free slots are reserved for destaging and cleaning. Another is prepared only if more than those remain.
        int otherFreeSlots = _slots.FreeSlots - readySlots;
        if (otherFreeSlots <= _slots.SlotsUnavailableToWal)
        {
            return null;
        }

        int slot = _slots.FindUnwrittenSlot();
        return _slots.Acquire(slot);
    }

    /// <summary>The target is twice the number of slots in use, up to an eighth of all slots.</summary>
    private int GetWantedPrezeroedSlots()
    {
        int usedSlots = _slots.SlotCount - _slots.FreeSlots;
        int targetSlots = Math.Max(MinPrezeroedSegments, 2 * usedSlots);
        int maxSlots = (int)Math.Min(_slots.SlotCount / 8, MaxPrezeroedBytes / segments.SegmentBytes);
        return Math.Min(targetSlots, maxSlots);
    }
}
