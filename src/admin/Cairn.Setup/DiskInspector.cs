using System.Collections.Immutable;
using System.Globalization;
using System.Text.Json;
using Cairn.Linux;
using Cairn.Provisioning.Disks;
using Cairn.Provisioning.Hosts;
using Cairn.Store;
using Cairn.Store.Tools;

namespace Cairn.Setup;

/// <summary>Observes and erases the devices and directories of this host.</summary>
/// <param name="configPath">The configuration file.</param>
/// <param name="config">Its contents, or null if it does not exist.</param>
internal sealed class DiskInspector(string configPath, ConfigText? config)
{
    /// <summary>The directory that contains the data directories of the OSDs that have no <c>osd_data</c>.</summary>
    public const string OsdDirectory = "/var/lib/cairn/osd";

    private const string StableNames = "/dev/disk/by-id";
    private const long SectorBytes = 512;

    /// <summary>A new file system may contain the first of these, and an interrupted mkfs leaves the others.</summary>
    private static readonly string[] IgnoredNames = ["lost+found", "block.new", "block.db"];

    private static readonly string[] DeviceOptions =
    [
        "osd_store_block",
        "osd_store_db",
        "osd_luks_block",
        "osd_luks_db",
    ];

    /// <summary>Inspects the disks that a goal and the intents name.</summary>
    public async Task<ImmutableArray<HostDisk>> InspectNamedAsync(
        Goal goal,
        ImmutableArray<OsdIntent> intents,
        CancellationToken cancellationToken
    )
    {
        // Trying the lock could disturb an OSD that is starting, so it is done only where the answer matters.
        bool checksUse = goal is WipeDisk or PrepareDisk { Replaces: true };

        List<HostDisk> disks = [];
        foreach (string path in goal.NamedDisks.Union(intents.SelectMany(static intent => intent.Disks)))
        {
            HostDisk disk = await InspectAsync(path, cancellationToken);
            disks.Add(checksUse && goal.NamedDisks.Contains(path) ? ObserveUse(disk, goal) : disk);
        }

        return [.. disks];
    }

    /// <summary>Inspects all block devices, and the mount points and configured directories that have a store.</summary>
    /// <param name="known">The disks that have been inspected already. They come first in the result.</param>
    public async Task<ImmutableArray<HostDisk>> InspectAllAsync(
        ImmutableArray<HostDisk> known,
        CancellationToken cancellationToken
    )
    {
        string json = await HostTool.RunAsync(
            ["cairn-osd", "disks", "--json", "--conf", configPath],
            cancellationToken
        );
        ListedDevice[] devices = JsonSerializer.Deserialize(json, SetupJsonContext.Default.ListedDeviceArray)!;

        MountEntry[] mounts = await FindMountsAsync(["--real"], cancellationToken);
        IEnumerable<string> directories = mounts
            .Select(static mount => mount.Target)
            .Concat(config!.ListOsds().Select(id => config.GetOption($"osd.{id}", "osd_data")).OfType<string>())
            .Where(HasStoreFile);

        List<HostDisk> disks = [.. known];
        IEnumerable<string> paths = devices.Select(static device => device.Path).Concat(directories);
        foreach (string path in paths.Except(known.Select(static disk => disk.Path)))
        {
            disks.Add(await InspectAsync(path, cancellationToken));
        }

        HashSet<string> free = [.. devices.Where(static d => d.Free).Select(static d => GetIdentity(d.Path))];
        return
        [
            .. disks.Select(disk =>
                disk with
                {
                    IsFree = free.Contains(disk.Identity),
                    LastSequence = ReadSequenceIfCopied(disk, disks),
                }
            ),
        ];
    }

    /// <summary>This reads the entire WAL, so it is done only if there is a copy to compare with.</summary>
    private static ulong? ReadSequenceIfCopied(HostDisk disk, List<HostDisk> disks)
    {
        bool isCopied = disks.Any(other => other.Identity != disk.Identity && other.Contents == disk.Contents);
        if (disk.Contents.Owner is null || !isCopied)
        {
            return null;
        }

        return DiskTool.TryReadLastSequence(
            disk.Type == DiskType.Device ? disk.Path : Path.Combine(disk.Path, "block")
        );
    }

    /// <summary>Wipes a disk, unless it has changed since it was observed.</summary>
    public static async Task EraseAsync(Step.EraseDisk step, CancellationToken cancellationToken)
    {
        // From here on, no other process can open the disk, so it cannot change between the check and the wipe.
        using (LockedDisk disk = DiskTool.OpenExclusive(step.Path))
        {
            DiskContents found = Convert(disk.Content);
            if (found.Kind != step.Contents.Kind || found.Owner != step.Contents.Owner)
            {
                throw new AdminException(
                    ErrorCode.ConcurrentChange,
                    $"{step.Path} has changed, and now {found.Phrase}; it was not wiped"
                );
            }

            disk.Wipe();
        }

        // Zeroing a partition table does not remove the partitions from the kernel. Not every device can have any.
        if (step.Contents.Owner is null && FileStatus.GetBlockDevice(step.Path) is not null)
        {
            await HostTool.TryRunAsync(["blockdev", "--rereadpt", step.Path], cancellationToken);
        }
    }

    /// <summary>Returns the mount that contains a path, or would contain it if it existed.</summary>
    public static async Task<MountEntry> FindMountAsync(string path, CancellationToken cancellationToken)
    {
        // Of several file systems on one mount point, the last is visible.
        MountEntry[] mounts = await FindMountsAsync(["--target", FindExistingAncestor(path)], cancellationToken);
        return mounts[^1];
    }

    private static async Task<MountEntry[]> FindMountsAsync(string[] selection, CancellationToken cancellationToken)
    {
        string[] command = [HostTool.Require("findmnt"), "--json", "--list", "--output", "TARGET,FSTYPE", .. selection];
        string? json = await Tool.TryRunAsync(command, notFound: 1, cancellationToken);
        return json is null ? [] : JsonSerializer.Deserialize(json, SetupJsonContext.Default.MountList)!.Filesystems;
    }

    /// <summary>Inspects one device or directory, without locking it.</summary>
    public async Task<HostDisk> InspectAsync(string path, CancellationToken cancellationToken)
    {
        HostDisk disk;
        if (FileStatus.GetBlockDevice(path) is not null)
        {
            disk = InspectDevice(path);
        }
        else if (File.Exists(path))
        {
            disk = new HostDisk(path, DiskType.OtherFile, new DiskContents(ContentsKind.Other, "is a file"));
        }
        else
        {
            disk = await InspectDirectoryAsync(path, cancellationToken);
        }

        IEnumerable<int> osds = config?.ListOsds() ?? [];
        return disk with
        {
            Identity = GetIdentity(path),
            ConfiguredOsds = [.. osds.Where(id => IsConfiguredFor(id, path))],
        };
    }

    private static HostDisk InspectDevice(string path)
    {
        string sysfs = $"/sys/dev/block/{GetIdentity(path)}";
        return new HostDisk(path, DiskType.Device, Convert(DiskTool.Inspect(path)))
        {
            StablePath = FindStableName(path),
            Bytes = ReadNumber($"{sysfs}/size") * SectorBytes,
            IsReadOnly = ReadNumber($"{sysfs}/ro") != 0,
            Holders = ListHolders($"{sysfs}/holders"),
        };
    }

    private static ImmutableArray<string> ListHolders(string directory)
    {
        if (!Directory.Exists(directory))
        {
            return [];
        }

        return
        [
            .. Directory.GetDirectories(directory).Select(static holder => File.ReadAllText($"{holder}/dev").Trim()),
        ];
    }

    private static async Task<HostDisk> InspectDirectoryAsync(string path, CancellationToken cancellationToken)
    {
        bool exists = Directory.Exists(path);
        string ancestor = FindExistingAncestor(path);
        MountEntry mount = await FindMountAsync(path, cancellationToken);
        DriveInfo drive = new(ancestor);
        DiskContents contents = exists ? ReadDirectory(path) : DiskContents.Empty;
        return new HostDisk(path, exists ? DiskType.Directory : DiskType.Missing, contents)
        {
            Bytes = drive.TotalSize,
            FreeBytes = drive.AvailableFreeSpace,
            FileSystem = mount.Fstype,
            IsMountPoint = exists && mount.Target == KernelPath.GetRealPath(path),
        };
    }

    private static DiskContents ReadDirectory(string path)
    {
        if (HasStoreFile(path))
        {
            // A block file counts as data even if it is zeroed.
            DiskContents store = Convert(DiskTool.Inspect(Path.Combine(path, "block")));
            bool looksBlank = store.Kind is ContentsKind.Empty or ContentsKind.ZeroedStart;
            return looksBlank ? new DiskContents(ContentsKind.Other, "contains a file 'block'") : store;
        }

        try
        {
            bool isUnused = new DirectoryInfo(path)
                .EnumerateFileSystemInfos()
                .All(static e => IgnoredNames.Contains(e.Name));
            return isUnused ? DiskContents.Empty : new DiskContents(ContentsKind.Other, "contains other files");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return new DiskContents(ContentsKind.Unreadable, $"cannot be read: {e.Message}");
        }
    }

    /// <summary>Observes whether a disk can be locked. That also identifies a store that consists of many files.</summary>
    /// <exception cref="StoreFormatException">A directory that is to be wiped has no store of its own.</exception>
    private static HostDisk ObserveUse(HostDisk disk, Goal goal)
    {
        bool isUsedDirectory = disk.Type == DiskType.Directory && disk.Contents.Kind != ContentsKind.Empty;
        bool canLock = disk.Type == DiskType.Device ? !disk.IsReadOnly : isUsedDirectory && goal is WipeDisk;
        if (!canLock)
        {
            return disk;
        }

        try
        {
            using LockedDisk locked = DiskTool.OpenExclusive(disk.Path);
            return disk.Type == DiskType.Device ? disk : disk with { Contents = Convert(locked.Content) };
        }
        catch (StoreInUseException)
        {
            return disk with { IsInUse = true };
        }
    }

    private static DiskContents Convert(DiskContent content)
    {
        ContentsKind kind = content.Kind switch
        {
            DiskContentKind.Empty => ContentsKind.Empty,
            DiskContentKind.Store => ContentsKind.Store,
            DiskContentKind.WalAndIndex => ContentsKind.Db,
            DiskContentKind.Incomplete => ContentsKind.Incomplete,
            DiskContentKind.Other when content.HasZeroedLabel => ContentsKind.ZeroedLabel,
            DiskContentKind.Other => content.HasZeroedStart ? ContentsKind.ZeroedStart : ContentsKind.Other,
            _ => ContentsKind.Unreadable,
        };
        StoreIdentity? store = content.Owner;
        DiskOwner? owner = store is null ? null : new DiskOwner(store.Fsid, store.OsdUuid, store.OsdId);
        return new DiskContents(kind, $"{content}", owner) { IsEncrypted = content.IsEncrypted };
    }

    private static bool HasStoreFile(string directory)
    {
        FileInfo block = new(Path.Combine(directory, "block"));
        return block.Exists && block.LinkTarget is null;
    }

    private bool IsConfiguredFor(int osd, string path)
    {
        IEnumerable<string> devices = DeviceOptions
            .Select(option => config!.GetOption($"osd.{osd}", option))
            .OfType<string>();
        return devices.Append(GetDataDirectory(osd)).Any(configured => GetIdentity(configured) == GetIdentity(path));
    }

    private string GetDataDirectory(int osd) =>
        config!.GetOption($"osd.{osd}", "osd_data") ?? $"{OsdDirectory}/osd.{osd}";

    /// <summary>Returns the number of a device as "MAJOR:MINOR", or the real path of a directory.</summary>
    private static string GetIdentity(string path)
    {
        if (FileStatus.GetBlockDevice(path) is (uint major, uint minor))
        {
            return $"{major}:{minor}";
        }

        return Directory.Exists(path) ? KernelPath.GetRealPath(path) : path;
    }

    /// <summary>Returns a stable path for a device. After a reboot, /dev/sdb may be a different disk.</summary>
    private static string FindStableName(string device)
    {
        if (!Directory.Exists(StableNames))
        {
            return device;
        }

        string[] links = [.. Directory.EnumerateFileSystemEntries(StableNames).Order(StringComparer.Ordinal)];
        return links.FirstOrDefault(link => FileStatus.IsSameFile(link, device) && !IsAmbiguous(link, links)) ?? device;
    }

    /// <summary>
    /// Detects a link nvme-MODEL_SERIAL, which moves between the namespaces of a drive. Each namespace also has a stable
    /// link that ends with its number.
    /// </summary>
    private static bool IsAmbiguous(string link, string[] links)
    {
        string prefix = $"{link}_";
        bool HasNumber(string other) =>
            other.Length > prefix.Length
            && other.StartsWith(prefix, StringComparison.Ordinal)
            && char.IsAsciiDigit(other[prefix.Length]);

        return Path.GetFileName(link).StartsWith("nvme-", StringComparison.Ordinal) && links.Any(HasNumber);
    }

    private static string FindExistingAncestor(string path)
    {
        string ancestor = Path.GetFullPath(path);
        while (!Directory.Exists(ancestor))
        {
            ancestor = Path.GetDirectoryName(ancestor)!;
        }

        return ancestor;
    }

    /// <summary>Reads a sysfs attribute. A node whose device has been removed has none, which reads as 0.</summary>
    private static long ReadNumber(string file) =>
        File.Exists(file) ? long.Parse(File.ReadAllText(file), CultureInfo.InvariantCulture) : 0;
}
