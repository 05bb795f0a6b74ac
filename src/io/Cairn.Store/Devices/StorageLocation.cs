using Cairn.Store.Layout;

namespace Cairn.Store.Devices;

/// <summary>
/// Where the store of a data directory is: on its <c>block</c>, which is a file there or a link to a block device, or, without one, in
/// files of its own. If there is a link <c>block.db</c> as well, WAL and index are on that device.
/// </summary>
internal static class StorageLocation
{
    public const string BlockName = "block";
    public const string FastName = "block.db";

    /// <summary>The block file's name until mkfs has finished.</summary>
    private const string UnfinishedName = "block.new";

    private const long RoomBytesMin = 64 << 20;

    /// <summary>The WAL of a large store needs a third of this.</summary>
    private const long FastBytesMin = 1L << 30;

    /// <summary>Every name that a store may have in its data directory.</summary>
    public static IReadOnlyList<string> Names { get; } =
    [
        BlockName, FastName, UnfinishedName, Superblock.Name, "superblock.new", "manifest", "manifest.new", "lock", "wal", "data", "index",
    ];

    /// <summary>Makes an empty place for a store.</summary>
    /// <exception cref="StoreFormatException">There is a store already, or the device holds something else.</exception>
    public static IBlockStorage Create(string directory, StoreIdentity identity, StoreOptions options)
    {
        Directory.CreateDirectory(directory);
        if (File.Exists(Path.Combine(directory, Superblock.Name)) || IsThere(Path.Combine(directory, BlockName)))
        {
            throw new StoreFormatException(ErrorCode.StoreExists, $"{directory} has a store already; mkfs will not overwrite it");
        }

        if (new FileInfo(Path.Combine(directory, FastName)) is { LinkTarget: not null } left)
        {
            left.Delete(); // An interrupted mkfs left it.
        }

        return options switch
        {
            { FastDevice: { } fast } => CreateSplit(directory, fast, identity, options),
            { BlockDevice: null, SeparateFiles: true } => new DirectoryStorage(directory),
            _ => CreateBlock(directory, options),
        };
    }

    /// <summary>
    /// Marks the storage from <see cref="Create"/> as a finished store. A mkfs that is interrupted before this can be run again.
    /// </summary>
    public static void Finish(string directory)
    {
        string unfinished = Path.Combine(directory, UnfinishedName);
        if (File.Exists(unfinished))
        {
            File.Move(unfinished, Path.Combine(directory, BlockName));
            Posix.SyncDirectory(directory);
        }
    }

    /// <exception cref="StoreFormatException">There is no store.</exception>
    /// <exception cref="StoreInUseException">Another process has it open.</exception>
    public static IBlockStorage Open(string directory)
    {
        string block = Path.Combine(directory, BlockName);
        if (IsThere(block))
        {
            DeviceStorage data = OpenDevice(block);
            try
            {
                return JoinFast(data, Path.Combine(directory, FastName));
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
                $"there is no store in {directory}: is its disk mounted? Only a new OSD's is made, by cairn-osd mkfs");
    }

    /// <summary>A link counts even if it leads nowhere.</summary>
    private static bool IsThere(string path) => new FileInfo(path) is { Exists: true } or { LinkTarget: not null };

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

    private static IBlockStorage JoinFast(DeviceStorage data, string link)
    {
        PairLabel? label = PairLabel.Read(data);
        if (label is null && !IsThere(link))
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
                $"osd.{osd} has its log and index on the fast device {new FileInfo(link).LinkTarget ?? $"that {link} should link to"}, "
                + $"which is missing or is another disk ({e.Message}). If it is lost, so is this OSD: cairn osd replace {osd}",
                e);
        }

        try
        {
            return SplitStorage.Join(data, fast);
        }
        catch
        {
            fast.Dispose();
            throw;
        }
    }

    private static DeviceStorage CreateBlock(string directory, StoreOptions options) => options.BlockDevice is { } device
        ? CreateOn(device, Path.Combine(directory, BlockName))
        : CreateIn(Path.Combine(directory, UnfinishedName), options.CapacityBytes);

    /// <summary>Neither device is written before both are known to be empty.</summary>
    private static SplitStorage CreateSplit(string directory, string fastDevice, StoreIdentity identity, StoreOptions options)
    {
        if (options is { BlockDevice: null, SeparateFiles: true })
        {
            throw new StoreFormatException(ErrorCode.InvalidArgument, "a store of separate files can't have a fast device");
        }

        var raw = new RawDevice(fastDevice);
        DeviceStorage? data = null;
        try
        {
            if (raw.Length < FastBytesMin)
            {
                throw new StoreFormatException(
                    ErrorCode.InvalidArgument, $"{fastDevice} has {raw.Length} bytes; log and index need at least 1 GiB");
            }

            RequireEmpty(raw);
            data = CreateBlock(directory, options);
            DeviceStorage.Format(raw);
            File.CreateSymbolicLink(Path.Combine(directory, FastName), Path.GetFullPath(fastDevice));
            Posix.SyncDirectory(directory);
            return SplitStorage.Pair(data, new DeviceStorage(raw), identity);
        }
        catch
        {
            data?.Dispose();
            raw.Dispose();
            throw;
        }
    }

    private static DeviceStorage CreateOn(string device, string link)
    {
        var raw = new RawDevice(device);
        try
        {
            RequireEmpty(raw);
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
    /// A sparse file: what it may hold beyond the capacity is for spare WAL files, index runs being merged, and the index's scratch.
    /// </summary>
    private static DeviceStorage CreateIn(string file, long capacity)
    {
        using (FileStream stream = File.Create(file))
        {
            stream.SetLength(AlignedBuffer.RoundUp(capacity + (capacity / 8) + RoomBytesMin));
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

    /// <summary>Every file system and partition table has some data at the start of the device.</summary>
    private static void RequireEmpty(RawDevice device)
    {
        using var front = new AlignedBuffer((int)Math.Min(device.Length, 1 << 20) & -IBlockFile.BlockSize);
        device.Read(0, front.Span);
        if (front.Span.ContainsAnyExcept((byte)0))
        {
            throw new StoreFormatException(
                ErrorCode.NotEmpty, $"{device.Name} is not empty: a store, a file system or a partition table. cairn-zap-disk wipes it");
        }
    }
}
