using Cairn.Linux;

namespace Cairn.Csi.Node;

/// <summary>What is mounted at a path: a file system, or a device node that has been bound to a file.</summary>
/// <param name="Device">The number of the block device, as MAJOR:MINOR.</param>
/// <param name="FileSystem">The type of the file system, or null for a device node.</param>
/// <param name="IsReadOnly">Whether this mount is read-only.</param>
/// <param name="IsFileSystemReadOnly">
/// Whether all mounts of the file system are read-only, as they are after an error.
/// </param>
internal sealed record Mount(string Device, string? FileSystem, bool IsReadOnly, bool IsFileSystemReadOnly)
{
    /// <summary>The exit code of findmnt if nothing is mounted at the path.</summary>
    private const int NotMountedExitCode = 1;

    /// <summary>Returns the topmost mount at a path.</summary>
    /// <returns>Null if nothing is mounted there.</returns>
    public static async Task<Mount?> FindAsync(string path, CancellationToken token)
    {
        string? output = await ListMountsAtAsync(path, token);
        if (output is null)
        {
            return null;
        }

        // The columns are the device number, the file system's type, the mount's options and the file system's options.
        string topmostMount = output.Split('\n')[^1];
        string[] columns = topmostMount.Split(' ');
        if (columns.Length < 2)
        {
            return null;
        }

        string device = columns[0];
        string type = columns[1];
        string mountOptions = columns[2];
        string fileSystemOptions = columns[^1];
        bool isReadOnly = HasReadOnlyOption(mountOptions);

        // A bind mount of a device node shows the file system of /dev, which has one of these types. Any such mount is
        // taken to be a device node, and the device number is read from the node itself.
        if (type is "devtmpfs" or "tmpfs")
        {
            string boundDevice = await GetDeviceNumberAsync(path, token);
            return new Mount(boundDevice, FileSystem: null, isReadOnly, IsFileSystemReadOnly: false);
        }

        return new Mount(device, type, isReadOnly, IsFileSystemReadOnly: HasReadOnlyOption(fileSystemOptions));
    }

    /// <summary>Counts the paths at which a device, or the file system on it, is mounted.</summary>
    /// <param name="node">The path of the device node, such as /dev/nbd0.</param>
    public static async Task<int> CountAsync(string node, CancellationToken token)
    {
        // The first number identifies the device itself, and the second the file system (/dev) that holds its node.
        string deviceNumber = await GetDeviceNumberAsync(node, token);
        string devFileSystemNumber = await GetContainingDeviceNumberAsync(node, token);
        string mountTable = await Tool.RunAsync(
            ["findmnt", "--raw", "--noheadings", "--output=MAJ:MIN,FSROOT,TARGET"],
            token
        );

        int count = 0;
        foreach (string line in mountTable.Split('\n').Distinct())
        {
            if (line.Split(' ') is not [string mountedDevice, string root, _])
            {
                continue;
            }

            bool isFileSystemMount = mountedDevice == deviceNumber;

            // A bind mount of /dev/nbd0 is listed as the path /nbd0 in the file system of /dev. The path alone is not
            // enough, because a pod can bind a directory named "nbd0" of its own volume.
            bool isBoundNode = mountedDevice == devFileSystemNumber && $"/dev{root}" == node;
            if (isFileSystemMount || isBoundNode)
            {
                count++;
            }
        }

        return count;
    }

    /// <summary>Returns the number of the device that a device node stands for, as MAJOR:MINOR.</summary>
    public static Task<string> GetDeviceNumberAsync(string node, CancellationToken token) =>
        Tool.RunAsync(["stat", "--dereference", "--format=%Hr:%Lr", node], token);

    /// <summary>
    /// Unmounts everything at a path. It never does so lazily, which would report a volume as unused while it is not.
    /// </summary>
    public static async Task RemoveAsync(string path, CancellationToken token)
    {
        while (await IsMountPointAsync(path, token))
        {
            await Tool.RunAsync(["umount", path], token);
        }
    }

    /// <summary>Returns a line for each mount at a path, with the topmost last, or null if there is none.</summary>
    private static Task<string?> ListMountsAtAsync(string path, CancellationToken token)
    {
        string[] command =
        [
            "findmnt",
            "--raw",
            "--noheadings",
            "--output=MAJ:MIN,FSTYPE,VFS-OPTIONS,FS-OPTIONS",
            "--mountpoint",
            path,
        ];
        return Tool.TryRunAsync(command, notFound: NotMountedExitCode, token);
    }

    /// <summary>Returns the device number of the file system that contains a path, as MAJOR:MINOR.</summary>
    private static Task<string> GetContainingDeviceNumberAsync(string path, CancellationToken token) =>
        Tool.RunAsync(["stat", "--dereference", "--format=%Hd:%Ld", path], token);

    private static async Task<bool> IsMountPointAsync(string path, CancellationToken token)
    {
        string[] command = ["findmnt", "--output=TARGET", "--mountpoint", path];
        string? output = await Tool.TryRunAsync(command, notFound: NotMountedExitCode, token);
        return output is not null;
    }

    private static bool HasReadOnlyOption(string options) =>
        options.Split(',').Any(static option => option is "ro" or "emergency_ro");
}
