using Cairn.Store.Layout;

namespace Cairn.Store.Devices;

/// <summary>
/// Locates the store of a data directory. The store is on <c>block</c>, which is a file or a symlink to a block device,
/// or in separate files if there is no <c>block</c>. If there is also a <c>block.db</c> symlink, the WAL and index are
/// on that device.
/// </summary>
internal static class BlockStorageFactory
{
    public const string BlockName = "block";
    public const string FastName = "block.db";

    /// <summary>The block file's name until mkfs has finished.</summary>
    private const string UnfinishedName = "block.new";

    /// <summary>A block file is larger than the store's capacity by this many bytes, plus a fraction of it.</summary>
    private const long MinHeadroomBytes = 64 << 20;
    private const int HeadroomDivisor = 8;

    /// <summary>A device counts as empty if this many bytes at its start are zero.</summary>
    private const int EmptyCheckBytes = 1 << 20;

    /// <summary>The minimum size of a fast device. The WAL of a large store needs a third of this.</summary>
    private const long MinFastBytes = 1L << 30;

    /// <summary>All file names that a store may use in its data directory.</summary>
    public static IReadOnlyList<string> Names { get; } =
    [
        BlockName,
        FastName,
        UnfinishedName,
        Superblock.Name,
        "superblock.new",
        "manifest",
        "manifest.new",
        "lock",
        "wal",
        "data",
        "index",
    ];

    /// <summary>Creates empty storage for a store.</summary>
    /// <exception cref="StoreFormatException">A store already exists, or the device is not empty.</exception>
    public static IBlockStorage Create(string directory, StoreIdentity identity, StoreOptions options)
    {
        Directory.CreateDirectory(directory);
        if (HasSuperblockFile(directory) || PathExists(Path.Combine(directory, BlockName)))
        {
            throw new StoreFormatException(
                ErrorCode.StoreExists,
                $"{directory} already contains a store; mkfs will not overwrite it"
            );
        }

        DeleteLeftoverFastLink(directory);

        // The options select the layout: two devices, separate files, or a single device or block file.
        if (options.FastDevice is not null)
        {
            return CreateSplitStorage(directory, options.FastDevice, identity, options);
        }

        if (UsesSeparateFiles(options))
        {
            return new DirectoryStorage(directory);
        }

        return CreateBlockStorage(directory, identity, options);
    }

    /// <summary>Deletes the symlink to the DB device, which an interrupted mkfs may have left.</summary>
    private static void DeleteLeftoverFastLink(string directory)
    {
        var fastLink = new FileInfo(Path.Combine(directory, FastName));
        if (fastLink.LinkTarget is not null)
        {
            fastLink.Delete();
        }
    }

    /// <summary>
    /// Marks the storage from <see cref="Create"/> as a finished store. A mkfs that is interrupted before this can be
    /// run again.
    /// </summary>
    public static void CompleteCreation(string directory, IBlockStorage storage)
    {
        IReadOnlyList<DeviceStorage> devices = storage switch
        {
            SplitStorage pair => pair.Devices,
            DeviceStorage device => [device],
            _ => [],
        };
        foreach (DeviceStorage device in devices.Where(static device => device.IsDedicated))
        {
            DeviceClaim.Clear(device.Device);
        }

        string unfinished = Path.Combine(directory, UnfinishedName);
        if (File.Exists(unfinished))
        {
            File.Move(unfinished, Path.Combine(directory, BlockName));
            Posix.SyncDirectory(directory);
        }
    }

    /// <summary>Opens the storage of an existing store, in whichever layout it has.</summary>
    /// <exception cref="StoreFormatException">There is no store.</exception>
    /// <exception cref="StoreInUseException">Another process has the store open.</exception>
    public static IBlockStorage Open(string directory)
    {
        string block = Path.Combine(directory, BlockName);
        if (PathExists(block))
        {
            DeviceStorage data = OpenDevice(block);
            try
            {
                return AttachFastDevice(data, Path.Combine(directory, FastName));
            }
            catch
            {
                data.Dispose();
                throw;
            }
        }

        // Without a block file or device, the store can only be in separate files.
        if (!HasSuperblockFile(directory))
        {
            throw new StoreFormatException(
                ErrorCode.StoreNotFound,
                $"no store found in {directory}; check that its disk is mounted, "
                    + "or replace the OSD with 'cairn osd replace' if its data is permanently lost"
            );
        }

        return new DirectoryStorage(directory);
    }

    private static bool HasSuperblockFile(string directory) => File.Exists(Path.Combine(directory, Superblock.Name));

    private static bool UsesSeparateFiles(StoreOptions options) => options.BlockDevice is null && options.SeparateFiles;

    /// <summary>Checks whether a path exists, including as a dangling symlink.</summary>
    private static bool PathExists(string path)
    {
        var file = new FileInfo(path);
        return file.Exists || file.LinkTarget is not null;
    }

    private static DeviceStorage OpenDevice(string path)
    {
        var raw = new RawDevice(path);
        try
        {
            bool isLinkToDevice = new FileInfo(path).LinkTarget is not null;
            return new DeviceStorage(raw) { IsDedicated = isLinkToDevice };
        }
        catch
        {
            raw.Dispose();
            throw;
        }
    }

    /// <summary>
    /// Pairs the data device with its DB device, the optional fast device that holds the WAL and the index. It returns
    /// the data device alone if the store has no DB device.
    /// </summary>
    private static IBlockStorage AttachFastDevice(DeviceStorage data, string link)
    {
        // A data device has a label only if it was created with a DB device. If only the symlink exists, assembling the
        // two reports the mismatch.
        DevicePairLabel? label = DevicePairLabel.Read(data);
        if (label is null && !PathExists(link))
        {
            return data;
        }

        DeviceStorage fast = OpenFastDevice(link, label);
        try
        {
            return SplitStorage.Assemble(data, fast);
        }
        catch
        {
            fast.Dispose();
            throw;
        }
    }

    /// <summary>
    /// Opens the DB device. If that fails although the data device has a label, and thus needs a DB device, the error
    /// explains the consequences.
    /// </summary>
    private static DeviceStorage OpenFastDevice(string link, DevicePairLabel? label)
    {
        try
        {
            return OpenDevice(link);
        }
        catch (IOException e) when (label is not null && e is not StoreInUseException)
        {
            int osd = label.Identity.OsdId;
            string device = new FileInfo(link).LinkTarget ?? $"for {link}";
            throw new StoreFormatException(
                ErrorCode.FastDeviceMissing,
                $"cannot open the DB device {device}, which holds the WAL and index of osd.{osd}: "
                    + $"it is missing or is a different disk ({e.Message}). "
                    + $"If the device is lost, the OSD cannot be recovered; run 'cairn osd replace {osd}'",
                e
            );
        }
    }

    private static DeviceStorage CreateBlockStorage(string directory, StoreIdentity identity, StoreOptions options)
    {
        if (options.BlockDevice is not null)
        {
            return CreateOnDevice(options.BlockDevice, Path.Combine(directory, BlockName), identity);
        }

        return CreateInFile(Path.Combine(directory, UnfinishedName), options.CapacityBytes);
    }

    /// <summary>
    /// Creates a store on a data device and a fast (DB) device, which holds the WAL and the index. Neither is written
    /// until both are known to be empty.
    /// </summary>
    private static SplitStorage CreateSplitStorage(
        string directory,
        string fastDevice,
        StoreIdentity identity,
        StoreOptions options
    )
    {
        if (UsesSeparateFiles(options))
        {
            throw new StoreFormatException(
                ErrorCode.InvalidArgument,
                "the multi-file store layout does not support a DB device"
            );
        }

        var fastRaw = new RawDevice(fastDevice);
        DeviceStorage? data = null;
        try
        {
            ThrowIfTooSmall(fastRaw, fastDevice);

            // The fast device is checked first and formatted last. In between, CreateBlockStorage checks the data
            // device.
            ThrowIfNotEmpty(fastRaw);
            data = CreateBlockStorage(directory, identity, options);

            ClaimAndFormat(fastRaw, identity);
            File.CreateSymbolicLink(Path.Combine(directory, FastName), Path.GetFullPath(fastDevice));
            Posix.SyncDirectory(directory);
            return SplitStorage.Create(data, new DeviceStorage(fastRaw) { IsDedicated = true }, identity);
        }
        catch
        {
            data?.Dispose();
            fastRaw.Dispose();
            throw;
        }
    }

    /// <summary>Checks that a DB device is large enough for the WAL and the index.</summary>
    private static void ThrowIfTooSmall(RawDevice fastRaw, string fastDevice)
    {
        if (fastRaw.Length < MinFastBytes)
        {
            throw new StoreFormatException(
                ErrorCode.InvalidArgument,
                $"{fastDevice} is too small ({fastRaw.Length} bytes): the WAL and index need at least 1 GiB"
            );
        }
    }

    private static DeviceStorage CreateOnDevice(string device, string link, StoreIdentity identity)
    {
        var raw = new RawDevice(device);
        try
        {
            ThrowIfNotEmpty(raw);
            ClaimAndFormat(raw, identity);
            File.CreateSymbolicLink(link, Path.GetFullPath(device));
            Posix.SyncDirectory(Path.GetDirectoryName(link)!);
            return new DeviceStorage(raw) { IsDedicated = true };
        }
        catch
        {
            raw.Dispose();
            throw;
        }
    }

    /// <summary>The first write names the owner, so that an interrupted mkfs can recognize its own device.</summary>
    private static void ClaimAndFormat(RawDevice device, StoreIdentity owner)
    {
        // This throws if the device is too small, before anything has been written.
        DeviceLayout.Create(device.Length);

        DeviceClaim.Write(device, owner);
        DeviceStorage.Format(device);
    }

    /// <summary>
    /// Creates a store in a sparse file. The headroom beyond the capacity is for spare WAL files and index runs being
    /// merged.
    /// </summary>
    private static DeviceStorage CreateInFile(string file, long capacity)
    {
        // An interrupted mkfs leaves the file. The owner of the directory could have left a symlink instead.
        File.Delete(file);

        long headroom = (capacity / HeadroomDivisor) + MinHeadroomBytes;
        CreateSparseFile(file, length: AlignedBuffer.RoundUp(capacity + headroom));

        var raw = new RawDevice(file);
        try
        {
            DeviceStorage.Format(raw);
            return new DeviceStorage(raw);
        }
        catch
        {
            raw.Dispose();
            throw;
        }
    }

    private static void CreateSparseFile(string file, long length)
    {
        const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite;
        FileStreamOptions creation = new()
        {
            Mode = FileMode.CreateNew,
            Access = FileAccess.Write,
            UnixCreateMode = OwnerOnly,
        };
        using FileStream stream = new(file, creation);
        stream.SetLength(length);
    }

    /// <summary>
    /// Checks that the start of the device is zeroed. Every file system and partition table stores data there.
    /// </summary>
    private static void ThrowIfNotEmpty(RawDevice device)
    {
        int length = (int)Math.Min(device.Length, EmptyCheckBytes);
        int alignedLength = length & -IBlockFile.BlockSize;
        using var firstBytes = new AlignedBuffer(alignedLength);
        device.Read(0, firstBytes.Span);
        if (firstBytes.Span.ContainsAnyExcept((byte)0))
        {
            throw new StoreFormatException(
                ErrorCode.NotEmpty,
                $"{device.Name} is not empty: it may contain a store, a file system or a partition table; "
                    + "to start an OSD that it contains, run 'cairn-bootstrap-osd --activate', "
                    + "or to wipe it, run 'cairn-zap-disk'"
            );
        }
    }
}
