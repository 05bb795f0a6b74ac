using Cairn.Linux;
using Cairn.Transfer;

namespace Cairn.Admin.Monitors;

/// <summary>Writes a backup of the monitors to a file.</summary>
internal static class MonitorBackupFile
{
    private const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite;

    /// <summary>Checks that the path names a regular file, or a new file in an existing directory.</summary>
    public static void ValidateDestination(string path)
    {
        if (path.Length == 0 || Path.EndsInDirectorySeparator(path) || Directory.Exists(path))
        {
            throw new AdminException(
                ErrorCode.Usage,
                $"'{path}' is not a file name; specify a file, such as {Path.Join(path, "monitors.backup")}"
            );
        }

        if (FileModeInfo.FromPath(path) is { IsRegularFile: false })
        {
            throw new AdminException(ErrorCode.InvalidArgument, $"{path} is not a regular file");
        }

        string? directory = Path.GetDirectoryName(Path.GetFullPath(path));
        if (!Directory.Exists(directory))
        {
            throw new AdminException(
                ErrorCode.FileNotFound,
                $"cannot write {path}: directory {directory} does not exist"
            );
        }
    }

    /// <summary>Writes the file atomically, so that an incomplete backup never replaces the previous one.</summary>
    public static async Task WriteAsync(string path, ReadOnlyMemory<byte> bytes, CancellationToken cancellationToken)
    {
        // The target of a symbolic link is replaced, so the link itself is kept.
        string target = KernelPath.FollowLinks(path)
            ?? throw new AdminException(ErrorCode.InvalidArgument, $"{path} does not lead to a file");
        string temporaryPath = Path.Combine(Path.GetDirectoryName(target)!, $".{Path.GetRandomFileName()}.part");
        try
        {
            await WriteNewPrivateFileAsync(temporaryPath, bytes, cancellationToken);
            File.Move(temporaryPath, target, overwrite: true);
            DirectorySync.SyncParent(target);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The exception message names the temporary file, which means nothing to the user.
            string reason = e.Message.Replace(temporaryPath, target, StringComparison.Ordinal);
            throw new AdminException(ErrorCode.IoError, $"cannot write the backup: {reason}");
        }
        finally
        {
            if (File.Exists(temporaryPath))
            {
                File.Delete(temporaryPath);
            }
        }
    }

    /// <summary>Creates a file that only its owner can access, and flushes it to disk.</summary>
    private static async Task WriteNewPrivateFileAsync(
        string path,
        ReadOnlyMemory<byte> bytes,
        CancellationToken cancellationToken
    )
    {
        FileStreamOptions options = new()
        {
            Mode = FileMode.CreateNew,
            Access = FileAccess.Write,
            UnixCreateMode = OwnerOnly,
        };
        await using FileStream output = new(path, options);
        await output.WriteAsync(bytes, cancellationToken);
        output.Flush(flushToDisk: true);
    }
}
