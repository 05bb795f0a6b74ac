using System.Globalization;
using Cairn.Common;
using Cairn.Store.Devices;
using Cairn.Store.Extents;

namespace Cairn.Store.Segments;

/// <summary>
/// The data area of a store: slots of equal size, each either free or holding a segment. The table controls access to
/// the last free slots. Deletes and overwrites do not free slots, only cleaning does, so cleaning and destaging must
/// still find free slots when all other writes are rejected. Guarded by the store's lock.
/// </summary>
/// <param name="storage">The storage that holds the segment files.</param>
/// <param name="segmentBytes">The size of a segment.</param>
/// <param name="slotCount">
/// The planned number of slots. Fewer are available while other processes fill the file system.
/// </param>
/// <param name="otherBytes">The file system space that the WAL and index may still need.</param>
internal sealed class SegmentTable(IBlockStorage storage, int segmentBytes, int slotCount, long otherBytes)
    : IDisposable
{
    public const string DirectoryName = "data";

    private const int MaxCleaningSlots = 8;

    /// <summary>
    /// The cleaner works ahead by up to this many slots, so that it needs a checkpoint only for every few gigabytes.
    /// </summary>
    private const int MaxHeadroomSlots = 96;

    /// <summary>The number of free slots that are searched for one that has been written before.</summary>
    private const int MaxSearchedSlots = 256;

    /// <summary>The number of slots reserved for destaging and the cleaner.</summary>
    private const int SlotsForDestaging = 1;

    /// <summary>
    /// The WAL gets no slot when only this many are free in addition to the cleaner's. It then uses dedicated files.
    /// </summary>
    private const int SlotsWithheldFromWal = 2;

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

    /// <summary>
    /// The number of dead segments that justifies a checkpoint to free them. At 32 MiB each, they equal the WAL volume
    /// between two checkpoints.
    /// </summary>
    private const int DeadSegmentThreshold = 8;

    /// <summary>The slots of the current and the next WAL file, which no checkpoint releases.</summary>
    private const int ActiveWalSlots = 2;

    private readonly List<Segment> _segments = [];

    /// <summary>The free slots, apart from those that have never been used or are unallocated.</summary>
    private readonly SortedSet<int> _free = [];

    /// <summary>
    /// Slots whose files could not be allocated for lack of space. They are retried before new slots are used.
    /// </summary>
    private readonly SortedSet<int> _unallocated = [];

    /// <summary>The segment that each <see cref="AppendStream"/> is appending to, if any.</summary>
    private readonly Segment?[] _open = new Segment?[Enum.GetValues<AppendStream>().Length];
    private int _slotsAvailable = slotCount;

    /// <summary>
    /// The free space that the file system reported when it failed to allocate a segment. That space is unusable.
    /// </summary>
    private long _unusableBytes;

    /// <summary>The sealed segments without live data, which the next checkpoint frees.</summary>
    private readonly HashSet<Segment> _empty = [];

    /// <summary>The segments in the state <see cref="SegmentState.Dead"/>.</summary>
    private readonly List<Segment> _dead = [];

    /// <summary>The segments in the state <see cref="SegmentState.Wal"/>.</summary>
    private readonly HashSet<Segment> _inWal = [];

    /// <summary>Whether startup has determined which slots are free.</summary>
    private bool _isLoaded;

    public int SegmentBytes => segmentBytes;

    /// <summary>
    /// The number of slots that do not count as capacity, so that the cleaner can empty several between two
    /// checkpoints.
    /// </summary>
    public int SlotsForCleaning => Math.Clamp(_slotsAvailable / 16, 1, MaxCleaningSlots);

    /// <summary>
    /// How far the cleaner is behind: at most 0 if enough slots are free or will be after the next checkpoint, and 1 if
    /// only the reserved ones are.
    /// </summary>
    public double CleanerLag =>
        (double)(FreeSlotsAtStartOfCleaning - FreeSlots - _empty.Count - _dead.Count) / HeadroomSlots;

    public int FreeSlotsAtStartOfCleaning => ReservedSlots + HeadroomSlots;

    /// <summary>The number of slots if the file system had space for all of them.</summary>
    public int PlannedSlots { get; } = slotCount;

    /// <summary>Whether other processes have consumed file system space that was planned for this store.</summary>
    public bool IsLowOnSpace => _slotsAvailable < PlannedSlots;

    /// <summary>
    /// Whether the remaining free slots are reserved for destaging and cleaning, so that the WAL gets none.
    /// </summary>
    public bool HasNoSlotForWal => FreeSlots < ReservedSlots;

    /// <summary>The current number of slots, which is lower than planned if the file system lacks space.</summary>
    public int SlotCount => _slotsAvailable;

    public long LiveBytes { get; private set; }

    public int FreeSlots => _free.Count + _slotsAvailable - AllocatedSlots;

    /// <summary>The number of bytes that can still be appended across all streams.</summary>
    public long FreeBytes
    {
        get
        {
            long bytes = (long)FreeSlots * segmentBytes;
            foreach (Segment? open in _open)
            {
                if (open is not null)
                {
                    bytes += segmentBytes - open.WriteOffset;
                }
            }

            return bytes;
        }
    }

    /// <summary>The size of the files of free slots that could be deleted without using the reserve.</summary>
    public long SpareBytes => (long)Math.Max(0, _free.Count - ReservedSlots) * segmentBytes;

    public IReadOnlyList<Segment> All => _segments;

    /// <summary>The number of unreferenced bytes in used slots, which cleaning would reclaim.</summary>
    public long GarbageBytes => ((long)_slotsAvailable - FreeSlots) * segmentBytes - LiveBytes;

    /// <summary>The segment in a slot. The table grows to include the slot if necessary.</summary>
    public Segment this[int slot]
    {
        get
        {
            GrowToInclude(slot);
            return _segments[slot];
        }
    }

    /// <summary>Reserves a range for an append.</summary>
    /// <returns>The range, or null if no slot is free for this stream.</returns>
    /// <exception cref="DiskFullException">
    /// The file system has no space for a new segment. The slot count has been reduced.
    /// </exception>
    public (Segment Segment, int Position)? TryAllocate(AppendStream stream, int bytes)
    {
        Invariant.Require(bytes <= segmentBytes);
        Segment? open = _open[(int)stream];
        if (open is not null && open.WriteOffset + bytes > segmentBytes)
        {
            Seal(open);
            open = null;
            _open[(int)stream] = null;
        }

        if (open is null)
        {
            open = TryOpenSegment(stream);
            if (open is null)
            {
                return null;
            }

            _open[(int)stream] = open;
        }

        int position = open.WriteOffset;
        open.WriteOffset += AlignedBuffer.RoundUp(bytes);
        return (open, position);
    }

    /// <summary>Returns the size of the largest append that still fits in the stream's open segment.</summary>
    public int GetRemainingBytes(AppendStream stream)
    {
        Segment? open = _open[(int)stream];
        if (open is null || open.WriteOffset >= segmentBytes)
        {
            return segmentBytes; // The next append opens a new segment.
        }

        return segmentBytes - open.WriteOffset;
    }

    /// <summary>
    /// Adds the bytes of an extent to the live count, or subtracts them. Unreferenced bytes in its blocks are not
    /// counted, since the cleaner does not move them.
    /// </summary>
    public Segment AdjustLiveBytes(int slot, long bytes)
    {
        Segment segment = this[slot];
        segment.LiveBytes += bytes;
        LiveBytes += bytes;
        Invariant.Require(segment.LiveBytes >= 0, "the live byte count of a segment is negative");

        bool isEmpty = segment.LiveBytes == 0;
        bool wasEmpty = segment.LiveBytes == bytes;
        if (segment.State == SegmentState.Sealed && (isEmpty || wasEmpty))
        {
            // Sealing the segment again updates the set of empty segments.
            Seal(segment);
        }

        return segment;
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
    /// Marks the segments that the index and the WAL reference as in use, and all others as free. Called at startup.
    /// </summary>
    public void RebuildSegmentStates()
    {
        HashSet<int> slotsWithFiles = ListSlotsWithFiles();
        foreach (int slot in slotsWithFiles)
        {
            GrowToInclude(slot);
        }

        foreach (Segment segment in _segments.Where(static s => s.State == SegmentState.Free))
        {
            if (segment.LiveBytes > 0)
            {
                RetainForReplay(segment.Slot);
            }
            else if (!slotsWithFiles.Contains(segment.Slot) || !IsFullyAllocated(segment.Slot))
            {
                MarkUnallocated(segment);
            }
        }

        RefreshAvailableSlots();
        _isLoaded = true;
    }

    /// <summary>Protects a slot until the next checkpoint, because a transaction in the WAL refers to it.</summary>
    public void RetainForReplay(int slot)
    {
        if (this[slot].State == SegmentState.Free)
        {
            Segment segment = Acquire(slot);
            Seal(segment);
        }
    }

    /// <summary>
    /// Marks unreferenced segments as dead. They become free once a checkpoint that begins after this call is durable;
    /// see <see cref="FreeDeadSegments"/>.
    /// </summary>
    public void MarkDeadSegments(ulong checkpoint)
    {
        Segment[] unreferenced = [.. _empty.Where(static s => s.Pending.Count == 0)];
        foreach (Segment segment in unreferenced)
        {
            segment.State = SegmentState.Dead;
            segment.DeadSinceCheckpoint = checkpoint;
            _empty.Remove(segment);
            _dead.Add(segment);
        }

        foreach (Segment segment in _inWal.Where(static s => s.LiveBytes == 0))
        {
            // The slot is freed immediately if this checkpoint also ends its use as a WAL file.
            segment.DeadSinceCheckpoint = checkpoint;
        }
    }

    /// <summary>
    /// Frees the segments that were dead before this checkpoint began. Must be called once the checkpoint is durable.
    /// </summary>
    public void FreeDeadSegments(ulong checkpoint)
    {
        foreach (Segment segment in _dead)
        {
            if (segment.Pins == 0 && segment.DeadSinceCheckpoint <= checkpoint)
            {
                Free(segment);
            }
        }

        _dead.RemoveAll(static segment => segment.State == SegmentState.Free);
    }

    /// <summary>
    /// Whether a checkpoint is needed to free empty segments. That is so before the free slots run out, and when few
    /// free slots already have files: a client that keeps overwriting large objects then reuses the same files, and the
    /// store does not grow.
    /// </summary>
    public bool NeedsCheckpoint
    {
        get
        {
            if (_empty.Count == 0)
            {
                return false;
            }

            if (HasNoSlotForWal)
            {
                return true;
            }

            int quarterOfHeadroom = HeadroomSlots / 4;
            bool isNearReserve = FreeSlots <= ReservedSlots + quarterOfHeadroom;
            if (isNearReserve && _empty.Count >= quarterOfHeadroom)
            {
                return true;
            }

            bool hasManyEmptySegments = _empty.Count >= DeadSegmentThreshold;
            bool hasFewFreeFiles = _free.Count < DeadSegmentThreshold / 2;
            return hasManyEmptySegments && hasFewFreeFiles && FreeSlots > FreeSlotsAtStartOfCleaning;
        }
    }

    /// <summary>
    /// Whether slots are short, and a checkpoint may free some that were pinned, or give the cleaner former WAL files.
    /// </summary>
    public bool MayGainFromCheckpoint => HasNoSlotForWal && (_dead.Count > 0 || _inWal.Count > ActiveWalSlots);

    /// <summary>
    /// Whether a file should be preallocated for a free slot. While other processes are filling the file system, the
    /// files for cleaning and destaging are allocated early, before that space is also gone.
    /// </summary>
    public bool NeedsPreallocation
    {
        get
        {
            if (!HasOpenSegment || AllocatedSlots >= _slotsAvailable)
            {
                return false;
            }

            if (IsLowOnSpace)
            {
                return _free.Count < CleanerSlots + SlotsForDestaging;
            }

            bool isMostlyFree = FreeSlots > _slotsAvailable / 2;
            int minFreeFiles = isMostlyFree ? PreallocatedSlots : 1;
            int wantedFreeFiles = minFreeFiles + (AllocatedSlots / PreallocationDivisor);
            return _free.Count < wantedFreeFiles && FreeSlots > CleanerSlots + 1;
        }
    }

    /// <summary>Whether any stream is appending to a segment.</summary>
    private bool HasOpenSegment => Array.Exists(_open, static open => open is not null);

    /// <summary>
    /// Acquires the slots whose files should be preallocated now, if any. The caller calls
    /// <see cref="PreallocateFiles"/> without the lock, and then returns each slot with <see cref="ReturnSlot"/>.
    /// </summary>
    public Segment[] AcquireForPreallocation()
    {
        RefreshAvailableSlots();
        if (!NeedsPreallocation)
        {
            return [];
        }

        int batchSize = 1 + (AllocatedSlots / PreallocationDivisor);
        int count = Math.Min(batchSize, _slotsAvailable - AllocatedSlots);
        var acquired = new Segment[count];
        for (int i = 0; i < count; i++)
        {
            acquired[i] = Acquire(NextNewSlot);
        }

        return acquired;
    }

    /// <summary>
    /// Creates the files of acquired slots, and only reserves their space. Zero-filling them would make later syncs
    /// cheaper, but would double the disk writes for bulk data.
    /// </summary>
    public IBlockFile[] PreallocateFiles(Segment[] segments)
    {
        var files = new IBlockFile[segments.Length];
        for (int i = 0; i < segments.Length; i++)
        {
            files[i] = OpenForPreparation(segments[i]);
            files[i].Allocate(0, segmentBytes);
        }

        IBlockFile[] filesToSync = storage.HasSharedSync ? files[..1] : files;
        foreach (IBlockFile file in filesToSync)
        {
            file.Sync();
        }

        storage.SyncDirectory(DirectoryName);
        return files;
    }

    /// <summary>
    /// Acquires a free slot whose file should be deleted. The caller does that without the lock, and returns the slot.
    /// </summary>
    /// <param name="isUrgent">Whether even a slot that is reserved for destaging and cleaning may be taken.</param>
    /// <returns>Null if none can be spared.</returns>
    public Segment? AcquireForDeletion(bool isUrgent)
    {
        if (!_isLoaded || _free.Count == 0)
        {
            return null;
        }

        if (!isUrgent && HasNoSlotForWal)
        {
            return null;
        }

        Segment segment = Acquire(_free.Max);
        segment.File?.Dispose();
        segment.File = null;
        segment.IsPrewritten = false;
        return segment;
    }

    /// <summary>Returns a slot that was acquired to prepare its file.</summary>
    /// <param name="segment">The slot.</param>
    /// <param name="file">
    /// The file, or null if there was no space for it, in which case the store continues with its existing slots.
    /// </param>
    public void ReturnSlot(Segment segment, IBlockFile? file)
    {
        if (file is null)
        {
            HandleAllocationFailure(segment);
            return;
        }

        segment.File = file;
        _free.Add(segment.Slot);
    }

    /// <summary>
    /// Acquires a slot for the WAL if one can be spared, preferring one that has been written before.
    /// </summary>
    /// <param name="isLastResort">
    /// Whether the WAL has no other way to get a file. If so, it gets any slot that has one, even a reserved slot.
    /// </param>
    /// <returns>The slot, or null if none can be spared.</returns>
    public Segment? TryAcquireForWal(bool isLastResort = false)
    {
        RefreshAvailableSlots();
        bool canSpareSlot = isLastResort ? _free.Count > 0 : !HasNoSlotForWal;
        if (!canSpareSlot)
        {
            return null;
        }

        int slot = PrewrittenFreeSlots.FirstOrDefault(defaultValue: LowestFreeSlot);
        Segment segment = Acquire(slot);
        segment.State = SegmentState.Wal;
        _inWal.Add(segment);
        return segment;
    }

    /// <summary>
    /// Acquires a slot that should be pre-zeroed now, so that the WAL need not do it later. The target is twice the
    /// number of slots in use, up to an eighth of all slots. The caller calls <see cref="PrepareForWal"/> without the
    /// lock, and then returns the slot.
    /// </summary>
    /// <returns>The slot, or null if enough are ready.</returns>
    public Segment? AcquireForPrezeroing()
    {
        RefreshAvailableSlots();
        int usedSlots = _slotsAvailable - FreeSlots;
        int target = Math.Max(MinPrezeroedSegments, 2 * usedSlots);
        int limit = (int)Math.Min(_slotsAvailable / 8, MaxPrezeroedBytes / segmentBytes);
        int wanted = Math.Min(target, limit);
        int ready = PrewrittenFreeSlots.Take(wanted).Count();
        if (ready == wanted)
        {
            return null;
        }

        int otherFreeSlots = FreeSlots - ready;
        if (otherFreeSlots <= CleanerSlots + SlotsWithheldFromWal)
        {
            return null;
        }

        int slot = _free.FirstOrDefault(free => !this[free].IsPrewritten, defaultValue: NextNewSlot);
        return Acquire(slot);
    }

    /// <summary>Creates and zero-fills the file of a slot for the WAL. Must be called without the lock.</summary>
    /// <exception cref="DiskFullException">The file system has no space for the file.</exception>
    public IBlockFile PrepareForWal(Segment segment)
    {
        if (segment.File is null)
        {
            IBlockFile file = OpenForPreparation(segment);
            if (!segment.IsPrewritten)
            {
                // Bulk data may be the first to use this file, and the sync that makes it durable does not cover the
                // file's name and allocation.
                file.Allocate(0, segmentBytes);
                storage.SyncDirectory(DirectoryName);
            }

            segment.File = file;
        }

        if (!segment.IsPrewritten && segment.File.HasFirstWritePenalty)
        {
            segment.File.WriteZeroes(segmentBytes);
            segment.File.Sync();
        }

        segment.IsPrewritten = true;
        return segment.File;
    }

    /// <summary>Records at startup that this slot is in use as a WAL file.</summary>
    public void RestoreWalSlot(int slot, IBlockFile file)
    {
        Segment segment = Acquire(slot);
        segment.State = SegmentState.Wal;
        _inWal.Add(segment);
        segment.File = file;
    }

    /// <summary>
    /// Releases a slot that the WAL no longer needs as of the given durable checkpoint. If the checkpoint references
    /// nothing in the segment, the slot is freed immediately.
    /// </summary>
    public void ReleaseFromWal(int slot, ulong checkpoint)
    {
        Segment segment = this[slot];
        _inWal.Remove(segment);

        bool isUnused = segment.LiveBytes == 0 && segment.Pins == 0;
        if (isUnused && segment.DeadSinceCheckpoint == checkpoint)
        {
            Free(segment);
            return;
        }

        Seal(segment);
    }

    /// <summary>Returns the file of a slot, opening it if necessary.</summary>
    public IBlockFile GetFile(int slot)
    {
        Segment segment = this[slot];
        segment.File ??= storage.Open(GetFileName(slot), create: false);
        return segment.File;
    }

    public void Dispose()
    {
        foreach (Segment segment in _segments)
        {
            segment.File?.Dispose();
        }
    }

    public static string GetFileName(int slot) =>
        string.Create(CultureInfo.InvariantCulture, $"{DirectoryName}/{slot:d6}");

    private void Free(Segment segment)
    {
        segment.State = SegmentState.Free;
        segment.IsPrewritten = true;
        segment.WriteOffset = 0;
        segment.Generation++;
        _free.Add(segment.Slot);
    }

    /// <summary>Marks a segment as sealed, and records whether it is empty.</summary>
    private void Seal(Segment segment)
    {
        segment.State = SegmentState.Sealed;
        if (segment.LiveBytes == 0)
        {
            _empty.Add(segment);
        }
        else
        {
            _empty.Remove(segment);
        }
    }

    /// <summary>
    /// Records that there was no space for a slot's file. The store is limited to the existing files until the file
    /// system has more space.
    /// </summary>
    private void HandleAllocationFailure(Segment segment)
    {
        MarkUnallocated(segment);
        _unusableBytes = FileSystemFreeBytes;
        RefreshAvailableSlots();
    }

    private HashSet<int> ListSlotsWithFiles()
    {
        HashSet<int> slots = [];
        foreach (string name in storage.List(DirectoryName))
        {
            if (int.TryParse(name, NumberStyles.None, CultureInfo.InvariantCulture, out int slot))
            {
                slots.Add(slot);
            }
        }

        return slots;
    }

    /// <summary>
    /// Opens or creates the file of a slot. If it already has its full length, an earlier process created it, and it
    /// counts as prewritten.
    /// </summary>
    private IBlockFile OpenForPreparation(Segment segment)
    {
        IBlockFile file = storage.Open(GetFileName(segment.Slot), create: true);
        segment.IsPrewritten = file.Length >= segmentBytes;
        return file;
    }

    private bool IsFullyAllocated(int slot)
    {
        using IBlockFile file = storage.Open(GetFileName(slot), create: false);
        return file.Length >= segmentBytes;
    }

    private void MarkUnallocated(Segment segment)
    {
        segment.State = SegmentState.Free;
        _inWal.Remove(segment);
        _free.Remove(segment.Slot);
        _unallocated.Add(segment.Slot);
    }

    /// <summary>Adds free slots until the table includes this one.</summary>
    private void GrowToInclude(int slot)
    {
        while (_segments.Count <= slot)
        {
            _free.Add(_segments.Count);
            _segments.Add(new Segment(_segments.Count));
        }
    }

    private Segment Acquire(int slot)
    {
        Segment segment = this[slot];
        _free.Remove(slot);
        _unallocated.Remove(slot);
        return segment;
    }

    /// <summary>The number of free slots that only the cleaner may use.</summary>
    private int CleanerSlots => Math.Min(SlotsForCleaning, 2);

    /// <summary>With fewer free slots than this, some writers get none.</summary>
    private int ReservedSlots => CleanerSlots + SlotsWithheldFromWal + 1;

    /// <summary>The more slots are kept free, the fuller the others are, and the more cleaning costs.</summary>
    private int HeadroomSlots => Math.Clamp(_slotsAvailable / 12, 1, MaxHeadroomSlots);

    private int AllocatedSlots => _segments.Count - _unallocated.Count;

    private int NextNewSlot => _unallocated.Count > 0 ? _unallocated.Min : _segments.Count;

    /// <summary>The lowest free slot that has a file, or else the next one that needs a file.</summary>
    private int LowestFreeSlot => _free.Count > 0 ? _free.Min : NextNewSlot;

    /// <summary>Those of the lowest free slots that have been written before.</summary>
    private IEnumerable<int> PrewrittenFreeSlots => _free.Take(MaxSearchedSlots).Where(slot => this[slot].IsPrewritten);

    private long FileSystemFreeBytes => Math.Max(0, storage.FreeBytes - otherBytes);

    /// <returns>Null if the remaining free slots are reserved for other streams.</returns>
    private Segment? TryOpenSegment(AppendStream stream)
    {
        RefreshAvailableSlots();
        int reserved = stream switch
        {
            AppendStream.Bulk => CleanerSlots + SlotsForDestaging,
            AppendStream.Destage => CleanerSlots,
            _ => 0,
        };
        if (FreeSlots <= reserved)
        {
            return null;
        }

        // Use the lowest slot first, so that a store with little data stays small on disk.
        Segment segment = this[LowestFreeSlot];
        segment.File ??= OpenFile(segment);

        Acquire(segment.Slot);
        segment.State = SegmentState.Open;
        segment.WriteOffset = 0;
        return segment;
    }

    private IBlockFile OpenFile(Segment segment)
    {
        IBlockFile file = storage.Open(GetFileName(segment.Slot), create: true);
        try
        {
            if (file.Length < segmentBytes)
            {
                file.Allocate(0, segmentBytes);
                storage.SyncDirectory(DirectoryName);
            }

            return file;
        }
        catch (DiskFullException)
        {
            file.Dispose();
            HandleAllocationFailure(segment);
            throw;
        }
    }
}
