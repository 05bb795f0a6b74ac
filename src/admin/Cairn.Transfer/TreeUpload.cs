using System.IO.Enumeration;
using System.Text;
using Cairn.Client;

namespace Cairn.Transfer;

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

    private readonly SemaphoreSlim _largeFileSlots = new(LargeInFlight);

    public static FileStream OpenSourceFile(string path)
    {
        FileStreamOptions options = new()
        {
            Mode = FileMode.Open,
            Access = FileAccess.Read,
            Share = FileShare.ReadWrite | FileShare.Delete,
            BufferSize = 0,
            Options = FileOptions.SequentialScan,
        };
        return new FileStream(path, options);
    }

    public long GetTotalBytes() =>
        EnumerateEntries().Sum(static e => e is FileInfo { LinkTarget: null, Exists: true } file ? file.Length : 0);

    /// <summary>Uploads the entries of the tree concurrently.</summary>
    public Task RunAsync(TransferCounter count, CancellationToken cancellationToken)
    {
        return Parallel.ForEachAsync(
            EnumerateEntries(),
            new ParallelOptions { MaxDegreeOfParallelism = inFlight, CancellationToken = cancellationToken },
            (entry, token) => UploadUnlessDeletedAsync(entry, count, token)
        );
    }

    private async ValueTask UploadUnlessDeletedAsync(
        FileSystemInfo entry,
        TransferCounter count,
        CancellationToken cancellationToken
    )
    {
        try
        {
            await UploadEntryAsync(entry, count, cancellationToken);
            count.RecordFileCompleted();
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            // The file was deleted after it was listed, which can happen to the files of running applications.
        }
    }

    public void Dispose() => _largeFileSlots.Dispose();

    /// <summary>
    /// Enumerates everything except nonempty directories with the default mode, which are recreated along with their
    /// contents.
    /// </summary>
    private IEnumerable<FileSystemInfo> EnumerateEntries()
    {
        EnumerationOptions everything = new()
        {
            RecurseSubdirectories = true,
            AttributesToSkip = FileAttributes.None,
            IgnoreInaccessible = false,
        };
        FileSystemEnumerable<FileSystemInfo> entries = new(
            root,
            static (ref FileSystemEntry e) => e.ToFileSystemInfo(),
            everything
        );

        // Do not follow links: they could point outside the tree or form a cycle. An enumeration follows them unless it
        // has its own predicate.
        entries.ShouldRecursePredicate = static (ref FileSystemEntry e) =>
            (e.Attributes & FileAttributes.ReparsePoint) == 0;
        return entries.Where(NeedsOwnObject).Select(ValidateFileType);
    }

    private static bool NeedsOwnObject(FileSystemInfo entry)
    {
        try
        {
            if (entry is FileInfo || entry.LinkTarget is not null)
            {
                return true;
            }

            bool isEmpty = !Directory.EnumerateFileSystemEntries(entry.FullName).Any();
            return isEmpty || entry.UnixFileMode != DefaultDirectoryMode;
        }
        catch (DirectoryNotFoundException)
        {
            return false;
        }
    }

    /// <summary>
    /// Rejects pipes, sockets and devices. Opening a pipe would block until another process writes to it.
    /// </summary>
    private static FileSystemInfo ValidateFileType(FileSystemInfo entry)
    {
        if (entry is DirectoryInfo || entry.LinkTarget is not null)
        {
            return entry;
        }

        if (FileModeInfo.FromPath(entry.FullName) is { IsRegularFile: false })
        {
            throw new AdminException(
                ErrorCode.WrongFileType,
                $"cannot upload {entry.FullName}: it is a pipe, socket or device; only regular files, "
                    + "symbolic links and directories are supported"
            );
        }

        return entry;
    }

    /// <summary>
    /// Stores an entry with its mode: a symbolic link as its target, a directory as an empty object, and a file as its
    /// contents.
    /// </summary>
    private async Task UploadEntryAsync(
        FileSystemInfo entry,
        TransferCounter count,
        CancellationToken cancellationToken
    )
    {
        StripedObject stored = createTarget(prefix + Path.GetRelativePath(root, entry.FullName));
        string? linkTarget = entry.LinkTarget;
        if (linkTarget is not null)
        {
            using MemoryStream text = new(Encoding.UTF8.GetBytes(linkTarget));
            await stored.UploadAsync(text, FileModeInfo.SymbolicLink.ToXattrs(), count, cancellationToken);
        }
        else if (entry is DirectoryInfo)
        {
            FileModeInfo mode = FileModeInfo.ForDirectory(entry.UnixFileMode);
            await stored.UploadAsync(Stream.Null, mode.ToXattrs(), count, cancellationToken);
        }
        else
        {
            await UploadFileAsync(entry, stored, count, cancellationToken);
        }
    }

    /// <summary>
    /// Uploads a regular file with its mode. A large file first waits for a slot, which limits the memory in use.
    /// </summary>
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
            await _largeFileSlots.WaitAsync(cancellationToken);
        }

        try
        {
            FileModeInfo mode = FileModeInfo.ForRegularFile(entry.UnixFileMode);
            await stored.UploadAsync(file, mode.ToXattrs(), count, cancellationToken);
        }
        finally
        {
            if (isLarge)
            {
                _largeFileSlots.Release();
            }
        }
    }
}
