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

    private const long MinHeadroomBytes = 64 << 20;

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
        if (File.Exists(Path.Combine(directory, Superblock.Name)) || PathExists(Path.Combine(directory, BlockName)))
        {
            throw new StoreFormatException(
                ErrorCode.StoreExists,
                $"{directory} already contains a store; mkfs will not overwrite it"
            );
        }

        if (new FileInfo(Path.Combine(directory, FastName)) is { LinkTarget: not null } leftover)
        {
            leftover.Delete(); // Left over from an interrupted mkfs.
        }

        return options switch
        {
            { FastDevice: { } fast } => CreateSplitStorage(directory, fast, identity, options),
            { BlockDevice: null, SeparateFiles: true } => new DirectoryStorage(directory),
            _ => CreateBlockStorage(directory, options),
        };
    }

    /// <summary>
    /// Marks the storage from <see cref="Create"/> as a finished store. A mkfs that is interrupted before this can be
    /// run again.
    /// </summary>
    public static void CompleteCreation(string directory)
    {
        string unfinished = Path.Combine(directory, UnfinishedName);
        if (File.Exists(unfinished))
        {
            File.Move(unfinished, Path.Combine(directory, BlockName));
            Posix.SyncDirectory(directory);
        }
    }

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

        return File.Exists(Path.Combine(directory, Superblock.Name))
            ? new DirectoryStorage(directory)
            : throw new StoreFormatException(
                ErrorCode.StoreNotFound,
                $"no store found in {directory}; check that its disk is mounted, or run 'cairn-osd mkfs' if this is a new OSD"
            );
    }

    /// <summary>Checks whether a path exists, including as a dangling symlink.</summary>
    private static bool PathExists(string path) => new FileInfo(path) is { Exists: true } or { LinkTarget: not null };

    private static DeviceStorage OpenDevice(string path)
    {
        var raw = new RawDevice(path);
        try
        {
            return new DeviceStorage(raw);
        }
        catch
        {
            raw.Dispose();
            throw;
        }
    }

    private static IBlockStorage AttachFastDevice(DeviceStorage data, string link)
    {
        DevicePairLabel? label = DevicePairLabel.Read(data);
        if (label is null && !PathExists(link))
        {
            return data;
        }

        DeviceStorage fast;
        try
        {
            fast = OpenDevice(link);
        }
        catch (IOException e) when (label is not null && e is not StoreInUseException)
        {
            int osd = label.Identity.OsdId;
            throw new StoreFormatException(
                ErrorCode.FastDeviceMissing,
                $"cannot open the DB device {new FileInfo(link).LinkTarget ?? $"for {link}"}, which holds the WAL and index of "
                    + $"osd.{osd}: it is missing or is a different disk ({e.Message}). If the device is lost, the OSD cannot be recovered; "
                    + $"run 'cairn osd replace {osd}'",
                e
            );
        }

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

    private static DeviceStorage CreateBlockStorage(string directory, StoreOptions options) =>
        options.BlockDevice is { } device
            ? CreateOnDevice(device, Path.Combine(directory, BlockName))
            : CreateInFile(Path.Combine(directory, UnfinishedName), options.CapacityBytes);

    /// <summary>Creates a store on two devices. Neither is written until both are known to be empty.</summary>
    private static SplitStorage CreateSplitStorage(
        string directory,
        string fastDevice,
        StoreIdentity identity,
        StoreOptions options
    )
    {
        if (options is { BlockDevice: null, SeparateFiles: true })
        {
            throw new StoreFormatException(
                ErrorCode.InvalidArgument,
                "the multi-file store layout does not support a DB device"
            );
        }

        var raw = new RawDevice(fastDevice);
        DeviceStorage? data = null;
        try
        {
            if (raw.Length < MinFastBytes)
            {
                throw new StoreFormatException(
                    ErrorCode.InvalidArgument,
                    $"{fastDevice} is too small ({raw.Length} bytes): the WAL and index need at least 1 GiB"
                );
            }

            ThrowIfNotEmpty(raw);
            data = CreateBlockStorage(directory, options);
            DeviceStorage.Format(raw);
            File.CreateSymbolicLink(Path.Combine(directory, FastName), Path.GetFullPath(fastDevice));
            Posix.SyncDirectory(directory);
            return SplitStorage.Create(data, new DeviceStorage(raw), identity);
        }
        catch
        {
            data?.Dispose();
            raw.Dispose();
            throw;
        }
    }

    private static DeviceStorage CreateOnDevice(string device, string link)
    {
        var raw = new RawDevice(device);
        try
        {
            ThrowIfNotEmpty(raw);
            DeviceStorage.Format(raw);
            File.CreateSymbolicLink(link, Path.GetFullPath(device));
            Posix.SyncDirectory(Path.GetDirectoryName(link)!);
            return new DeviceStorage(raw);
        }
        catch
        {
            raw.Dispose();
            throw;
        }
    }

    /// <summary>
    /// Creates a store in a sparse file. The headroom beyond the capacity is for spare WAL files and index runs being
    /// merged.
    /// </summary>
    private static DeviceStorage CreateInFile(string file, long capacity)
    {
        // An interrupted mkfs leaves the file. The owner of the directory could have left a symlink instead.
        File.Delete(file);
        const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite;
        FileStreamOptions creation = new()
        {
            Mode = FileMode.CreateNew,
            Access = FileAccess.Write,
            UnixCreateMode = OwnerOnly,
        };
        using (FileStream stream = new(file, creation))
        {
            stream.SetLength(AlignedBuffer.RoundUp(capacity + (capacity / 8) + MinHeadroomBytes));
        }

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

    /// <summary>
    /// Checks that the start of the device is zeroed. Every file system and partition table stores data there.
    /// </summary>
    private static void ThrowIfNotEmpty(RawDevice device)
    {
        using var firstBytes = new AlignedBuffer((int)Math.Min(device.Length, 1 << 20) & -IBlockFile.BlockSize);
        device.Read(0, firstBytes.Span);
        if (firstBytes.Span.ContainsAnyExcept((byte)0))
        {
            throw new StoreFormatException(
                ErrorCode.NotEmpty,
                $"{device.Name} is not empty: it may contain a store, a file system or a partition table; to start an OSD that it "
                    + "contains, run 'cairn-bootstrap-osd --activate', or to wipe it, run 'cairn-zap-disk'"
            );
        }
    }
}
