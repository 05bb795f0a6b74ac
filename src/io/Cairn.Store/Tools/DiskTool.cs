using Cairn.Store.Devices;
using Cairn.Store.Layout;

namespace Cairn.Store.Tools;

/// <summary>Tells what is on a disk, and wipes one.</summary>
public static class DiskTool
{
    private const int EndBytes = 1 << 20;

    /// <summary>Looks at a device without changing or locking it. Another process may be using it.</summary>
    public static DiskContent Look(string device) => Guard(() =>
    {
        using ReadOnlyDevice file = new(device);
        return ContentOf(file);
    });

    /// <summary>Locks a device, or the store in a folder, against all other users, so that it can be inspected and then wiped.</summary>
    /// <exception cref="StoreInUseException">It is mounted, or another process has it.</exception>
    /// <exception cref="StoreFormatException">It is a folder that holds no store.</exception>
    public static ClaimedDisk Claim(string path)
    {
        if (!Directory.Exists(path))
        {
            RawDevice device = new(path);
            return new ClaimedDisk(device, Look(path), () => ZeroEnds(device));
        }

        FileInfo block = new(Path.Combine(path, StorageLocation.BlockName));
        if (block.LinkTarget is { } target)
        {
            throw new StoreFormatException(ErrorCode.InvalidArgument, $"the store of {path} is on {target}: name that");
        }

        if (block.Exists)
        {
            return new ClaimedDisk(new RawDevice(block.FullName), Look(block.FullName), () => DeleteStore(path));
        }

        IBlockStorage files = StorageLocation.Open(path);
        return new ClaimedDisk(files, Guard(() => ContentOf(files)), () => DeleteStore(path));
    }

    private static DiskContent Guard(Func<DiskContent> look)
    {
        try
        {
            return look();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return new DiskContent(DiskKind.Unreadable, Problem: e.Message);
        }
    }

    private static DiskContent ContentOf(IBlockFile device)
    {
        using AlignedBuffer end = new(EndBytes);
        foreach ((long at, int bytes) in EndsOf(device))
        {
            device.Read(at, end.Span[..bytes]);
            if (end.Span[..bytes].ContainsAnyExcept((byte)0))
            {
                return DeviceLayout.Read(device) is null ? new DiskContent(DiskKind.Other) : ContentOf(new DeviceStorage(device));
            }
        }

        return new DiskContent(DiskKind.Empty);
    }

    private static DiskContent ContentOf(IBlockStorage storage) => PairLabel.Read(storage) is { } half
        ? new(half.IsFast ? DiskKind.LogAndIndex : DiskKind.Store, half.Identity)
        : new(DiskKind.Store, Superblock.Read(storage).Identity);

    private static (long At, int Bytes)[] EndsOf(IBlockFile device)
    {
        long length = device.Length & -IBlockFile.BlockSize;
        int bytes = (int)Math.Min(length, EndBytes);
        return [(0, bytes), (length - bytes, bytes)];
    }

    private static void ZeroEnds(RawDevice device)
    {
        using AlignedBuffer zeroes = new(EndBytes);
        zeroes.Span.Clear();
        foreach ((long at, int bytes) in EndsOf(device))
        {
            device.Write(at, zeroes.Span[..bytes]);
        }

        device.Sync();
    }

    /// <summary>Deletes what a store and its OSD make in their folder. Whatever else somebody has put there stays.</summary>
    private static void DeleteStore(string folder)
    {
        string[] ours = [.. StorageLocation.Names, "running", "crash", "crash.told", "admin_addr", "mon_addrs"];
        foreach (FileSystemInfo entry in new DirectoryInfo(folder).GetFileSystemInfos().Where(e => ours.Contains(e.Name)))
        {
            if (entry is DirectoryInfo { LinkTarget: null } inner)
            {
                inner.Delete(recursive: true);
            }
            else
            {
                entry.Delete();
            }
        }

        Posix.SyncDirectory(folder);
    }
}

/// <summary>A disk that nobody else can open until this is disposed.</summary>
public sealed class ClaimedDisk : IDisposable
{
    private readonly IDisposable _claim;
    private readonly Action _wipe;

    internal ClaimedDisk(IDisposable claim, DiskContent content, Action wipe) => (_claim, Content, _wipe) = (claim, content, wipe);

    /// <summary>What was on it when it was claimed.</summary>
    public DiskContent Content { get; }

    /// <summary>Makes the disk empty for good. The data between its ends is not overwritten, so this is not a secure erase.</summary>
    public void Wipe() => _wipe();

    /// <inheritdoc/>
    public void Dispose() => _claim.Dispose();
}
