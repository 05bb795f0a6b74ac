using Cairn.Linux;
using Cairn.Volumes;
using Microsoft.Extensions.Logging;

namespace Cairn.Csi.Node;

/// <summary>Creates, mounts and grows the file systems on attached volumes. It never repairs one.</summary>
internal sealed class FileSystems(string defaultType, ILogger logger)
{
    /// <summary>
    /// The offset of sb_inprogress in the superblock of XFS. mkfs.xfs writes the superblock first, and clears this
    /// last.
    /// </summary>
    private const int XfsInProgressOffset = 126;

    /// <summary>The exit code of blkid if it recognizes nothing on the device.</summary>
    private const int NothingFoundExitCode = 2;

    /// <summary>Creates a file system if the volume holds no data.</summary>
    /// <remarks>
    /// The cluster flags the volume as formatting while mkfs runs, so that an interrupted mkfs can be repeated.
    /// </remarks>
    /// <param name="wantedType">The type of the file system, or an empty string for any.</param>
    /// <returns>The type of the file system on the device.</returns>
    public async Task<string> EnsureFormattedAsync(
        VolumePool pool,
        VolumeInfo volume,
        VolumeAttachment device,
        string wantedType,
        CancellationToken token
    )
    {
        // The type is null if nothing is recognized, or if the volume is flagged and has a half-created XFS. Before it
        // overwrites a volume that is not flagged, FormatAsync verifies that it is empty.
        string? type = await FindCompleteFileSystemAsync(volume, device, token);
        if (type is null)
        {
            type = wantedType.Length == 0 ? defaultType : wantedType;
            await FormatAsync(pool, volume, device, type, token);
        }
        else if (volume.IsFormatting && !device.IsReadOnly)
        {
            // An earlier call was interrupted after mkfs, before it had cleared the flag.
            await pool.Provisioning.SetFormattingAsync(volume, isFormatting: false, token);
        }

        RequireAcceptableType(volume, type, wantedType);
        return type;
    }

    /// <summary>Mounts a device's file system at a path, read-only if the device is.</summary>
    public static async Task MountAsync(
        VolumeAttachment device,
        string type,
        string path,
        IEnumerable<string> flags,
        CancellationToken token
    )
    {
        List<string> options = [device.IsReadOnly ? "ro" : "rw"];
        if (type == "xfs")
        {
            // A clone of an XFS file system has the same UUID as its source, which may be mounted on this node too.
            options.Add("nouuid");
        }

        options.AddRange(flags);

        try
        {
            await Tool.RunAsync(["mount", "-t", type, "-o", string.Join(',', options), device.Device, path], token);
        }
        catch (IOException e) when (device.IsReadOnly)
        {
            throw Refused(
                $"{e.Message} If volume {device.Volume} was not unmounted cleanly, its journal must be replayed: "
                    + "mount it read-write once, or add the mount option norecovery, which may hide its latest changes"
            );
        }
    }

    /// <summary>
    /// Returns the type of the device's contents, or null if none is recognized or mkfs was interrupted.
    /// </summary>
    private static async Task<string?> FindCompleteFileSystemAsync(
        VolumeInfo volume,
        VolumeAttachment device,
        CancellationToken token
    )
    {
        // This byte is read for any type, because the read fails on an unreadable superblock and the probe does not.
        string xfsInProgressByte = await ReadByteAsync(device, XfsInProgressOffset, token);
        string? type = await ProbeTypeAsync(device, token);

        // An interrupted mkfs.xfs leaves a superblock that the probe recognizes, but that is still marked as in
        // progress.
        bool isHalfCreatedXfs = type == "xfs" && xfsInProgressByte != "0" && volume.IsFormatting;
        return isHalfCreatedXfs ? null : type;
    }

    /// <summary>Throws unless the type is supported, and is the wanted one if there is one.</summary>
    private static void RequireAcceptableType(VolumeInfo volume, string type, string wantedType)
    {
        bool acceptsAnyType = wantedType.Length == 0;
        bool isSupported = type is "ext4" or "xfs";
        bool isWanted = acceptsAnyType || wantedType == type;
        if (!isSupported || !isWanted)
        {
            string expected = acceptsAnyType ? "ext4 or xfs" : wantedType;
            throw Refused($"volume {volume} contains '{type}' instead of {expected}");
        }
    }

    /// <summary>Grows a mounted file system to the size of its device, unless it already has that size.</summary>
    public static Task GrowAsync(VolumeAttachment device, Mount mount, string path, CancellationToken token)
    {
        string[] command = mount.FileSystem == "xfs" ? ["xfs_growfs", path] : ["resize2fs", device.Device];
        return Tool.RunAsync(command, token);
    }

    /// <summary>Reads one byte of a device in a child process, and returns it as a decimal number.</summary>
    private static Task<string> ReadByteAsync(VolumeAttachment device, int offset, CancellationToken token) =>
        Tool.RunAsync(["od", "-An", "-tu1", $"-j{offset}", "-N1", device.Device], token);

    /// <summary>
    /// Returns the type of the file system or partition table on a device, or null if none is recognized.
    /// </summary>
    private static async Task<string?> ProbeTypeAsync(VolumeAttachment device, CancellationToken token)
    {
        string[] command = ["blkid", "-p", "-ovalue", "-sTYPE", "-sPTTYPE", device.Device];
        string? type = await Tool.TryRunAsync(command, notFound: NothingFoundExitCode, token);

        // The unwritten parts of an encrypted volume read as noise, in which blkid occasionally finds an Atari
        // partition table.
        bool isNoise = device.Encrypted is not null && type == "atari";
        return isNoise ? null : type;
    }

    /// <summary>Throws unless the cluster confirms that the volume has no data from an offset to its end.</summary>
    private static async Task RequireEmptyAsync(VolumePool pool, VolumeInfo volume, long start, CancellationToken token)
    {
        await using Volume content = await pool.OpenAsync(volume, readOnly: true, token);
        IAsyncEnumerable<VolumeExtent> extents = content.MapAsync(start, content.Size - start, token);
        bool hasData = await extents.AnyAsync(static extent => extent.IsData, token).AsTask().WaitAsync(token);
        if (hasData)
        {
            throw Refused(
                $"no file system was found on volume {volume}, but it contains data, so it was not formatted; "
                    + "if this persists, stop the pod and examine the volume on a host "
                    + $"with 'cairn volume attach {volume}'"
            );
        }
    }

    /// <summary>
    /// Runs mkfs on a volume that is empty, or that is still flagged by an interrupted mkfs. The cluster is asked
    /// whether it is empty, because a device with a damaged or unreadable superblock would look empty too.
    /// </summary>
    private async Task FormatAsync(
        VolumePool pool,
        VolumeInfo volume,
        VolumeAttachment device,
        string type,
        CancellationToken token
    )
    {
        if (device.IsReadOnly)
        {
            throw Refused($"volume {volume} has no file system, and none can be created because it is read-only");
        }

        // The flag records that the volume was empty, so that mkfs can be repeated if it is interrupted.
        if (!volume.IsFormatting)
        {
            long dataStart = device.Encrypted is null ? 0 : VolumeEncryption.HeaderBytes;
            await RequireEmptyAsync(pool, volume, dataStart, token);
            await pool.Provisioning.SetFormattingAsync(volume, isFormatting: true, token);
        }

        logger.Formatting(type, $"{volume}");

        // -f and -F overwrite the remains of an earlier mkfs, -K and -Enodiscard skip discarding the device, and -m0
        // reserves no blocks for root.
        string[] options = type == "xfs" ? ["-f", "-K"] : ["-F", "-m0", "-Enodiscard"];
        await Tool.RunAsync([$"mkfs.{type}", "-q", .. options, device.Device], token);

        await pool.Provisioning.SetFormattingAsync(volume, isFormatting: false, token);
    }
}
