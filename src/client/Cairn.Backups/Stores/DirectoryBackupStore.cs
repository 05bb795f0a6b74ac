using System.Runtime.InteropServices;
using Cairn.Linux;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Backups.Stores;

/// <summary>Stores each object as a file, which only the owner of the directory can read.</summary>
internal sealed class DirectoryBackupStore(string root) : IBackupStore
{
    private const UnixFileMode Private = UnixFileMode.UserRead | UnixFileMode.UserWrite;
    private const int InvalidArgument = 22;

    /// <summary>Whether the header has been seen. A directory that is being prepared has none yet.</summary>
    private volatile bool _isPrepared;

    public Task<byte[]?> ReadAsync(string path, CancellationToken token) =>
        RunAsync<byte[]?>("read", path, token, file =>
        {
            try
            {
                // A FIFO has no length, and opening it would block.
                if (new FileInfo(file) is not { Length: > 0 and <= IBackupStore.MaxObjectBytes, LinkTarget: null })
                {
                    return [];
                }

                using FileStream input = new(
                    file,
                    FileMode.Open,
                    FileAccess.Read,
                    FileShare.ReadWrite | FileShare.Delete,
                    bufferSize: 0
                );

                // The file may have been replaced since its length was checked.
                byte[] content = new byte[Math.Min(input.Length, IBackupStore.MaxObjectBytes)];
                input.ReadExactly(content);
                return content;
            }
            catch (IOException e) when (e is FileNotFoundException or DirectoryNotFoundException)
            {
                return null;
            }
        });

    public Task WriteAsync(string path, ArraySegment<byte> content, CancellationToken token) =>
        RunAsync("write", path, token, file =>
        {
            string directory = Directory.Exists(root) ? root : throw new IOException("the directory does not exist");
            foreach (string name in path.Split('/')[..^1])
            {
                // The entry is synced even if it exists, because its creator may not have done so yet.
                Directory.CreateDirectory(Path.Combine(directory, name), Private | UnixFileMode.UserExecute);
                Sync(directory);
                directory = Path.Combine(directory, name);
            }

            // Creating it exclusively does not follow a symbolic link.
            FileStreamOptions options = new()
            {
                Mode = FileMode.CreateNew,
                Access = FileAccess.Write,
                BufferSize = 0,
                UnixCreateMode = Private,
            };

            // Other objects have a fixed temporary name, by which a removal finds what a killed writer has left.
            string partial = BackupChain.HasSeveralWriters(path)
                ? $"{file}.{Guid.NewGuid():N}.partial"
                : $"{file}.partial";
            File.Delete(partial);
            try
            {
                using (FileStream output = new(partial, options))
                {
                    output.Write(content);
                    output.Flush(flushToDisk: true);
                }

                File.Move(partial, file, overwrite: true);
            }
            catch (IOException)
            {
                File.Delete(partial);
                throw;
            }

            return Sync(directory);
        });

    public Task DeleteAsync(string path, CancellationToken token) => RunAsync("delete", path, token, file =>
        {
            string directory = Path.GetDirectoryName(file)!;
            try
            {
                File.Delete(file);
                if (!path.StartsWith("data/", StringComparison.Ordinal))
                {
                    return Sync(directory); // Data that reappears after a power failure is only garbage.
                }

                if (!Directory.EnumerateFileSystemEntries(directory).Any())
                {
                    Directory.Delete(directory);
                }
            }
            catch (DirectoryNotFoundException)
            {
                // A concurrent deletion has emptied it.
            }

            return true;
        });

    public Task<List<string>> ListAsync(string path, CancellationToken token) =>
        RunAsync<List<string>>("list", path, token, full =>
        {
            try
            {
                return
                [
                    .. Directory
                        .EnumerateFileSystemEntries(full)
                        .Select(static e => Path.GetFileName(e))
                        .Order(StringComparer.Ordinal),
                ];
            }
            catch (DirectoryNotFoundException)
            {
                return [];
            }
        });

    public void Dispose()
    {
        // Nothing stays open.
    }

    private static bool Sync(string directory)
    {
        using SafeFileHandle handle = new(Libc.open(directory, flags: 0, mode: 0), ownsHandle: true);

        // Not every file system can sync a directory.
        return (!handle.IsInvalid && Libc.fsync(handle) == 0) || Marshal.GetLastPInvokeError() == InvalidArgument
            ? true
            : throw new IOException($"cannot sync {directory}: {Marshal.GetLastPInvokeErrorMessage()}");
    }

    /// <summary>An empty mount point would otherwise look like a target without backups, and accept writes.</summary>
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

    private Task<T> RunAsync<T>(string verb, string path, CancellationToken token, Func<string, T> work) =>
        Task.Run(
            () =>
            {
                try
                {
                    return FileOwnership.RunAsOwner(root, () =>
                    {
                        RequireMounted();
                        T result = work(Path.Combine(root, path));
                        RequireMounted();
                        return result;
                    });
                }
                catch (Exception e) when (e is IOException or UnauthorizedAccessException)
                {
                    throw new BackupException(
                        e is IOException ? ErrorCode.IoError : ErrorCode.FileAccessDenied,
                        $"cannot {verb} {path} in {root}: {e.Message}",
                        e
                    );
                }
            },
            token
        );
}
