using Cairn.Store.Devices;

namespace Cairn.Store.Segments;

/// <summary>
/// Tracks which slots of the data area are free, how many the file system has space for, and who may take the last
/// ones. Deletes and overwrites do not free slots, only cleaning does, so cleaning and destaging must still find free
/// slots when all other writes are rejected. Guarded by the store's lock.
/// </summary>
/// <param name="storage">The storage that holds the segment files.</param>
/// <param name="segmentBytes">The size of a segment.</param>
/// <param name="slotCount">
/// The planned number of slots. Fewer are available while other processes fill the file system.
/// </param>
/// <param name="otherBytes">The file system space that the WAL and index may still need.</param>
internal sealed class SlotPool(IBlockStorage storage, int segmentBytes, int slotCount, long otherBytes)
{
    private const int MaxCleaningSlots = 8;

    /// <summary>
    /// The cleaner works ahead by up to this many slots, so that it needs a checkpoint only for every few gigabytes.
    /// </summary>
    private const int MaxHeadroomSlots = 96;

    /// <summary>Beyond this many slots, the headroom grows more slowly, so that it stays within the store's reserve.</summary>
    private const int SmallStoreHeadroomSlots = 20;

    /// <summary>The number of free slots that are searched for one that has been written before.</summary>
    private const int MaxSearchedSlots = 256;

    /// <summary>The number of slots that only destaging and the cleaner may use, beyond the cleaner's own.</summary>
    private const int SlotsForDestaging = 1;

    /// <summary>
    /// The WAL gets no slot when only this many are free in addition to the cleaner's. It then uses dedicated files.
    /// </summary>
    private const int SlotsWithheldFromWal = 2;

    private readonly List<Segment> _segments = [];

    /// <summary>The free slots, apart from those that have never been used or are unallocated.</summary>
    private readonly SortedSet<int> _free = [];

    /// <summary>
    /// Slots whose files could not be allocated for lack of space. They are retried before new slots are used.
    /// </summary>
    private readonly SortedSet<int> _unallocated = [];

    private int _slotsAvailable = slotCount;

    /// <summary>
    /// The free space that the file system reported when it failed to allocate a segment. That space is unusable.
    /// </summary>
    private long _unusableBytes;

    public IReadOnlyList<Segment> All => _segments;

    /// <summary>The number of slots if the file system had space for all of them.</summary>
    public int PlannedSlots { get; } = slotCount;

    /// <summary>The current number of slots, which is lower than planned if the file system lacks space.</summary>
    public int SlotCount => _slotsAvailable;

    /// <summary>Whether other processes or the index have consumed space that was planned for segments.</summary>
    public bool IsLowOnSpace => _slotsAvailable < PlannedSlots;

    /// <summary>The number of slots that have a file or are in use.</summary>
    public int AllocatedSlots => _segments.Count - _unallocated.Count;

    /// <summary>The number of free slots, with or without a file.</summary>
    public int FreeSlots => _free.Count + _slotsAvailable - AllocatedSlots;

    /// <summary>The number of free slots that already have a file.</summary>
    public int FreeFiles => _free.Count;

    /// <summary>The size of the files of free slots that could be deleted without using the reserve.</summary>
    public long SpareBytes => (long)Math.Max(0, _free.Count - ReservedSlots) * segmentBytes;

    /// <summary>
    /// The number of slots that do not count as capacity, so that the cleaner can empty several between two
    /// checkpoints.
    /// </summary>
    public int SlotsForCleaning => Math.Clamp(_slotsAvailable / 16, 1, MaxCleaningSlots);

    /// <summary>The number of free slots that only the cleaner may use.</summary>
    public int CleanerSlots => Math.Min(SlotsForCleaning, 2);

    /// <summary>The number of free slots that only destaging and the cleaner may use.</summary>
    public int MaintenanceSlots => CleanerSlots + SlotsForDestaging;

    /// <summary>The WAL gets no slot when no more than this many are free.</summary>
    public int SlotsUnavailableToWal => CleanerSlots + SlotsWithheldFromWal;

    /// <summary>With fewer free slots than this, some writers get none.</summary>
    public int ReservedSlots => SlotsUnavailableToWal + 1;

    /// <summary>
    /// The number of slots that the cleaner keeps free beyond the reserve. The more slots are kept free, the fuller the
    /// others are, and the more cleaning costs.
    /// </summary>
    public int HeadroomSlots
    {
        get
        {
            int limit = Math.Clamp(_slotsAvailable / 40, SmallStoreHeadroomSlots, MaxHeadroomSlots);
            return Math.Clamp(_slotsAvailable / 12, 1, limit);
        }
    }

    public int FreeSlotsAtStartOfCleaning => ReservedSlots + HeadroomSlots;

    /// <summary>
    /// Whether the remaining free slots are reserved for destaging and cleaning, so that the WAL gets none.
    /// </summary>
    public bool HasNoSlotForWal => FreeSlots < ReservedSlots;

    /// <summary>The lowest slot that has no file.</summary>
    public int NextNewSlot => _unallocated.Count > 0 ? _unallocated.Min : _segments.Count;

    /// <summary>The lowest free slot that has a file, or else the next one that needs a file.</summary>
    public int LowestFreeSlot => _free.Count > 0 ? _free.Min : NextNewSlot;

    /// <summary>The highest free slot that has a file. There must be one.</summary>
    public int HighestFreeSlot => _free.Max;

    /// <summary>Those of the lowest free slots that have been written before.</summary>
    public IEnumerable<int> PrewrittenFreeSlots => _free.Take(MaxSearchedSlots).Where(slot => this[slot].IsPrewritten);

    /// <summary>
    /// The space for further segment files. Other processes may have taken it from a file system, and an index that has
    /// outgrown its share may have taken it from a device.
    /// </summary>
    private long FileSystemFreeBytes
    {
        get
        {
            long freeBytes = Math.Min(storage.FreeBytes - otherBytes, storage.UnallocatedBytes);
            return Math.Max(0, freeBytes);
        }
    }

    /// <summary>The segment in a slot. The pool grows to include the slot if necessary.</summary>
    public Segment this[int slot]
    {
        get
        {
            GrowToInclude(slot);
            return _segments[slot];
        }
    }

    /// <summary>Adds free slots until the pool includes this one.</summary>
    public void GrowToInclude(int slot)
    {
        while (_segments.Count <= slot)
        {
            _free.Add(_segments.Count);
            _segments.Add(new Segment(_segments.Count));
        }
    }

    /// <summary>Whether a slot is free beyond those that are reserved for more important streams.</summary>
    public bool HasSlotFor(AppendStream stream)
    {
        int reserved = stream switch
        {
            AppendStream.Bulk => MaintenanceSlots,
            AppendStream.Destage => CleanerSlots,
            _ => 0,
        };
        return FreeSlots > reserved;
    }

    /// <summary>Returns the lowest free slot that has not been written before, or else the next new one.</summary>
    public int FindUnwrittenSlot() => _free.FirstOrDefault(slot => !this[slot].IsPrewritten, defaultValue: NextNewSlot);

    /// <summary>Takes a slot out of the free ones, whether or not it has a file.</summary>
    public Segment Acquire(int slot)
    {
        Segment segment = this[slot];
        _free.Remove(slot);
        _unallocated.Remove(slot);
        return segment;
    }

    /// <summary>Adds a slot that has a file to the free ones.</summary>
    public void Release(Segment segment) => _free.Add(segment.Slot);

    /// <summary>Records that a free slot has no file of the full size.</summary>
    public void MarkUnallocated(Segment segment)
    {
        _free.Remove(segment.Slot);
        _unallocated.Add(segment.Slot);
    }

    /// <summary>
    /// Adjusts the number of slots to the free space of the file system, which is shared with other processes. A store
    /// that noticed only when a write failed would have accepted too much data and have no space left for cleaning.
    /// </summary>
    public void RefreshAvailableSlots()
    {
        long freeBytes = FileSystemFreeBytes;
        _unusableBytes = Math.Min(_unusableBytes, freeBytes);
        long additionalSlots = (freeBytes - _unusableBytes) / segmentBytes;
        _slotsAvailable = (int)Math.Min(PlannedSlots, AllocatedSlots + additionalSlots);
    }

    /// <summary>
    /// Records that the file system had no space for a slot's file. The store is limited to the existing files until
    /// the file system has more space.
    /// </summary>
    public void OnFileSystemFull()
    {
        _unusableBytes = FileSystemFreeBytes;
        RefreshAvailableSlots();
    }
}
