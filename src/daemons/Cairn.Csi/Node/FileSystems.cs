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

    /// <summary>Creates a file system if the volume holds no data.</summary>
    /// <remarks>
    /// A probe that finds no file system proves nothing: a read may have failed, or the superblock may be damaged. Only
    /// the cluster can prove that the volume is empty. From then on it is flagged until mkfs has completed, so that an
    /// interrupted mkfs can be repeated.
    /// </remarks>
    /// <param name="wanted">The type of the file system, or an empty string for any.</param>
    /// <returns>The type of the file system on the device.</returns>
    public async Task<string> EnsureFormattedAsync(
        VolumePool pool,
        VolumeInfo volume,
        VolumeAttachment device,
        string wanted,
        CancellationToken token
    )
    {
        // Unlike blkid, this fails if the block with the superblocks cannot be read.
        string inProgress = await Tool.RunAsync(
            ["od", "-An", "-tu1", $"-j{XfsInProgressOffset}", "-N1", device.Device],
            token
        );
        string? found = await Tool.TryRunAsync(
            ["blkid", "-p", "-ovalue", "-sTYPE", "-sPTTYPE", device.Device],
            notFound: 2,
            token
        );
        // The unwritten parts of an encrypted volume read as noise, in which blkid finds an Atari partition table now
        // and then.
        found = device.Encrypted is not null && found == "atari" ? null : found;
        bool isIncomplete = found is null || (found == "xfs" && inProgress != "0" && volume.IsFormatting);
        if (isIncomplete && device.IsReadOnly)
        {
            throw Refused($"volume {volume} has no file system, and none can be created because it is read-only");
        }

        if (isIncomplete && !volume.IsFormatting)
        {
            await RequireEmptyAsync(pool, volume, device.Encrypted is null ? 0 : VolumeEncryption.HeaderBytes, token);
            await pool.Provisioning.SetFormattingAsync(volume, true, token);
        }

        if (isIncomplete)
        {
            found = wanted.Length > 0 ? wanted : defaultType;
            logger.Formatting(found, $"{volume}");
            string[] options = found == "xfs" ? ["-f", "-K"] : ["-F", "-m0", "-Enodiscard"];
            await Tool.RunAsync([$"mkfs.{found}", "-q", .. options, device.Device], token);
        }

        if ((isIncomplete || volume.IsFormatting) && !device.IsReadOnly)
        {
            await pool.Provisioning.SetFormattingAsync(volume, false, token);
        }

        return found is "ext4" or "xfs" && (wanted.Length == 0 || wanted == found)
            ? found
            : throw Refused(
                $"volume {volume} contains '{found}' instead of {(wanted.Length > 0 ? wanted : "ext4 or xfs")}"
            );
    }

    public static async Task MountAsync(
        VolumeAttachment device,
        string type,
        string path,
        IEnumerable<string> flags,
        CancellationToken token
    )
    {
        // A clone of an XFS file system has the same UUID as its source, which may be mounted on this node too.
        string[] options =
        [
            device.IsReadOnly ? "ro" : "rw",
            .. type == "xfs" ? ["nouuid"] : Array.Empty<string>(),
            .. flags,
        ];
        try
        {
            await Tool.RunAsync(["mount", "-t", type, "-o", string.Join(',', options), device.Device, path], token);
        }
        catch (IOException e) when (device.IsReadOnly)
        {
            throw Refused(
                $"{e.Message} If volume {device.Volume} was not unmounted cleanly, its journal must be replayed: mount it read-write once, "
                    + "or add the mount option norecovery, which may hide its latest changes"
            );
        }
    }

    /// <summary>Grows a mounted file system to the size of its device, unless it already has that size.</summary>
    public static Task GrowAsync(VolumeAttachment device, Mount mount, string path, CancellationToken token) =>
        Tool.RunAsync(mount.FileSystem == "xfs" ? ["xfs_growfs", path] : ["resize2fs", device.Device], token);

    private static async Task RequireEmptyAsync(VolumePool pool, VolumeInfo volume, long start, CancellationToken token)
    {
        await using Volume content = await pool.OpenAsync(volume, readOnly: true, token);
        if (
            await content
                .MapAsync(start, content.Size - start, token)
                .AnyAsync(static e => e.IsData, token)
                .AsTask()
                .WaitAsync(token)
        )
        {
            throw Refused(
                $"no file system was found on volume {volume}, but it contains data, so it was not formatted; "
                    + $"if this persists, stop the pod and examine the volume on a host with 'cairn volume attach {volume}'"
            );
        }
    }
}
