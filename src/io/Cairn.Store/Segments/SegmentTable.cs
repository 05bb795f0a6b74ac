using System.Globalization;
using Cairn.Common;
using Cairn.Store.Devices;
using Cairn.Store.Extents;

namespace Cairn.Store.Segments;

/// <summary>
/// The data area of a store: slots of equal size, each free or with a segment in it. The table decides who may use the last free slots.
/// Removing and overwriting data frees no slot: only cleaning does. So cleaning and destaging must still find free slots when everybody
/// else is refused. The store's lock guards the table.
/// </summary>
/// <param name="storage">Where the segments' files are.</param>
/// <param name="segmentBytes">The size of a segment.</param>
/// <param name="slotCount">How many slots are planned. There are fewer while others fill the file system.</param>
/// <param name="otherBytes">How much space of the file system WAL and index may yet need.</param>
internal sealed class SegmentTable(IBlockStorage storage, int segmentBytes, int slotCount, long otherBytes) : IDisposable
{
    public const string Folder = "data";

    private const int SlotsForCleaningMax = 8;

    /// <summary>Slots that only destaging and the cleaner may use.</summary>
    private const int SlotsForDestaging = 1;

    /// <summary>
    /// The WAL borrows no slot when only this many are free besides the cleaner's. It has files of its own for such times.
    /// </summary>
    private const int SlotsNotForWal = 2;

    /// <summary>
    /// While most of the store is free, this many free slots have their files already. Other programs may fill the file system, and log,
    /// destaging and cleaning need one each.
    /// </summary>
    private const int SlotsReady = 3;

    /// <summary>
    /// While the disk is idle, at least this many segments are made ready for the WAL. It fills as many between two checkpoints.
    /// </summary>
    private const int WrittenAheadMin = 8;

    private const long WrittenAheadBytesMax = 4L << 30;

    /// <summary>
    /// This many dead segments are worth a checkpoint that frees them. At 32 MiB each they have as many bytes as the WAL writes between two
    /// checkpoints.
    /// </summary>
    private const int DeadWorthCheckpoint = 8;

    private readonly List<Segment> _segments = [];
    private readonly SortedSet<int> _free = [];

    /// <summary>Slots whose files the file system had no space for. They are tried again before new ones.</summary>
    private readonly SortedSet<int> _withoutSpace = [];
    private readonly Segment?[] _open = new Segment?[3];
    private int _slotsAvailable = slotCount;

    /// <summary>How many bytes the file system called free when it had no space for a segment. We can't have those.</summary>
    private long _refusedBytes;

    /// <summary>How many segments have died since the last checkpoint began.</summary>
    private int _died;

    public int SegmentBytes => segmentBytes;

    /// <summary>
    /// Slots that only the cleaner may use. With a single one it could empty only one segment between two checkpoints. An eighth of all
    /// bytes written would then be checkpoints.
    /// </summary>
    public int SlotsForCleaning => Math.Clamp(_slotsAvailable / 16, 1, SlotsForCleaningMax);

    /// <summary>How many free slots the cleaner can count on.</summary>
    public int SlotsLeftToCleaning => Math.Min(FreeSlots, SlotsForCleaning + SlotsForDestaging);

    /// <summary>How many slots there would be if the file system had space for all of them.</summary>
    public int SlotsPlanned { get; } = slotCount;

    /// <summary>Whether other programs have taken space of the file system that was planned for this store.</summary>
    public bool LacksSpace => _slotsAvailable < SlotsPlanned;

    /// <summary>Whether the remaining free slots are reserved for destaging and cleaning, so that the WAL gets none.</summary>
    public bool HasNoneForWal => FreeSlots <= SlotsForCleaning + SlotsNotForWal;

    /// <summary>How many slots there can be now: fewer than planned if the file system has no space for all.</summary>
    public int SlotCount => _slotsAvailable;

    public long LiveBytes { get; private set; }

    public int FreeSlots => _free.Count + _slotsAvailable - Existing;

    /// <summary>How many bytes can still be appended, by all streams together.</summary>
    public long FreeBytes => (long)FreeSlots * segmentBytes + _open.Sum(open => open is null ? 0L : segmentBytes - open.End);

    public IReadOnlyList<Segment> All => _segments;

    /// <summary>How many bytes the used slots hold that nothing refers to. Cleaning would free them.</summary>
    public long GarbageBytes => ((long)_slotsAvailable - FreeSlots) * segmentBytes - LiveBytes;

    public Segment this[int slot]
    {
        get
        {
            while (_segments.Count <= slot)
            {
                _free.Add(_segments.Count);
                _segments.Add(new Segment(_segments.Count));
            }

            return _segments[slot];
        }
    }

    /// <summary>Reserves a range for an append.</summary>
    /// <returns>The range, or null if no slot is free for this stream.</returns>
    /// <exception cref="DiskFullException">The file system has no space for a new segment. The table has fewer slots now.</exception>
    public (Segment Segment, int Position)? TryAllocate(AppendStream stream, int bytes)
    {
        Invariant.Require(bytes <= segmentBytes);
        Segment? open = _open[(int)stream];
        if (open is not null && open.End + bytes > segmentBytes)
        {
            Seal(open);
            _open[(int)stream] = open = null;
        }

        if (open is null)
        {
            open = TryOpen(stream);
            if (open is null)
            {
                return null;
            }

            _open[(int)stream] = open;
        }

        int position = open.End;
        open.End += AlignedBuffer.RoundUp(bytes);
        return (open, position);
    }

    /// <summary>How large the next append of this stream may be, so that it still fits into the open segment.</summary>
    public int RoomFor(AppendStream stream) =>
        _open[(int)stream] is { } open && open.End < segmentBytes ? segmentBytes - open.End : segmentBytes;

    /// <summary>
    /// Counts the bytes of an extent as live (+1), or no longer (-1). Its blocks may have more bytes than it refers to. These don't count,
    /// since the cleaner does not move them.
    /// </summary>
    public void Account(in Extent extent, int sign)
    {
        Segment segment = this[extent.Slot];
        segment.LiveBytes += sign * extent.Length;
        LiveBytes += sign * extent.Length;
        _died += segment is { State: SegmentState.Sealed, LiveBytes: 0 } && sign < 0 ? 1 : 0;
        Invariant.Require(segment.LiveBytes >= 0, "a segment cannot have less than nothing live");
    }

    /// <summary>
    /// Adjusts the number of slots to the free space of the file system, which other programs fill as well. A store that noticed it only by
    /// a failed write would have accepted too much data, and have no space left for cleaning.
    /// </summary>
    public void FollowFileSystem()
    {
        long free = FreeBelow;
        _refusedBytes = Math.Min(_refusedBytes, free);
        _slotsAvailable = (int)Math.Min(SlotsPlanned, Existing + ((free - _refusedBytes) / segmentBytes));
    }

    /// <summary>At start: marks those segments as used that the index and the WAL refer to. All others are free.</summary>
    public void SealAllInUse()
    {
        HashSet<int> there = [];
        foreach (string name in storage.List(Folder))
        {
            if (int.TryParse(name, NumberStyles.None, CultureInfo.InvariantCulture, out int slot) && there.Add(slot))
            {
                _ = this[slot];
            }
        }

        foreach (Segment segment in _segments.Where(static s => s.State == SegmentState.Free))
        {
            if (segment.LiveBytes > 0)
            {
                KeepForReplay(segment.Slot);
            }
            else if (!there.Contains(segment.Slot) || !HasItsSpace(segment.Slot))
            {
                LeaveWithoutSpace(segment);
            }
        }

        FollowFileSystem();
    }

    /// <summary>Protects a slot until the next checkpoint, because a transaction in the WAL refers to it.</summary>
    public void KeepForReplay(int slot)
    {
        if (this[slot].State == SegmentState.Free)
        {
            Segment segment = Take(slot);
            segment.State = SegmentState.Sealed;
            segment.End = segmentBytes;
        }
    }

    /// <summary>
    /// Finds the segments that nothing refers to. They become free when a checkpoint is durable that begins after this: see
    /// <see cref="FreeDead"/>.
    /// </summary>
    public void MarkDead(ulong checkpoint)
    {
        _died = 0;
        foreach (Segment segment in _segments)
        {
            if (segment is { State: SegmentState.Sealed, LiveBytes: 0, Pending.Count: 0 })
            {
                segment.State = SegmentState.Dead;
                segment.DiedIn = checkpoint;
            }
            else if (segment is { State: SegmentState.Wal, LiveBytes: 0 })
            {
                segment.DiedIn = checkpoint; // It is free at once if this checkpoint also ends its use by the WAL.
            }
        }
    }

    public int DeadCount => _segments.Count(s => s.State == SegmentState.Dead || s is { State: SegmentState.Sealed, LiveBytes: 0 });

    /// <summary>Frees the segments that had died before this checkpoint began. To be called when the checkpoint is durable.</summary>
    public void FreeDead(ulong checkpoint)
    {
        foreach (Segment segment in _segments)
        {
            if (segment is { State: SegmentState.Dead, Pins: 0 } && segment.DiedIn <= checkpoint)
            {
                Free(segment);
            }
        }
    }

    /// <summary>
    /// Whether a checkpoint should be made for the sake of the segments that it would free. That pays when few free slots have files
    /// already. A client that overwrites large objects all the time can then use the same files again and again, and the store does not
    /// grow.
    /// </summary>
    public bool WantsCheckpoint => _died >= DeadWorthCheckpoint && _free.Count < DeadWorthCheckpoint / 2;

    /// <summary>
    /// Whether a file should be made for a free slot ahead of need. While other programs fill the file system, those for cleaning and
    /// destaging are made early, before that space is gone, too.
    /// </summary>
    public bool WantsPreparing => (_open[0] ?? _open[1] ?? _open[2]) is not null && (LacksSpace
        ? _free.Count < SlotsForCleaning + SlotsForDestaging && Existing < _slotsAvailable
        : _free.Count < (FreeSlots > _slotsAvailable / 2 ? SlotsReady : 1) && FreeSlots > SlotsForCleaning + 1);

    /// <summary>
    /// Takes a slot out of the table whose file should be made now. The caller makes it with <see cref="PrepareFile"/>, without the lock,
    /// and returns the slot with <see cref="GiveBack"/>.
    /// </summary>
    /// <returns>The slot, or null if none needs preparing.</returns>
    public Segment? TakeForPreparing()
    {
        FollowFileSystem();
        if (!WantsPreparing)
        {
            return null;
        }

        return Take(NextNew);
    }

    /// <summary>
    /// Makes the file of such a slot. Its space is only reserved. Filling it with zeroes would make later syncs cheaper, but the disk would
    /// have to write twice as much for large data.
    /// </summary>
    public IBlockFile PrepareFile(Segment segment)
    {
        IBlockFile file = storage.Open(NameOf(segment.Slot), create: true);
        segment.WasWritten = file.Length >= segmentBytes; // An earlier process made it.
        file.Allocate(0, segmentBytes);
        file.Sync();
        storage.SyncDirectory(Folder);
        return file;
    }

    /// <summary>Returns a slot that was taken out to make its file.</summary>
    /// <param name="segment">The slot.</param>
    /// <param name="file">The file. Null if there was no space for it, and the store makes do with the slots that it has.</param>
    public void GiveBack(Segment segment, IBlockFile? file)
    {
        if (file is null)
        {
            EndBefore(segment);
            return;
        }

        segment.File = file;
        _free.Add(segment.Slot);
    }

    /// <summary>Lends a slot to the WAL, if one can be spared. One that was written before is best.</summary>
    /// <param name="isLast">
    /// The WAL can't get a file in any other way. So it gets any slot that has one, even if that was reserved for others.
    /// </param>
    /// <returns>The slot, or null if none can be spared.</returns>
    public Segment? TryTakeForWal(bool isLast = false)
    {
        FollowFileSystem();
        if (isLast ? _free.Count == 0 : HasNoneForWal)
        {
            return null;
        }

        Segment segment = Take(_free.Where(slot => this[slot].WasWritten).Concat(_free).Append(NextNew).First());
        segment.State = SegmentState.Wal;
        return segment;
    }

    /// <summary>
    /// Takes a slot out of the table that should be written over now, so that the WAL need not do it later. Enough are ready when there are
    /// twice as many as are in use, or an eighth of all. The caller writes it with <see cref="PrepareForWal"/>, without the lock, and
    /// returns the slot.
    /// </summary>
    /// <returns>The slot, or null if enough are ready.</returns>
    public Segment? TakeForWritingAhead()
    {
        FollowFileSystem();
        int most = (int)Math.Min(_slotsAvailable / 8, WrittenAheadBytesMax / segmentBytes);
        int wanted = Math.Min(most, Math.Max(WrittenAheadMin, 2 * (_slotsAvailable - FreeSlots)));
        int ready = _free.Where(slot => this[slot].WasWritten).Take(wanted).Count();
        if (ready == wanted || FreeSlots - ready <= SlotsForCleaning + SlotsNotForWal)
        {
            return null;
        }

        return Take(_free.Where(slot => !this[slot].WasWritten).Append(NextNew).First());
    }

    /// <summary>Makes the file of a slot for the WAL, and writes all of it over. To be called without the lock.</summary>
    /// <exception cref="DiskFullException">The file system has no space for it.</exception>
    public IBlockFile PrepareForWal(Segment segment)
    {
        if (segment.File is null)
        {
            IBlockFile file = storage.Open(NameOf(segment.Slot), create: true);
            segment.WasWritten = file.Length >= segmentBytes; // An earlier process made it.
            if (!segment.WasWritten)
            {
                // Bulk data may be the first to use this file. The sync that makes such data durable does not cover the file's name and
                // place.
                file.Allocate(0, segmentBytes);
                storage.SyncDirectory(Folder);
            }

            segment.File = file;
        }

        if (!segment.WasWritten && segment.File.NotesFirstWrites)
        {
            segment.File.WriteZeroes(segmentBytes);
            segment.File.Sync();
        }

        segment.WasWritten = true;
        return segment.File;
    }

    /// <summary>At start: notes that the WAL has borrowed this slot.</summary>
    public void TakeForWal(int slot, IBlockFile file)
    {
        Segment segment = Take(slot);
        segment.State = SegmentState.Wal;
        segment.File = file;
    }

    /// <summary>
    /// Takes a slot back from the WAL, which does not need it since this checkpoint. The checkpoint is durable. If it refers to nothing in
    /// the segment, the slot is free at once.
    /// </summary>
    public void EndWal(int slot, ulong checkpoint)
    {
        Segment segment = this[slot];
        if (segment is { LiveBytes: 0, Pins: 0 } && segment.DiedIn == checkpoint)
        {
            Free(segment);
            return;
        }

        segment.End = segmentBytes;
        Seal(segment);
    }

    /// <summary>The file of a slot, opened if need be.</summary>
    public IBlockFile FileOf(int slot)
    {
        Segment segment = this[slot];
        return segment.File ??= storage.Open(NameOf(slot), create: false);
    }

    public void Dispose()
    {
        foreach (Segment segment in _segments)
        {
            segment.File?.Dispose();
        }
    }

    public static string NameOf(int slot) => string.Create(CultureInfo.InvariantCulture, $"{Folder}/{slot:d6}");

    private void Free(Segment segment)
    {
        segment.State = SegmentState.Free;
        segment.WasWritten = true;
        segment.End = 0;
        segment.Generation++;
        _free.Add(segment.Slot);
    }

    private void Seal(Segment segment)
    {
        segment.State = SegmentState.Sealed;
        _died += segment.LiveBytes == 0 ? 1 : 0;
    }

    /// <summary>
    /// Notes that there was no space for a slot's file. The store does with the files that exist, until the file system has more space.
    /// </summary>
    private void EndBefore(Segment segment)
    {
        LeaveWithoutSpace(segment);
        _refusedBytes = FreeBelow;
        FollowFileSystem();
    }

    private bool HasItsSpace(int slot)
    {
        using IBlockFile file = storage.Open(NameOf(slot), create: false);
        return file.Length >= segmentBytes;
    }

    private void LeaveWithoutSpace(Segment segment)
    {
        segment.State = SegmentState.Free;
        _free.Remove(segment.Slot);
        _withoutSpace.Add(segment.Slot);
    }

    private Segment Take(int slot)
    {
        Segment segment = this[slot];
        _free.Remove(slot);
        _withoutSpace.Remove(slot);
        return segment;
    }

    private int Existing => _segments.Count - _withoutSpace.Count;

    private int NextNew => _withoutSpace.Count > 0 ? _withoutSpace.Min : _segments.Count;

    private long FreeBelow => Math.Max(0, storage.FreeBytes - otherBytes);

    private Segment? TryOpen(AppendStream stream)
    {
        FollowFileSystem();
        int reserved = stream switch
        {
            AppendStream.Bulk => SlotsForCleaning + SlotsForDestaging,
            AppendStream.Destage => SlotsForCleaning,
            _ => 0,
        };
        if (FreeSlots <= reserved)
        {
            return null;
        }

        // The lowest number comes first, so that a store with little data stays small on the disk.
        Segment segment = this[_free.Count > 0 ? _free.Min : NextNew];
        if (segment.File is null)
        {
            segment.File = OpenFile(segment);
        }

        Take(segment.Slot);
        segment.State = SegmentState.Open;
        segment.End = 0;
        return segment;
    }

    private IBlockFile OpenFile(Segment segment)
    {
        IBlockFile file = storage.Open(NameOf(segment.Slot), create: true);
        try
        {
            if (file.Length < segmentBytes)
            {
                file.Allocate(0, segmentBytes);
                storage.SyncDirectory(Folder);
            }

            return file;
        }
        catch (DiskFullException)
        {
            file.Dispose();
            EndBefore(segment);
            throw;
        }
    }
}
