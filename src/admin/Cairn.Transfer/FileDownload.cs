using Cairn.Client;

namespace Cairn.Transfer;

/// <summary>
/// Downloads an object to a temporary file next to its destination and renames it when complete, so that a partial file
/// is never visible.
/// </summary>
internal static class FileDownload
{
    private const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite;

    /// <summary>
    /// Downloads to a path specified by the user. An existing pipe or device, such as /dev/null, is written to instead
    /// of replaced.
    /// </summary>
    public static async Task DownloadToPathAsync(
        StripedObject source,
        string path,
        IProgress<long> progress,
        CancellationToken cancellationToken
    )
    {
        FileModeInfo? kind = FileModeInfo.FromPath(path);
        if (kind is not null && ShouldWriteInPlace(path, kind.Value))
        {
            FileMode mode = kind.Value.IsRegularFile ? FileMode.Truncate : FileMode.Open;
            await using FileStream existing = new(path, mode, FileAccess.Write, FileShare.ReadWrite, bufferSize: 0);
            await source.DownloadToAsync(existing, progress, cancellationToken);
            return;
        }

        DeferredFileEntry? special = await DownloadAtomicallyAsync(source, path, progress, cancellationToken);
        special?.Create();
    }

    /// <summary>Whether an existing file is written to instead of replaced.</summary>
    /// <param name="kind">The type of the file, after following links.</param>
    private static bool ShouldWriteInPlace(string path, FileModeInfo kind)
    {
        bool isLink = new FileInfo(path).LinkTarget is not null;
        return isLink ? IsDevOrProcPath(path) : !kind.IsRegularFile;
    }

    /// <summary>
    /// Whether a link is one that a shell passes for a descriptor, or names a device. Only those links are followed:
    /// others may have come from an object and could point to any file.
    /// </summary>
    private static bool IsDevOrProcPath(string path)
    {
        // The path starts with a slash, so the first part is empty.
        string[] parts = Path.GetFullPath(path).Split('/');
        return parts.Length >= 3 && (parts[1] is "dev" or "proc") && parts[2] != "shm";
    }

    /// <summary>Downloads an object, and replaces the path with it if it is a regular file.</summary>
    /// <returns>
    /// The link or directory that the caller still has to create, or null if the object was a regular file.
    /// </returns>
    public static async Task<DeferredFileEntry?> DownloadAtomicallyAsync(
        StripedObject source,
        string path,
        IProgress<long> progress,
        CancellationToken cancellationToken
    )
    {
        // The temporary name is not derived from the file's name, which may already have the maximum length.
        string tempPath = Path.Combine(Path.GetDirectoryName(path)!, $".{Path.GetRandomFileName()}.part");
        try
        {
            FileModeInfo? storedMode = await DownloadToTempFileAsync(source, tempPath, progress, cancellationToken);
            if (storedMode is { IsLink: true } or { IsDirectory: true })
            {
                return await ConvertToDeferredEntryAsync(tempPath, path, storedMode.Value, cancellationToken);
            }

            MoveIntoPlace(tempPath, path, storedMode);
            return null;
        }
        catch
        {
            File.Delete(tempPath);
            throw;
        }
    }

    /// <summary>Describes a downloaded link or directory, and deletes its temporary file.</summary>
    private static async Task<DeferredFileEntry> ConvertToDeferredEntryAsync(
        string tempPath,
        string path,
        FileModeInfo mode,
        CancellationToken cancellationToken
    )
    {
        // The object of a symbolic link contains its target, and that of a directory is empty.
        string linkTarget = mode.IsLink ? await File.ReadAllTextAsync(tempPath, cancellationToken) : "";
        File.Delete(tempPath);
        return new DeferredFileEntry(path, mode, linkTarget);
    }

    /// <summary>Gives a downloaded file its permissions, and renames it to its final path.</summary>
    private static void MoveIntoPlace(string tempPath, string path, FileModeInfo? storedMode)
    {
        // If the object has no mode, keep the mode of the replaced file, so that no user gains read access.
        FileModeInfo? modeToApply = storedMode ?? FileModeInfo.FromPath(path);
        File.SetUnixFileMode(tempPath, modeToApply?.Permissions ?? FileModeInfo.DefaultPermissions);
        File.Move(tempPath, path, overwrite: true);
    }

    /// <returns>The mode that is stored with the object, or null if it has none.</returns>
    private static async Task<FileModeInfo?> DownloadToTempFileAsync(
        StripedObject source,
        string tempPath,
        IProgress<long> progress,
        CancellationToken cancellationToken
    )
    {
        FileStreamOptions options = new()
        {
            Mode = FileMode.CreateNew,
            Access = FileAccess.Write,
            BufferSize = 0,
            UnixCreateMode = OwnerOnly, // The partial file must not be more readable than the final one.
        };
        await using FileStream file = new(tempPath, options);
        StripedInfo info = await source.DownloadToAsync(file, progress, cancellationToken);
        return FileModeInfo.FromXattrs(info.Xattrs);
    }
}
