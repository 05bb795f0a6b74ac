using Cairn.Store.Devices;
using Cairn.Store.Layout;
using Cairn.Store.Wal;

namespace Cairn.Store.Tools;

/// <summary>Identifies the contents of a disk, and wipes disks.</summary>
public static class DiskTool
{
    /// <summary>The number of bytes at each end of a disk that are inspected and wiped.</summary>
    private const int EndBytes = 1 << 20;

    /// <summary>Inspects a device without modifying or locking it. Another process may be using it.</summary>
    public static DiskContent Inspect(string device) =>
        InspectOrReportUnreadable(() =>
        {
            using ReadOnlyDevice file = new(device);
            return IdentifyContent(file);
        });

    /// <summary>Reads the number of the last transaction on a device, without modifying or locking it.</summary>
    /// <returns>Null if the device has no readable WAL, as when it is encrypted or has a DB device.</returns>
    public static ulong? TryReadLastSequence(string device)
    {
        try
        {
            using ReadOnlyDevice file = new(device);
            DeviceStorage storage = new(file);
            Manifest manifest = Manifest.Read(storage);
            WalReader wal = new(storage, Superblock.Read(storage).Salt);
            wal.ReadRaw(manifest.WalFile, manifest.WalSequence, static _ => { });
            return wal.NextSequence - 1;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    /// <summary>
    /// Locks a device, or the store in a directory, exclusively, so that it can be inspected and then wiped.
    /// </summary>
    /// <exception cref="StoreInUseException">The device is mounted or in use by another process.</exception>
    /// <exception cref="StoreFormatException">The path is a directory that contains no store.</exception>
    public static LockedDisk OpenExclusive(string path)
    {
        return Directory.Exists(path) ? LockDirectory(path) : LockDevice(path);
    }

    /// <summary>Names the owner of an empty device, before another program formats it.</summary>
    /// <exception cref="StoreInUseException">The device is mounted or in use by another process.</exception>
    public static void Claim(string device, StoreIdentity owner)
    {
        using RawDevice raw = new(device);
        DeviceClaim.Write(raw, owner);
    }

    /// <summary>Locks a device. It is wiped by zeroing its two ends, and its LUKS header if it is encrypted.</summary>
    private static LockedDisk LockDevice(string path)
    {
        RawDevice device = new(path);
        DiskContent content = Inspect(path);
        return new LockedDisk(device, content, wipe: () => Wipe(device, content));
    }

    /// <summary>Locks the store in a directory, and rejects one that only links to a device.</summary>
    private static LockedDisk LockDirectory(string path)
    {
        FileInfo block = new(Path.Combine(path, BlockStorageFactory.BlockName));
        string? target = block.LinkTarget;
        if (target is not null)
        {
            throw new StoreFormatException(
                ErrorCode.InvalidArgument,
                $"the store in {path} is on device {target}; specify that device instead"
            );
        }

        // A store in a directory is in one block file, or else in separate files. Either is wiped by deleting it.
        // Opening the block file or the storage takes the lock, and throws if another process has the store open.
        if (block.Exists)
        {
            RawDevice blockFile = new(block.FullName);
            DiskContent blockContent = Inspect(block.FullName);
            return new LockedDisk(blockFile, blockContent, wipe: () => DeleteStore(path));
        }

        IBlockStorage files = BlockStorageFactory.Open(path);
        DiskContent filesContent = InspectOrReportUnreadable(() => IdentifyStore(files));
        return new LockedDisk(files, filesContent, wipe: () => DeleteStore(path));
    }

    private static DiskContent InspectOrReportUnreadable(Func<DiskContent> inspect)
    {
        try
        {
            return inspect();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return new DiskContent(DiskContentKind.Unreadable, Problem: e.Message);
        }
    }

    /// <summary>
    /// Identifies what a device contains. It is empty if both of its ends are zeroed. Otherwise it is an encrypted
    /// store, a plain store, or something else.
    /// </summary>
    internal static DiskContent IdentifyContent(IBlockFile device)
    {
        using AlignedBuffer buffer = new(EndBytes);
        foreach ((long offset, int bytes) in GetHeadAndTailRanges(device))
        {
            device.Read(offset, buffer.Span[..bytes]);
            bool hasData = buffer.Span[..bytes].ContainsAnyExcept((byte)0);
            if (!hasData)
            {
                continue;
            }

            // A LUKS header can only be at the start of the device.
            DiskContent? encrypted = offset == 0 ? LuksLabel.Parse(buffer.Span) : null;
            DiskContent content = encrypted ?? InspectOrReportUnreadable(() => IdentifyUnencryptedContent(device));
            if (content.Owner is not null)
            {
                return content;
            }

            StoreIdentity? claimant = DeviceClaim.Read(device);
            return claimant is null
                ? content with
                {
                    HasZeroedStart = offset > 0,
                }
                : new DiskContent(DiskContentKind.Incomplete, claimant);
        }

        return new DiskContent(DiskContentKind.Empty);
    }

    private static DiskContent IdentifyUnencryptedContent(IBlockFile device)
    {
        bool hasStoreLabel = DeviceLabel.Read(device) is not null;
        if (!hasStoreLabel)
        {
            return new DiskContent(DiskContentKind.Other)
            {
                HasZeroedLabel = DeviceLabel.IsOnlyFirstCopyZeroed(device),
            };
        }

        return IdentifyStore(new DeviceStorage(device));
    }

    private static DiskContent IdentifyStore(IBlockStorage storage)
    {
        DevicePairLabel? label = DevicePairLabel.Read(storage);
        if (label is null)
        {
            return new DiskContent(DiskContentKind.Store, Superblock.Read(storage).Identity);
        }

        DiskContentKind kind = label.IsFast ? DiskContentKind.WalAndIndex : DiskContentKind.Store;
        return new DiskContent(kind, label.Identity);
    }

    private static (long Offset, int Bytes)[] GetHeadAndTailRanges(IBlockFile device)
    {
        long length = device.Length & -IBlockFile.BlockSize;
        int bytes = (int)Math.Min(length, EndBytes);
        return [(0, bytes), (length - bytes, bytes)];
    }

    /// <summary>
    /// Zeroes both ends of a device, and its LUKS header, without whose keyslots no key can decrypt the rest. The
    /// identity is erased last, so that the device is always either identified or empty.
    /// </summary>
    internal static void Wipe(IBlockFile device, DiskContent content)
    {
        long length = device.Length & -IBlockFile.BlockSize;
        long lastBlock = Math.Max(length - IBlockFile.BlockSize, 0);
        if (content.Owner is not null && DeviceClaim.Fits(device))
        {
            DeviceClaim.Write(device, content.Owner);
        }

        // The claim counts as soon as the signatures have been zeroed. An incomplete store may have a partial header.
        bool mayHaveHeader = content.IsEncrypted || content.Kind == DiskContentKind.Incomplete;
        int headBytes = mayHaveHeader ? Linux.LuksDevice.HeaderBytes : EndBytes;
        ZeroDurably(device, 0, Math.Min(DeviceClaim.SignatureBytes, lastBlock));
        ZeroDurably(device, 0, Math.Min(headBytes, lastBlock));
        ZeroDurably(device, Math.Max(length - EndBytes, 0), lastBlock);
        ZeroDurably(device, lastBlock, length);
    }

    private static void ZeroDurably(IBlockFile device, long start, long end)
    {
        using AlignedBuffer zeroes = new(EndBytes);
        zeroes.Span.Clear();
        for (long offset = start; offset < end; offset += EndBytes)
        {
            int bytes = (int)Math.Min(end - offset, EndBytes);
            device.Write(offset, zeroes.Span[..bytes]);
        }

        device.Sync();
    }

    /// <summary>
    /// Deletes the files that a store and its OSD create in the data directory. Other files are left in place.
    /// </summary>
    private static void DeleteStore(string directory)
    {
        string[] knownNames =
        [
            .. BlockStorageFactory.Names,
            "running",
            "crash",
            "crash.told",
            "admin_addr",
            "mon_addrs",
        ];

        // The block file is deleted last, because it identifies the store.
        FileSystemInfo[] entries = new DirectoryInfo(directory).GetFileSystemInfos();
        foreach (FileSystemInfo entry in entries.OrderBy(static entry => entry.Name == BlockStorageFactory.BlockName))
        {
            if (!knownNames.Contains(entry.Name))
            {
                continue;
            }

            // A symlink is deleted itself, without following it.
            if (entry is DirectoryInfo { LinkTarget: null } inner)
            {
                inner.Delete(recursive: true);
            }
            else
            {
                entry.Delete();
            }
        }

        Posix.SyncDirectory(directory);
    }
}

/// <summary>A disk that is locked exclusively until this object is disposed.</summary>
public sealed class LockedDisk : IDisposable
{
    private readonly IDisposable _claim;
    private readonly Action _wipe;

    internal LockedDisk(IDisposable claim, DiskContent content, Action wipe)
    {
        _claim = claim;
        Content = content;
        _wipe = wipe;
    }

    /// <summary>The contents of the disk when it was claimed.</summary>
    public DiskContent Content { get; }

    /// <summary>
    /// Irreversibly wipes the disk. This overwrites its two ends, which is a secure erase only if it is encrypted.
    /// </summary>
    public void Wipe() => _wipe();

    /// <inheritdoc/>
    public void Dispose() => _claim.Dispose();
}
