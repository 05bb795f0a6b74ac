using System.Globalization;
using Cairn.Common;
using Cairn.Store.Devices;

namespace Cairn.Store.Segments;

/// <summary>
/// The data area of a store: slots of equal size, each either free or holding a segment. The table moves each segment
/// through its <see cref="SegmentState"/>s. A segment without live data is freed only once a checkpoint that no longer
/// refers to it is durable, so the checkpoint that a crash reverts to never refers to a reused slot.
/// <see cref="SlotPool"/> tracks the free slots, and <see cref="SegmentFiles"/> creates their files. Guarded by the
/// store's lock.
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

    /// <summary>
    /// The number of dead segments that justifies a checkpoint to free them. At 32 MiB each, they equal the WAL volume
    /// between two checkpoints.
    /// </summary>
    private const int DeadSegmentThreshold = 8;

    /// <summary>The slots of the current and the next WAL file, which no checkpoint releases.</summary>
    private const int ActiveWalSlots = 2;

    /// <summary>The segment that each <see cref="AppendStream"/> is appending to, if any.</summary>
    private readonly Segment?[] _open = new Segment?[Enum.GetValues<AppendStream>().Length];

    /// <summary>The sealed segments without live data, which the next checkpoint frees.</summary>
    private readonly HashSet<Segment> _empty = [];

    /// <summary>The segments in the state <see cref="SegmentState.Dead"/>.</summary>
    private readonly List<Segment> _dead = [];

    /// <summary>The segments in the state <see cref="SegmentState.Wal"/>.</summary>
    private readonly HashSet<Segment> _inWal = [];

    /// <summary>Whether startup has determined which slots are free.</summary>
    private bool _isLoaded;

    public SlotPool Slots { get; } = new(storage, segmentBytes, slotCount, otherBytes);

    public SegmentFiles Files { get; } = new(storage, segmentBytes);

    public int SegmentBytes => segmentBytes;

    public long LiveBytes { get; private set; }

    /// <summary>The number of bytes that can still be appended across all streams.</summary>
    public long FreeBytes
    {
        get
        {
            long bytes = (long)Slots.FreeSlots * segmentBytes;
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

    /// <summary>The number of unreferenced bytes in used slots, which cleaning would reclaim.</summary>
    public long GarbageBytes => ((long)Slots.SlotCount - Slots.FreeSlots) * segmentBytes - LiveBytes;

    /// <summary>
    /// How far the cleaner is behind: at most 0 if enough slots are free or will be after the next checkpoint, and 1 if
    /// only the reserved ones are.
    /// </summary>
    public double CleanerLag =>
        (double)(Slots.FreeSlotsAtStartOfCleaning - Slots.FreeSlots - _empty.Count - _dead.Count) / Slots.HeadroomSlots;

    /// <summary>Whether any stream is appending to a segment.</summary>
    public bool HasOpenSegment => Array.Exists(_open, static open => open is not null);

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

            if (Slots.HasNoSlotForWal)
            {
                return true;
            }

            int quarterOfHeadroom = Slots.HeadroomSlots / 4;
            bool isNearReserve = Slots.FreeSlots <= Slots.ReservedSlots + quarterOfHeadroom;
            if (isNearReserve && _empty.Count >= quarterOfHeadroom)
            {
                return true;
            }

            bool hasManyEmptySegments = _empty.Count >= DeadSegmentThreshold;
            bool hasFewFreeFiles = Slots.FreeFiles < DeadSegmentThreshold / 2;
            return hasManyEmptySegments && hasFewFreeFiles && Slots.FreeSlots > Slots.FreeSlotsAtStartOfCleaning;
        }
    }

    /// <summary>
    /// Whether slots are short, and a checkpoint may free some that were pinned, or give the cleaner former WAL files.
    /// </summary>
    public bool MayGainFromCheckpoint => Slots.HasNoSlotForWal && (_dead.Count > 0 || _inWal.Count > ActiveWalSlots);

    public IReadOnlyList<Segment> All => Slots.All;

    /// <inheritdoc cref="SlotPool.PlannedSlots"/>
    public int PlannedSlots => Slots.PlannedSlots;

    /// <inheritdoc cref="SlotPool.SlotCount"/>
    public int SlotCount => Slots.SlotCount;

    public int FreeSlots => Slots.FreeSlots;

    public int FreeSlotsAtStartOfCleaning => Slots.FreeSlotsAtStartOfCleaning;

    /// <inheritdoc cref="SlotPool.SlotsForCleaning"/>
    public int SlotsForCleaning => Slots.SlotsForCleaning;

    /// <inheritdoc cref="SlotPool.SpareBytes"/>
    public long SpareBytes => Slots.SpareBytes;

    /// <inheritdoc cref="SlotPool.IsLowOnSpace"/>
    public bool IsLowOnSpace => Slots.IsLowOnSpace;

    /// <inheritdoc cref="SlotPool.HasNoSlotForWal"/>
    public bool HasNoSlotForWal => Slots.HasNoSlotForWal;

    /// <summary>The segment in a slot. The table grows to include the slot if necessary.</summary>
    public Segment this[int slot] => Slots[slot];

    /// <inheritdoc cref="SlotPool.RefreshAvailableSlots"/>
    public void RefreshAvailableSlots() => Slots.RefreshAvailableSlots();

    /// <summary>Reserves whole blocks for an append, at the end of the stream's open segment or in a new one.</summary>
    /// <returns>The range, or null if no slot is free for this stream.</returns>
    /// <exception cref="DiskFullException">
    /// The file system has no space for a new segment. The slot count has been reduced.
    /// </exception>
    public (Segment Segment, int Position)? TryAllocate(AppendStream stream, int bytes)
    {
        Invariant.Require(bytes <= segmentBytes, $"an append of {bytes} bytes must fit in one segment");
        Segment? open = FindOrOpenSegment(stream, bytes);
        if (open is null)
        {
            return null;
        }

        int position = open.WriteOffset;
        open.WriteOffset += AlignedBuffer.RoundUp(bytes);
        return (open, position);
    }

    /// <summary>Returns the stream's open segment if it has room for an append, or else opens a new one.</summary>
    /// <returns>Null if no slot is free for this stream.</returns>
    private Segment? FindOrOpenSegment(AppendStream stream, int bytes)
    {
        Segment? open = _open[(int)stream];
        if (open is not null)
        {
            if (open.WriteOffset + bytes <= segmentBytes)
            {
                return open;
            }

            // The rest of the sealed segment stays unused.
            Seal(open);
            _open[(int)stream] = null;
        }

        Segment? opened = TryOpenSegment(stream);
        _open[(int)stream] = opened;
        return opened;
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
    /// Determines at startup which data files (segments) are in use: those that the index or the WAL refers to. All
    /// others are free. Each segment is identified by its slot number.
    /// </summary>
    public void RebuildSegmentStates()
    {
        HashSet<int> slotsWithFiles = Files.ListSlotsWithFiles();
        foreach (int slot in slotsWithFiles)
        {
            Slots.GrowToInclude(slot);
        }

        // A segment starts out marked as free even if it has data. WAL replay itself retains those that it needs.
        foreach (Segment segment in Slots.All.Where(static s => s.State == SegmentState.Free))
        {
            if (segment.LiveBytes > 0)
            {
                // The index refers to data in this slot. RetainForReplay takes it off the free list and seals it.
                RetainForReplay(segment.Slot);
            }
            else if (!slotsWithFiles.Contains(segment.Slot) || !Files.IsFullyAllocated(segment.Slot))
            {
                // The slot stays free, but its file is missing or short, and must be allocated before it is used.
                MarkUnallocated(segment);
            }
        }

        Slots.RefreshAvailableSlots();
        _isLoaded = true;
    }

    /// <summary>Protects a slot until the next checkpoint, because a transaction in the WAL refers to it.</summary>
    public void RetainForReplay(int slot)
    {
        if (this[slot].State == SegmentState.Free)
        {
            Segment segment = Slots.Acquire(slot);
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
    /// Acquires a free slot whose file should be deleted. The caller does that without the lock, and returns the slot.
    /// </summary>
    /// <param name="isUrgent">Whether even a slot that is reserved for destaging and cleaning may be taken.</param>
    /// <returns>Null if none can be spared.</returns>
    public Segment? AcquireForDeletion(bool isUrgent)
    {
        if (!_isLoaded || Slots.FreeFiles == 0)
        {
            return null;
        }

        if (!isUrgent && Slots.HasNoSlotForWal)
        {
            return null;
        }

        Segment segment = Slots.Acquire(Slots.HighestFreeSlot);
        RequireFree(segment);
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
        Slots.Release(segment);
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
        Slots.RefreshAvailableSlots();
        bool canSpareSlot = isLastResort ? Slots.FreeFiles > 0 : !Slots.HasNoSlotForWal;
        if (!canSpareSlot)
        {
            return null;
        }

        int slot = Slots.PrewrittenFreeSlots.FirstOrDefault(defaultValue: Slots.LowestFreeSlot);
        Segment segment = Slots.Acquire(slot);
        RequireFree(segment);
        segment.State = SegmentState.Wal;
        _inWal.Add(segment);
        return segment;
    }

    /// <summary>Records at startup that this slot is in use as a WAL file.</summary>
    public void RestoreWalSlot(int slot, IBlockFile file)
    {
        Segment segment = Slots.Acquire(slot);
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

    /// <inheritdoc cref="SegmentFiles.PrepareForWal"/>
    public IBlockFile PrepareForWal(Segment segment) => Files.PrepareForWal(segment);

    /// <summary>Returns the file of a slot, opening it if necessary.</summary>
    public IBlockFile GetFile(int slot)
    {
        Segment segment = this[slot];
        segment.File ??= Files.OpenExisting(slot);
        return segment.File;
    }

    public void Dispose()
    {
        foreach (Segment segment in Slots.All)
        {
            segment.File?.Dispose();
        }
    }

    public static string GetFileName(int slot) =>
        string.Create(CultureInfo.InvariantCulture, $"{DirectoryName}/{slot:d6}");

    /// <summary>Checks a slot whose file is about to be overwritten or deleted.</summary>
    private static void RequireFree(Segment segment)
    {
        Invariant.Require(
            segment.State == SegmentState.Free,
            $"segment {segment.Slot} must not be reused in state {segment.State}"
        );
        RequireUnused(segment);
    }

    private static void RequireUnused(Segment segment)
    {
        Invariant.Require(
            segment.LiveBytes == 0,
            $"segment {segment.Slot} must not be freed or reused with {segment.LiveBytes} live bytes"
        );
        Invariant.Require(
            segment.Pins == 0,
            $"segment {segment.Slot} must not be freed or reused while it is being read"
        );
        Invariant.Require(
            segment.Pending.Count == 0,
            $"segment {segment.Slot} must not be freed or reused while it is being written"
        );
    }

    private void Free(Segment segment)
    {
        RequireUnused(segment);

        segment.State = SegmentState.Free;
        segment.IsPrewritten = true;
        segment.WriteOffset = 0;
        segment.Generation++;
        Slots.Release(segment);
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

    /// <summary>Gives up a slot because there was no space for its file.</summary>
    private void HandleAllocationFailure(Segment segment)
    {
        MarkUnallocated(segment);
        Slots.OnFileSystemFull();
    }

    private void MarkUnallocated(Segment segment)
    {
        segment.State = SegmentState.Free;
        _inWal.Remove(segment);
        Slots.MarkUnallocated(segment);
    }

    /// <returns>Null if the remaining free slots are reserved for other streams.</returns>
    private Segment? TryOpenSegment(AppendStream stream)
    {
        Slots.RefreshAvailableSlots();
        if (!Slots.HasSlotFor(stream))
        {
            return null;
        }

        // Use the lowest slot first, so that a store with little data stays small on disk.
        Segment segment = this[Slots.LowestFreeSlot];
        RequireFree(segment);
        segment.File ??= OpenFile(segment);

        Slots.Acquire(segment.Slot);
        segment.State = SegmentState.Open;
        segment.WriteOffset = 0;
        return segment;
    }

    private IBlockFile OpenFile(Segment segment)
    {
        IBlockFile file = Files.OpenOrCreate(segment.Slot);
        try
        {
            Files.EnsureAllocated(file);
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
