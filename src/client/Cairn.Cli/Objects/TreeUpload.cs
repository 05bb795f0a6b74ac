using System.IO.Enumeration;
using System.Text;
using Cairn.Cli.Shell;
using Cairn.Client;

namespace Cairn.Cli.Objects;

/// <summary>
/// Stores a directory tree: files, links as links, and empty directories. Many small files are in flight at once; of large ones only two,
/// since each is in memory whole, or has many pieces in flight.
/// </summary>
/// <param name="toStore">Returns the object to store for a name.</param>
internal sealed class TreeUpload(Func<string, StripedObject> toStore, string root, string prefix, int inFlight) : IDisposable
{
    private const int LargeInFlight = 2;

    private const UnixFileMode UsualFolderMode = UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.UserExecute
        | UnixFileMode.GroupRead | UnixFileMode.GroupExecute | UnixFileMode.OtherRead | UnixFileMode.OtherExecute;

    private readonly SemaphoreSlim _large = new(LargeInFlight);

    public static FileStream Open(string path) => new(path, new FileStreamOptions
    {
        Mode = FileMode.Open,
        Access = FileAccess.Read,
        Share = FileShare.ReadWrite | FileShare.Delete,
        BufferSize = 0,
        Options = FileOptions.SequentialScan,
    });

    public long TotalBytes() => Entries().Sum(static e => e is FileInfo { LinkTarget: null, Exists: true } file ? file.Length : 0);

    public Task RunAsync(TransferCount count, CancellationToken cancellationToken) =>
        Parallel.ForEachAsync(
            Entries(),
            new ParallelOptions { MaxDegreeOfParallelism = inFlight, CancellationToken = cancellationToken },
            async (entry, token) =>
            {
                try
                {
                    await StoreAsync(entry, count, token);
                    count.FileDone();
                }
                catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
                {
                    // It was deleted after it was listed, as the files of running programs may be.
                }
            });

    public void Dispose() => _large.Dispose();

    /// <summary>Lists everything except non-empty directories with the usual mode. Those are recreated along with their contents.</summary>
    private IEnumerable<FileSystemInfo> Entries()
    {
        // Links are not followed: they could lead out of the tree, or in circles. Without a predicate of its own an enumeration does follow
        // them.
        EnumerationOptions everything =
            new() { RecurseSubdirectories = true, AttributesToSkip = FileAttributes.None, IgnoreInaccessible = false };
        return new FileSystemEnumerable<FileSystemInfo>(root, static (ref FileSystemEntry e) => e.ToFileSystemInfo(), everything)
        {
            ShouldRecursePredicate = static (ref FileSystemEntry e) => (e.Attributes & FileAttributes.ReparsePoint) == 0,
        }.Where(IsStoredItself).Select(RequireStorable);
    }

    private static bool IsStoredItself(FileSystemInfo entry)
    {
        try
        {
            return entry is FileInfo || entry.LinkTarget is not null || !Directory.EnumerateFileSystemEntries(entry.FullName).Any()
                || entry.UnixFileMode != UsualFolderMode;
        }
        catch (DirectoryNotFoundException)
        {
            return false;
        }
    }

    // Refuses pipes, sockets and devices. Opening a pipe would block until somebody writes to it.
    private static FileSystemInfo RequireStorable(FileSystemInfo entry) =>
        entry is DirectoryInfo || entry.LinkTarget is not null || FileKind.At(entry.FullName) is not { IsPlain: false }
            ? entry
            : throw new CliException(
                ErrorCode.WrongFileType, $"{entry.FullName} is a pipe, socket or device: only files, links and directories can be stored");

    private async Task StoreAsync(FileSystemInfo entry, TransferCount count, CancellationToken cancellationToken)
    {
        StripedObject stored = toStore(prefix + Path.GetRelativePath(root, entry.FullName));
        if (entry.LinkTarget is { } target)
        {
            using MemoryStream text = new(Encoding.UTF8.GetBytes(target));
            await stored.UploadAsync(text, FileKind.SymbolicLink.ToXattrs(), count, cancellationToken);
        }
        else if (entry is DirectoryInfo)
        {
            await stored.UploadAsync(Stream.Null, FileKind.Directory(entry.UnixFileMode).ToXattrs(), count, cancellationToken);
        }
        else
        {
            await StoreFileAsync(entry, stored, count, cancellationToken);
        }
    }

    private async Task StoreFileAsync(FileSystemInfo entry, StripedObject stored, TransferCount count, CancellationToken cancellationToken)
    {
        await using FileStream file = Open(entry.FullName);
        bool isLarge = file.Length > StripedObject.ObjectSize;
        if (isLarge)
        {
            await _large.WaitAsync(cancellationToken);
        }

        try
        {
            await stored.UploadAsync(file, FileKind.RegularFile(entry.UnixFileMode).ToXattrs(), count, cancellationToken);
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
