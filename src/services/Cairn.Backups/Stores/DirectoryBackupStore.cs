using Cairn.Linux;

namespace Cairn.Backups.Stores;

/// <summary>Stores each object as a file, which only the owner of the directory can read.</summary>
/// <remarks>
/// An object is written to a temporary file, which is synced and then renamed. So after a crash it is either complete
/// or absent.
/// </remarks>
internal sealed class DirectoryBackupStore(string root) : IBackupStore
{
    private const UnixFileMode Private = UnixFileMode.UserRead | UnixFileMode.UserWrite;

    /// <summary>EIO, which the framework reports as the HResult of an exception.</summary>
    private const int InputOutputErrno = 5;

    /// <summary>Whether the header has been seen. A directory that is being prepared has none yet.</summary>
    private volatile bool _isPrepared;

    /// <summary>The last directory whose path has been synced. A backup writes nearly all of its files to one.</summary>
    private volatile string? _lastDurableDirectory;

    public Task<byte[]?> ReadAsync(string path, CancellationToken token) => RunAsync("read", path, Read, token);

    public Task WriteAsync(string path, ArraySegment<byte> content, CancellationToken token) =>
        ChangeAsync("write", path, file => Write(path, file, content), token);

    public Task DeleteAsync(string path, CancellationToken token) =>
        ChangeAsync("delete", path, file => Delete(path, file), token);

    public Task<List<string>> ListAsync(string path, CancellationToken token) => RunAsync("list", path, List, token);

    public void Dispose()
    {
        // Nothing stays open.
    }

    /// <summary>Reads an object's file, unless it is empty, too large, or a symbolic link.</summary>
    /// <returns>Null if the file does not exist, or no bytes if it cannot be a valid object.</returns>
    private static byte[]? Read(string file)
    {
        try
        {
            // A FIFO has no length, and opening it would block.
            FileInfo info = new(file);
            bool hasValidLength = info.Length is > 0 and <= IBackupStore.MaxObjectBytes;
            if (!hasValidLength || info.LinkTarget is not null)
            {
                return [];
            }

            FileShare share = FileShare.ReadWrite | FileShare.Delete;
            using FileStream input = new(file, FileMode.Open, FileAccess.Read, share, bufferSize: 0);

            // The file may have been replaced since its length was checked.
            byte[] content = GC.AllocateUninitializedArray<byte>(
                (int)Math.Min(input.Length, IBackupStore.MaxObjectBytes)
            );
            input.ReadExactly(content);
            return content;
        }
        catch (IOException e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            return null;
        }
    }

    private static ErrorCode Classify(Exception error, string verb, string path)
    {
        if (error is not IOException)
        {
            return ErrorCode.FileAccessDenied;
        }

        // A bad sector in a pack or an index is damage like any other, which can be skipped or repaired.
        bool isBadSector = error.HResult == InputOutputErrno && verb == "read";
        bool isData = path.StartsWith("data/", StringComparison.Ordinal) && Path.GetFileName(path) != ChainState.Marker;
        return isBadSector && isData ? ErrorCode.DataCorrupt : ErrorCode.IoError;
    }

    /// <summary>Creates a file, and syncs its content.</summary>
    private static void CreateFile(string file, ArraySegment<byte> content)
    {
        // Creating the file exclusively does not follow a symbolic link.
        FileStreamOptions options = new()
        {
            Mode = FileMode.CreateNew,
            Access = FileAccess.Write,
            BufferSize = 0,
            UnixCreateMode = Private,
        };
        using FileStream output = new(file, options);
        output.Write(content);
        output.Flush(flushToDisk: true);
    }

    /// <summary>Deletes a file, and also its directory if that is a data directory which has become empty.</summary>
    /// <param name="path">The path of the object in the target.</param>
    /// <param name="file">The full path of its file.</param>
    private static void Delete(string path, string file)
    {
        string directory = Path.GetDirectoryName(file)!;
        try
        {
            File.Delete(file);

            // The deletion of data is not synced, because data that reappears after a power failure is only garbage.
            bool isData = path.StartsWith("data/", StringComparison.Ordinal);
            if (!isData)
            {
                DirectorySync.Sync(directory);
            }
            else if (!Directory.EnumerateFileSystemEntries(directory).Any())
            {
                Directory.Delete(directory);
            }
        }
        catch (DirectoryNotFoundException)
        {
            // A concurrent deletion has emptied and removed the directory.
        }
    }

    private static List<string> List(string directory)
    {
        try
        {
            IEnumerable<string> entries = Directory.EnumerateFileSystemEntries(directory);
            return [.. entries.Select(static entry => Path.GetFileName(entry)).Order(StringComparer.Ordinal)];
        }
        catch (DirectoryNotFoundException)
        {
            return [];
        }
    }

    /// <summary>Stores an object atomically and durably, by renaming a temporary file that has been synced.</summary>
    /// <param name="path">The path of the object in the target.</param>
    /// <param name="file">The full path of its file.</param>
    private void Write(string path, string file, ArraySegment<byte> content)
    {
        string directory = CreateParentDirectories(path);

        // A crash can leave the temporary file behind. A fixed name lets the object's removal find and delete it, but
        // an object that can have several writers at once needs a unique name for each.
        string partial = BackupChain.HasSeveralWriters(path) ? $"{file}.{Guid.NewGuid():N}.partial" : $"{file}.partial";
        File.Delete(partial);
        try
        {
            CreateFile(partial, content);
            File.Move(partial, file, overwrite: true);
        }
        catch (IOException)
        {
            File.Delete(partial);
            throw;
        }

        DirectorySync.Sync(directory);
    }

    /// <summary>
    /// Durably creates the directories in an object's path, and returns the full path of the last one.
    /// </summary>
    private string CreateParentDirectories(string path)
    {
        if (!Directory.Exists(root))
        {
            throw new IOException("the directory does not exist");
        }

        string parent = Path.GetDirectoryName(Path.Combine(root, path))!;
        if (parent == _lastDurableDirectory && Directory.Exists(parent))
        {
            return parent;
        }

        string directory = root;
        foreach (string name in path.Split('/')[..^1])
        {
            // The entry is synced even if it exists, because its creator may not have done so yet.
            string child = Path.Combine(directory, name);
            Directory.CreateDirectory(child, Private | UnixFileMode.UserExecute);
            DirectorySync.Sync(directory);
            directory = child;
        }

        _lastDurableDirectory = parent;
        return directory;
    }

    /// <summary>
    /// Throws if the header file has disappeared. An empty mount point would otherwise look like a target without
    /// backups, and accept writes.
    /// </summary>
    private void RequireMounted()
    {
        if (File.Exists(Path.Combine(root, BackupRepository.Header)))
        {
            _isPrepared = true;
        }
        else if (_isPrepared)
        {
            throw new IOException(
                $"the file '{BackupRepository.Header}' has disappeared; check that the directory is mounted"
            );
        }
    }

    /// <summary>Like <see cref="RunAsync"/>, for work that has no result.</summary>
    private Task ChangeAsync(string verb, string path, Action<string> change, CancellationToken token)
    {
        return RunAsync(verb, path, Apply, token);

        bool Apply(string file)
        {
            change(file);
            return true;
        }
    }

    /// <summary>
    /// Runs blocking work on the thread pool as the owner of the directory, and translates its failures.
    /// </summary>
    /// <param name="verb">What the work does, for the error message.</param>
    /// <param name="work">Gets the full path.</param>
    private Task<T> RunAsync<T>(string verb, string path, Func<string, T> work, CancellationToken token)
    {
        return Task.Run(RunAsOwner, token);

        T RunAsOwner()
        {
            try
            {
                return FileOwnership.RunAsOwner(root, () => RunWhileMounted(path, work));
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                ErrorCode code = Classify(e, verb, path);
                throw new BackupException(code, $"cannot {verb} {path} in {root}: {e.Message}", e);
            }
        }
    }

    /// <summary>
    /// Runs work on the full path of an object. The second check catches a file system that was unmounted during the
    /// work.
    /// </summary>
    private T RunWhileMounted<T>(string path, Func<string, T> work)
    {
        RequireMounted();
        T result = work(Path.Combine(root, path));
        RequireMounted();
        return result;
    }
}
