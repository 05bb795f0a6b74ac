namespace Cairn.Store.Devices;

/// <summary>
/// A store's files on a raw device, without a file system: a directory of names, and units of 256 KiB behind them. What was deleted is not
/// given to another file before a directory without it is durable, for until then a crash brings it back.
/// </summary>
internal sealed class DeviceStorage : IBlockStorage
{
    /// <summary>The reserve is enough for a WAL file and a few checkpoints of the index.</summary>
    private const int ReserveBytesMax = 64 << 20;

    private readonly DeviceLayout _layout;
    private readonly DeviceDirectory _directory;
    private readonly SortedDictionary<string, DeviceInode> _files;
    private readonly FreeUnits _free;
    private readonly List<UnitRun> _released = [];

    /// <summary>Units reserved for writes that must succeed, in case data or other users of the file system take the rest.</summary>
    private readonly FreeUnits _reserve = new(0);
    private readonly int _reserveUnits;
    private readonly Lock _lock = new();

    /// <param name="device">The device. This object takes ownership of it.</param>
    /// <exception cref="StoreFormatException">The device holds no store, or one of another version.</exception>
    /// <exception cref="StoreFailedException">It is damaged.</exception>
    public DeviceStorage(IBlockFile device)
    {
        Device = device;
        _layout = DeviceLayout.Read(device) ?? throw new StoreFormatException(
            ErrorCode.StoreNotFound,
            $"there is no store on {device.Name}: is it the right disk? Only a new OSD's is made, by cairn-osd mkfs");
        _directory = new DeviceDirectory(device, _layout);
        _files = _directory.Read();
        device.Sync(); // A killed process may have left the directory unsynced, and the next write replaces the older copy.
        AllocateDirectory();
        _free = new FreeUnits(_layout.Units);
        foreach ((string name, DeviceInode inode) in _files)
        {
            if (!Array.TrueForAll(inode.Runs, _free.TryTake) || inode.Length > (long)inode.Units * _layout.UnitBytes)
            {
                throw new StoreFailedException($"{device.Name}: {name} has units that another file has, or too few");
            }
        }

        _reserveUnits = Math.Min(_layout.Units / 64, ReserveBytesMax / _layout.UnitBytes);
        FillReserve();
    }

    public IBlockFile Device { get; }

    public string DeviceName => Device.Name;

    public long FreeBytes => Device.SpaceMax - _layout.UnitAt(_layout.Units - _free.Count);

    public bool SyncsAsOne => true;

    /// <summary>Bytes that files may take.</summary>
    public long CapacityBytes => (long)(_layout.Units - _reserveUnits) * _layout.UnitBytes;

    /// <summary>Formats the device as an empty storage. Its old contents are lost.</summary>
    public static void Format(IBlockFile device)
    {
        DeviceLayout layout = DeviceLayout.For(device.Length);
        var directory = new DeviceDirectory(device, layout);
        directory.Allocate();
        directory.Write(new SortedDictionary<string, DeviceInode>(StringComparer.Ordinal));
        layout.Write(device); // This goes last, because without a label there is no store.
    }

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

                _files.Add(name, inode = new DeviceInode { HasChanged = true });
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
        }
    }

    public IReadOnlyList<string> List(string directory)
    {
        string prefix = directory.Length == 0 ? "" : directory + "/";
        lock (_lock)
        {
            return [.. _files.Keys.Where(n => n.StartsWith(prefix, StringComparison.Ordinal)).Select(n => n[prefix.Length..])
                .Where(static n => !n.Contains('/', StringComparison.Ordinal))];
        }
    }

    public void SyncDirectory(string directory)
    {
        lock (_lock)
        {
            WriteDirectory();
        }
    }

    public void Dispose() => Device.Dispose();

    /// <summary>Allocates units to a file until it has this length.</summary>
    /// <param name="isAhead">
    /// Whether the space is only being preallocated. Such a request may be refused, and never uses the reserve.
    /// </param>
    internal void Grow(DeviceInode inode, long length, string name, bool isAhead)
    {
        if (length <= inode.Length)
        {
            return;
        }

        lock (_lock)
        {
            int missing = (int)((length + _layout.UnitBytes - 1) / _layout.UnitBytes) - inode.Units;
            if (missing > 0)
            {
                inode.Runs =
                [
                    .. inode.Runs,
                    .. Allocate(missing, isAhead) ?? throw new DiskFullException($"{DeviceName}:{name}: no space left on the device"),
                ];
            }

            inode.Length = Math.Max(inode.Length, length); // Another thread may have grown it meanwhile.
            inode.HasChanged = true;
        }
    }

    /// <summary>The device offset of a range of a file, and how much of the range lies in that run.</summary>
    internal (long At, int Count) Place(DeviceInode inode, long offset, int length)
    {
        foreach (UnitRun run in inode.Runs)
        {
            long bytes = (long)run.Count * _layout.UnitBytes;
            if (offset < bytes)
            {
                return (_layout.UnitAt(run.Start) + offset, (int)Math.Min(length, bytes - offset));
            }

            offset -= bytes;
        }

        throw new EndOfStreamException($"{DeviceName}: {offset} bytes behind a file's end");
    }

    internal void SyncIfChanged(DeviceInode inode)
    {
        if (inode.HasChanged)
        {
            SyncDirectory("");
        }
    }

    /// <summary>In stores made by earlier versions the directory's slots are sparse.</summary>
    private void AllocateDirectory()
    {
        try
        {
            _directory.Allocate();
        }
        catch (DiskFullException)
        {
            // The existing data can still be read and removed.
        }
    }

    private List<UnitRun>? Allocate(int units, bool isAhead)
    {
        try
        {
            return Allocate(units) ?? (isAhead ? null : _reserve.Allocate(units));
        }
        catch (DiskFullException) when (!isAhead && _reserve.Count >= units)
        {
            return _reserve.Allocate(units);
        }
    }

    /// <summary>Refills the reserve, as far as there are free units whose space can be allocated.</summary>
    private void FillReserve()
    {
        for (int units = Math.Min(_reserveUnits - _reserve.Count, _free.Count); units > 0; units /= 2)
        {
            try
            {
                AllocateFree(units)?.ForEach(_reserve.Release);
                return;
            }
            catch (DiskFullException)
            {
                // Try again with fewer units.
            }
        }
    }

    private List<UnitRun>? Allocate(int units)
    {
        try
        {
            if (AllocateFree(units) is { } runs)
            {
                return runs;
            }
        }
        catch (DiskFullException) when (_released.Count > 0)
        {
            // The file system under a sparse file is full, but the units of deleted files still have their space.
        }

        WriteDirectory();
        return AllocateFree(units);
    }

    private List<UnitRun>? AllocateFree(int units)
    {
        List<UnitRun>? runs = _free.Allocate(units);
        try
        {
            runs?.ForEach(run => Device.Allocate(_layout.UnitAt(run.Start), (long)run.Count * _layout.UnitBytes));
        }
        catch (DiskFullException)
        {
            runs!.ForEach(_free.Release);
            throw;
        }

        return runs;
    }

    private void WriteDirectory()
    {
        _directory.Write(_files);
        _released.ForEach(_free.Release);
        _released.Clear();
        FillReserve();
        foreach (DeviceInode inode in _files.Values)
        {
            inode.HasChanged = false;
        }
    }
}
