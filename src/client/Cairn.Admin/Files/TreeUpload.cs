using System.IO.Enumeration;
using System.Text;
using Cairn.Client;

namespace Cairn.Admin.Files;

/// <summary>
/// Uploads a directory tree: files, symbolic links and empty directories. Many small files are uploaded concurrently,
/// but only two large ones, because each is either held entirely in memory or has many writes in flight.
/// </summary>
/// <param name="createTarget">Returns the destination object for a name.</param>
internal sealed class TreeUpload(Func<string, StripedObject> createTarget, string root, string prefix, int inFlight)
    : IDisposable
{
    private const int LargeInFlight = 2;

    private const UnixFileMode DefaultDirectoryMode =
        UnixFileMode.UserRead
        | UnixFileMode.UserWrite
        | UnixFileMode.UserExecute
        | UnixFileMode.GroupRead
        | UnixFileMode.GroupExecute
        | UnixFileMode.OtherRead
        | UnixFileMode.OtherExecute;

    private readonly SemaphoreSlim _large = new(LargeInFlight);

    public static FileStream OpenSourceFile(string path) =>
        new(
            path,
            new FileStreamOptions
            {
                Mode = FileMode.Open,
                Access = FileAccess.Read,
                Share = FileShare.ReadWrite | FileShare.Delete,
                BufferSize = 0,
                Options = FileOptions.SequentialScan,
            }
        );

    public long GetTotalBytes() =>
        EnumerateEntries().Sum(static e => e is FileInfo { LinkTarget: null, Exists: true } file ? file.Length : 0);

    public Task RunAsync(TransferCounter count, CancellationToken cancellationToken) =>
        Parallel.ForEachAsync(
            EnumerateEntries(),
            new ParallelOptions { MaxDegreeOfParallelism = inFlight, CancellationToken = cancellationToken },
            async (entry, token) =>
            {
                try
                {
                    await UploadEntryAsync(entry, count, token);
                    count.RecordFileCompleted();
                }
                catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
                {
                    // The file was deleted after it was listed, which can happen to the files of running applications.
                }
            }
        );

    public void Dispose() => _large.Dispose();

    /// <summary>
    /// Enumerates everything except nonempty directories with the default mode, which are recreated along with their
    /// contents.
    /// </summary>
    private IEnumerable<FileSystemInfo> EnumerateEntries()
    {
        // Do not follow links: they could point outside the tree or form a cycle. An enumeration follows them unless it
        // has its own predicate.
        EnumerationOptions everything = new()
        {
            RecurseSubdirectories = true,
            AttributesToSkip = FileAttributes.None,
            IgnoreInaccessible = false,
        };
        return new FileSystemEnumerable<FileSystemInfo>(
            root,
            static (ref FileSystemEntry e) => e.ToFileSystemInfo(),
            everything
        )
        {
            ShouldRecursePredicate = static (ref FileSystemEntry e) =>
                (e.Attributes & FileAttributes.ReparsePoint) == 0,
        }
            .Where(NeedsOwnObject)
            .Select(ValidateFileType);
    }

    private static bool NeedsOwnObject(FileSystemInfo entry)
    {
        try
        {
            return entry is FileInfo
                || entry.LinkTarget is not null
                || !Directory.EnumerateFileSystemEntries(entry.FullName).Any()
                || entry.UnixFileMode != DefaultDirectoryMode;
        }
        catch (DirectoryNotFoundException)
        {
            return false;
        }
    }

    // Rejects pipes, sockets and devices. Opening a pipe would block until another process writes to it.
    private static FileSystemInfo ValidateFileType(FileSystemInfo entry) =>
        entry is DirectoryInfo
        || entry.LinkTarget is not null
        || FileModeInfo.FromPath(entry.FullName) is not { IsRegularFile: false }
            ? entry
            : throw new AdminException(
                ErrorCode.WrongFileType,
                $"cannot upload {entry.FullName}: it is a pipe, socket or device; only regular files, "
                    + "symbolic links and directories are supported"
            );

    private async Task UploadEntryAsync(
        FileSystemInfo entry,
        TransferCounter count,
        CancellationToken cancellationToken
    )
    {
        StripedObject stored = createTarget(prefix + Path.GetRelativePath(root, entry.FullName));
        if (entry.LinkTarget is { } target)
        {
            using MemoryStream text = new(Encoding.UTF8.GetBytes(target));
            await stored.UploadAsync(text, FileModeInfo.SymbolicLink.ToXattrs(), count, cancellationToken);
        }
        else if (entry is DirectoryInfo)
        {
            await stored.UploadAsync(
                Stream.Null,
                FileModeInfo.ForDirectory(entry.UnixFileMode).ToXattrs(),
                count,
                cancellationToken
            );
        }
        else
        {
            await UploadFileAsync(entry, stored, count, cancellationToken);
        }
    }

    private async Task UploadFileAsync(
        FileSystemInfo entry,
        StripedObject stored,
        TransferCounter count,
        CancellationToken cancellationToken
    )
    {
        await using FileStream file = OpenSourceFile(entry.FullName);
        bool isLarge = file.Length > StripedObject.ObjectSize;
        if (isLarge)
        {
            await _large.WaitAsync(cancellationToken);
        }

        try
        {
            await stored.UploadAsync(
                file,
                FileModeInfo.ForRegularFile(entry.UnixFileMode).ToXattrs(),
                count,
                cancellationToken
            );
        }
        finally
        {
            if (isLarge)
            {
                _large.Release();
            }
        }
    }
}
