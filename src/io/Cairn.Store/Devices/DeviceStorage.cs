using System.Collections.Immutable;

namespace Cairn.Store.Devices;

/// <summary>
/// Stores files on a raw device without a file system, using a directory of names and 256 KiB allocation units. The
/// units of a deleted file are not reused until a directory without that file is durable, because a crash before then
/// would restore the file.
/// </summary>
internal sealed class DeviceStorage : IBlockStorage
{
    /// <summary>The maximum reserve, which is enough for a WAL file and a few index checkpoints.</summary>
    private const int MaxReserveBytes = 64 << 20;

    /// <summary>The reserve is at most this fraction of the units.</summary>
    private const int ReserveDivisor = 64;

    /// <summary>The room for spare WAL files and for the tables that a merge is writing.</summary>
    private const long WorkingSpaceBytes = 512L << 20;

    /// <summary>This fraction of the device is for obsolete records of the index, which remain until they are merged.</summary>
    private const int ObsoleteIndexDivisor = 128;

    /// <summary>The space beyond the capacity is at most this fraction of a small device.</summary>
    private const int MaxMarginDivisor = 16;

    private readonly DeviceLabel _label;
    private readonly DeviceDirectory _directory;
    private readonly ImmutableSortedDictionary<string, DeviceInode>.Builder _files;
    private readonly UnitAllocator _free;

    /// <summary>The units of deleted files, oldest first. The durable directory may still refer to them.</summary>
    private readonly List<AllocationUnitRange> _released = [];

    /// <summary>
    /// Units reserved for writes that must succeed, in case data or other users of the file system take the rest.
    /// </summary>
    private readonly UnitAllocator _reserve = new(0);

    /// <summary>Guards the files and the allocators.</summary>
    private readonly Lock _lock = new();

    /// <summary>
    /// Orders the writes of the directory. The write itself does not hold <see cref="_lock"/>, because client I/O needs
    /// that lock to open a segment.
    /// </summary>
    private readonly Lock _writeLock = new();

    private DeviceLayout _layout;

    /// <summary>The number of changes to the directory, and how many of them are durable.</summary>
    private long _changes;
    private long _durableChanges;

    /// <summary>Opens a formatted device: reads its file table, and derives the free units from it.</summary>
    /// <param name="device">The device. This object takes ownership of it.</param>
    /// <exception cref="StoreFormatException">
    /// The device contains no store, or one with an unsupported version.
    /// </exception>
    /// <exception cref="StoreFailedException">The device's metadata is corrupt.</exception>
    public DeviceStorage(IBlockFile device)
    {
        Device = device;
        _label = DeviceLabel.Read(device)
            ?? throw new StoreFormatException(
                ErrorCode.StoreNotFound,
                $"no store found on {device.Name}; check that this is the right device, "
                    + "or replace the OSD with 'cairn osd replace' if its data is permanently lost"
            );
        _layout = _label.Layout;
        _directory = new DeviceDirectory(device, _layout);
        _files = _directory.Read().ToImmutableSortedDictionary(StringComparer.Ordinal).ToBuilder();
        ThrowIfFileTableMayBeOutdated();

        // The two copies of the file table (directory) are written one after the other. A killed process may have left
        // the newer one unsynced, and it must be durable before the next write replaces the older one.
        device.Sync();
        AllocateDirectory();

        _free = new UnitAllocator(_layout.Units);
        MarkUnitsOfFilesUsed();

        RefillReserve();
    }

    public IBlockFile Device { get; }

    public string DeviceName => Device.Name;

    public long FreeBytes => Device.MaxSpace - _layout.GetUnitOffset(_layout.Units - _free.Count);

    public long UnallocatedBytes => Math.Min(FreeBytes, (long)_free.Count * _layout.UnitBytes);

    public bool HasSharedSync => true;

    /// <summary>The number of bytes available to files.</summary>
    public long CapacityBytes => (long)(_layout.Units - ReserveUnits) * _layout.UnitBytes;

    /// <summary>Whether the store has the whole device, instead of a block file of a configured size.</summary>
    public bool IsDedicated { get; init; }

    public long? DeviceCapacityBytes => IsDedicated ? CapacityBytes - MarginBytes : null;

    /// <summary>The space that the WAL and the index need beyond the capacity of a store on a whole device.</summary>
    private long MarginBytes
    {
        get
        {
            long neededBytes = WorkingSpaceBytes + (CapacityBytes / ObsoleteIndexDivisor);
            return Math.Min(neededBytes, CapacityBytes / MaxMarginDivisor);
        }
    }

    private int ReserveUnits => Math.Min(_layout.Units / ReserveDivisor, MaxReserveBytes / _layout.UnitBytes);

    /// <summary>Formats the device with an empty directory. Its previous contents are lost.</summary>
    public static void Format(IBlockFile device)
    {
        DeviceLayout layout = DeviceLayout.Create(device.Length);
        var directory = new DeviceDirectory(device, layout);
        directory.PreallocateSlots();
        directory.Write(new SortedDictionary<string, DeviceInode>(StringComparer.Ordinal));
        DeviceLabel.Write(device, layout); // Write the label last: the store does not exist until it has one.
    }

    public void Grow()
    {
        DeviceLayout grown = _layout.GrowTo(Device.Length);
        if (!IsDedicated || grown == _layout)
        {
            return;
        }

        // The label must cover the new units before the file table refers to any of them.
        DeviceLabel.Write(Device, grown);
        lock (_lock)
        {
            _free.Release(new AllocationUnitRange(_layout.Units, grown.Units - _layout.Units));
            _layout = grown;
            RefillReserve();
        }
    }

    public IReadOnlyList<BadCopy> FindBadCopies() => [.. _label.BadCopies, .. _directory.BadCopies];

    public bool Exists(string name)
    {
        lock (_lock)
        {
            return _files.ContainsKey(name);
        }
    }

    public IBlockFile Open(string name, bool create)
    {
        lock (_lock)
        {
            if (!_files.TryGetValue(name, out DeviceInode? inode))
            {
                if (!create)
                {
                    throw new FileNotFoundException($"{DeviceName}:{name} is missing", name);
                }

                _changes++;
                inode = new DeviceInode { LastChange = _changes };
                _files.Add(name, inode);
            }

            return new DeviceFile(this, name, inode);
        }
    }

    public void Delete(string name)
    {
        lock (_lock)
        {
            if (_files.Remove(name, out DeviceInode? inode))
            {
                _released.AddRange(inode.Runs);
                _changes++;
            }
        }
    }

    public void Rename(string from, string to)
    {
        lock (_lock)
        {
            if (!_files.Remove(from, out DeviceInode? inode))
            {
                throw new FileNotFoundException($"{DeviceName}:{from} is missing", from);
            }

            if (_files.Remove(to, out DeviceInode? replaced))
            {
                _released.AddRange(replaced.Runs);
            }

            _files.Add(to, inode);
            _changes++;
        }
    }

    /// <summary>Returns the names of the files directly in a directory. An empty name means the root.</summary>
    public IReadOnlyList<string> List(string directory)
    {
        string prefix = directory.Length == 0 ? "" : directory + "/";
        lock (_lock)
        {
            List<string> names = [];
            foreach (string path in _files.Keys)
            {
                if (!path.StartsWith(prefix, StringComparison.Ordinal))
                {
                    continue;
                }

                string name = path[prefix.Length..];
                bool isInSubdirectory = name.Contains('/', StringComparison.Ordinal);
                if (!isInSubdirectory)
                {
                    names.Add(name);
                }
            }

            return names;
        }
    }

    /// <summary>
    /// Makes all changes to the file table durable, whichever directory is named, and then frees the units of the files
    /// that were deleted before the call.
    /// </summary>
    public void SyncDirectory(string directory)
    {
        lock (_writeLock)
        {
            // A snapshot of the table is written, so that client I/O, which needs the inner lock, does not wait for the
            // disk.
            ImmutableSortedDictionary<string, DeviceInode> files;
            long changeCount;
            int releasedRunCount;
            lock (_lock)
            {
                files = _files.ToImmutable();
                changeCount = _changes;
                releasedRunCount = _released.Count;
            }

            if (changeCount == _durableChanges)
            {
                return;
            }

            // Only the first releasedRunCount entries of _released are freed, because later deletions are not in the
            // snapshot.
            _directory.Write(files);
            MarkSnapshotDurable(changeCount, releasedRunCount);
        }
    }

    /// <summary>
    /// Frees the units of the files that were deleted before a snapshot of the file table. Now that it has been
    /// written, a crash can no longer restore those files.
    /// </summary>
    private void MarkSnapshotDurable(long changes, int releasedRuns)
    {
        lock (_lock)
        {
            _free.ReleaseAll(_released[..releasedRuns]);
            _released.RemoveRange(0, releasedRuns);
            RefillReserve();
            Volatile.Write(ref _durableChanges, changes);
        }
    }

    public void Dispose() => Device.Dispose();

    /// <summary>Allocates units to a file until it has this length.</summary>
    /// <param name="isPreallocation">
    /// Whether the space is only being preallocated. Such a request may fail, and never uses the reserve.
    /// </param>
    internal void ExtendFile(DeviceInode inode, long length, string name, bool isPreallocation)
    {
        if (length <= inode.Length)
        {
            return;
        }

        if (TryExtend(inode, length, mayUseReserve: false))
        {
            return;
        }

        // Syncing frees the units of deleted files, which have their space even if the file system is full.
        SyncDirectory("");
        if (!TryExtend(inode, length, mayUseReserve: !isPreallocation))
        {
            throw new DiskFullException($"{DeviceName}:{name}: no space left on device");
        }
    }

    /// <summary>Returns the device offset of a file range, and how many of its bytes are contiguous there.</summary>
    internal (long DeviceOffset, int Count) MapRange(DeviceInode inode, long offset, int length)
    {
        foreach (AllocationUnitRange run in inode.Runs)
        {
            long runBytes = (long)run.Count * _layout.UnitBytes;
            if (offset < runBytes)
            {
                long deviceOffset = _layout.GetUnitOffset(run.Start) + offset;
                int count = (int)Math.Min(length, runBytes - offset);
                return (deviceOffset, count);
            }

            offset -= runBytes;
        }

        throw new EndOfStreamException($"{DeviceName}: offset is {offset} bytes past the end of the file");
    }

    /// <summary>Whether the file's length or units have changed since the directory was last made durable.</summary>
    internal bool IsDirty(DeviceInode inode) => inode.LastChange > Volatile.Read(ref _durableChanges);

    /// <summary>Allocates the directory slots, which have holes if the store was copied as a sparse file.</summary>
    private void AllocateDirectory()
    {
        try
        {
            _directory.PreallocateSlots();
        }
        catch (DiskFullException)
        {
            // The existing data can still be read and removed.
        }
    }

    /// <exception cref="StoreFailedException">Two files share a unit, or a file has too few.</exception>
    private void MarkUnitsOfFilesUsed()
    {
        foreach ((string name, DeviceInode inode) in _files)
        {
            bool hasOwnUnits = Array.TrueForAll(inode.Runs, _free.TryMarkUsed);
            if (!hasOwnUnits || inode.Length > (long)inode.Units * _layout.UnitBytes)
            {
                throw new StoreFailedException(
                    $"{Device.Name}: the allocation units of {name} overlap another file or do not cover its length"
                );
            }
        }
    }

    /// <summary>
    /// Grows a file to the given length. Space is allocated in fixed-size units, which come from the free ones, or else
    /// from an emergency reserve if that is allowed.
    /// </summary>
    /// <returns>False if there is not enough space, in which case the file is unchanged.</returns>
    private bool TryExtend(DeviceInode inode, long length, bool mayUseReserve)
    {
        lock (_lock)
        {
            int neededUnits = (int)((length + _layout.UnitBytes - 1) / _layout.UnitBytes);
            int missingUnits = neededUnits - inode.Units;
            List<AllocationUnitRange>? runs = TryAllocateMissingUnits(missingUnits, mayUseReserve);
            if (runs is null)
            {
                return false;
            }

            // The units are added before the length grows, because readers take no lock.
            _changes++;
            inode.LastChange = _changes;
            foreach (AllocationUnitRange run in runs)
            {
                inode.Append(run);
            }

            inode.Length = Math.Max(inode.Length, length); // Another thread may have grown the file concurrently.
            return true;
        }
    }

    /// <summary>
    /// Allocates the units that a file lacks, if any. Returns null if there is not enough space. The caller holds the
    /// lock.
    /// </summary>
    private List<AllocationUnitRange>? TryAllocateMissingUnits(int missingUnits, bool mayUseReserve)
    {
        if (missingUnits <= 0)
        {
            return [];
        }

        List<AllocationUnitRange>? runs = TryAllocate(missingUnits);
        if (runs is null && mayUseReserve)
        {
            return _reserve.Allocate(missingUnits);
        }

        return runs;
    }

    /// <summary>
    /// Release 0.1 wrote each version of the file table to only one copy. A bad copy may thus have been the current
    /// one, and continuing with the other could drop acknowledged writes.
    /// </summary>
    private void ThrowIfFileTableMayBeOutdated()
    {
        BadCopy? invalid = _directory.BadCopies.FirstOrDefault(static copy => copy.Defect != CopyDefect.Outdated);
        if (invalid is null || !_label.IsFromFirstRelease)
        {
            return;
        }

        throw new StoreFailedException(
            $"{invalid.Describe()}. Release 0.1 wrote this store, so the other copy may lack the latest writes; "
                + "replace the OSD",
            invalid.ReadError
        );
    }

    /// <summary>Refills the reserve from the free units whose space can be allocated.</summary>
    private void RefillReserve()
    {
        int wantedUnits = Math.Min(ReserveUnits - _reserve.Count, _free.Count);
        for (int units = wantedUnits; units > 0; units /= 2)
        {
            List<AllocationUnitRange>? runs = TryAllocate(units);
            if (runs is not null)
            {
                _reserve.ReleaseAll(runs);
                return;
            }
        }
    }

    /// <summary>Takes free units and reserves their space on the device.</summary>
    /// <returns>
    /// Null if there are not enough free units, or the file system under a sparse file has no space for them.
    /// </returns>
    private List<AllocationUnitRange>? TryAllocate(int units)
    {
        List<AllocationUnitRange>? runs = _free.Allocate(units);
        if (runs is null)
        {
            return null;
        }

        try
        {
            foreach (AllocationUnitRange run in runs)
            {
                Device.Allocate(_layout.GetUnitOffset(run.Start), (long)run.Count * _layout.UnitBytes);
            }

            return runs;
        }
        catch (DiskFullException)
        {
            // The file system is full, so the units cannot be used for now.
            _free.ReleaseAll(runs);
            return null;
        }
    }
}
