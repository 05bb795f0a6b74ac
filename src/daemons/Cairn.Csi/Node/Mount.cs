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
    /// <returns>Null if nothing is mounted there.</returns>
    public static async Task<Mount?> FindAsync(string path, CancellationToken token)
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
        if (
            (await Tool.TryRunAsync(command, notFound: 1, token))?.Split('\n')[^1].Split(' ')
            is not [var device, var type, .. var options]
        )
        {
            return null;
        }

        bool[] isReadOnly =
        [
            .. options.Select(static list => list.Split(',').Any(static option => option is "ro" or "emergency_ro")),
        ];
        return type is "devtmpfs" or "tmpfs"
            ? new Mount(await GetDeviceNumberAsync(path, token), null, isReadOnly[0], false)
            : new Mount(device, type, isReadOnly[0], isReadOnly[^1]);
    }

    /// <summary>Counts the paths at which a device, or the file system on it, is mounted.</summary>
    public static async Task<int> CountAsync(string node, CancellationToken token)
    {
        string device = await GetDeviceNumberAsync(node, token);
        // A pod can bind a directory named "nbd0" of its own volume.
        string holder = await Tool.RunAsync(["stat", "--dereference", "--format=%Hd:%Ld", node], token);
        string all = await Tool.RunAsync(["findmnt", "--raw", "--noheadings", "--output=MAJ:MIN,FSROOT,TARGET"], token);
        return all.Split('\n')
            .Distinct()
            .Count(line =>
                line.Split(' ') is [var number, var root, _]
                && (number == device || (number == holder && $"/dev{root}" == node))
            );
    }

    public static Task<string> GetDeviceNumberAsync(string node, CancellationToken token) =>
        Tool.RunAsync(["stat", "--dereference", "--format=%Hr:%Lr", node], token);

    /// <summary>
    /// Unmounts everything at a path. It never does so lazily, which would report a volume as unused while it is not.
    /// </summary>
    public static async Task RemoveAsync(string path, CancellationToken token)
    {
        while (
            await Tool.TryRunAsync(["findmnt", "--output=TARGET", "--mountpoint", path], notFound: 1, token) is not null
        )
        {
            await Tool.RunAsync(["umount", path], token);
        }
    }
}
