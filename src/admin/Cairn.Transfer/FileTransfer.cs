using System.Collections.Concurrent;
using Cairn.Client;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Transfer;

/// <summary>
/// Stores files and directory trees as objects in one pool and namespace, with their modes. A file that fits in one
/// operation is stored as a plain object, which any client can read. Larger ones are striped.
/// </summary>
/// <param name="Pool">The pool and namespace.</param>
public sealed record FileTransfer(PoolContext Pool)
{
    private const int StatsInFlight = 64;

    /// <summary>
    /// The text that precedes every object name. It is added on upload, and stripped when a tree is downloaded.
    /// </summary>
    public string Prefix { get; init; } = "";

    /// <summary>The number of files to process concurrently.</summary>
    public int InFlight { get; init; } = 24;

    /// <summary>Whether files larger than 4 MiB are striped. Files larger than 90 MiB always are.</summary>
    public bool IsStriped { get; init; }

    /// <summary>
    /// Opens a file or device for reading, or standard input for "-". Reads from a pipe can be canceled.
    /// </summary>
    /// <exception cref="AdminException">The path is a directory.</exception>
    public static Stream OpenSource(string path)
    {
        if (Directory.Exists(path))
        {
            throw new AdminException(ErrorCode.WrongFileType, $"{path} is a directory; use -r to upload it");
        }

        if (path == "-")
        {
            return OpenStandardInput();
        }

        FileStream file = TreeUpload.OpenSourceFile(path);
        return file.CanSeek ? file : new CancelableInputStream(file);
    }

    /// <summary>Uploads a stream.</summary>
    /// <param name="keepMode">Whether to store the permissions of a <see cref="FileStream"/> with the object.</param>
    public async Task UploadAsync(
        Stream source,
        string name,
        bool keepMode,
        TransferCounter count,
        CancellationToken cancellationToken = default
    )
    {
        count.TotalBytes = source.CanSeek ? source.Length : null;

        IReadOnlyDictionary<string, byte[]> xattrs = FileModeInfo.NoXattrs;
        if (keepMode && source is FileStream file)
        {
            UnixFileMode permissions = File.GetUnixFileMode(file.SafeFileHandle);
            xattrs = FileModeInfo.ForRegularFile(permissions).ToXattrs();
        }

        await CreateTarget(Prefix + name).UploadAsync(source, xattrs, count, cancellationToken);
        count.RecordFileCompleted();
    }

    /// <summary>
    /// Uploads the files, symbolic links and empty directories of a tree, each named after its relative path.
    /// </summary>
    /// <exception cref="AdminException">
    /// The path is not a directory, or the tree contains a pipe, socket or device.
    /// </exception>
    public async Task UploadTreeAsync(
        string directory,
        TransferCounter count,
        CancellationToken cancellationToken = default
    )
    {
        if (!Directory.Exists(directory))
        {
            if (File.Exists(directory))
            {
                throw new AdminException(
                    ErrorCode.WrongFileType,
                    $"{directory} is not a directory; omit -r to upload a single file"
                );
            }

            throw new AdminException(ErrorCode.FileNotFound, $"directory {directory} does not exist");
        }

        using TreeUpload upload = new(CreateTarget, directory, Prefix, InFlight);
        count.TotalBytes = upload.GetTotalBytes();
        await upload.RunAsync(count, cancellationToken);
    }

    /// <summary>Downloads an object to a stream.</summary>
    public Task DownloadAsync(string name, Stream destination, CancellationToken cancellationToken = default) =>
        new StripedObject(Pool, Prefix + name).DownloadToAsync(destination, progress: null, cancellationToken);

    /// <summary>
    /// Downloads an object to a file, which is replaced only when it is complete. A pipe or device is written to.
    /// </summary>
    public async Task DownloadFileAsync(
        string name,
        string path,
        TransferCounter count,
        CancellationToken cancellationToken = default
    )
    {
        if (path.Length == 0 || Directory.Exists(path))
        {
            throw new AdminException(ErrorCode.WrongFileType, $"'{path}' is a directory; specify a file name");
        }

        StripedObject source = new(Pool, Prefix + name);
        StripedInfo info = await source.StatAsync(cancellationToken);
        count.TotalBytes = info.Size;
        await FileDownload.DownloadToPathAsync(source, path, count, cancellationToken);
        count.RecordFileCompleted();
    }

    /// <summary>Downloads all objects with the prefix into a directory. No object name can escape it.</summary>
    /// <exception cref="AdminException">Some objects could not be downloaded. All others were.</exception>
    public Task DownloadTreeAsync(
        string directory,
        TransferCounter count,
        CancellationToken cancellationToken = default
    ) => new TreeDownload(Pool, directory, Prefix, InFlight).RunAsync(count, cancellationToken);

    /// <summary>Lists the objects with the prefix, in no particular order. Their names include the prefix.</summary>
    /// <param name="detail">Whether to fetch each object's size, time and mode.</param>
    /// <param name="all">Whether to list all namespaces, including the underlying objects of striped objects.</param>
    public IAsyncEnumerable<StoredFile> ListAsync(
        bool detail = false,
        bool all = false,
        CancellationToken cancellationToken = default
    )
    {
        IAsyncEnumerable<ListedObject> objects = all
            ? Pool.ListAllObjectsAsync(cancellationToken)
            : Pool.ListObjectsAsync(cancellationToken);

        // OfType skips the null results of objects that were removed after they were listed.
        return objects
            .Where(o => o.Name.StartsWith(Prefix, StringComparison.Ordinal))
            .SelectPipelinedAsync(StatsInFlight, found => DescribeAsync(found, detail, cancellationToken))
            .OfType<StoredFile>();
    }

    /// <returns>Null if details are requested and the object no longer exists.</returns>
    private async Task<StoredFile?> DescribeAsync(ListedObject found, bool detail, CancellationToken cancellationToken)
    {
        if (!detail)
        {
            return new StoredFile(found.Name, found.Namespace);
        }

        return await TryStatAsync(found, cancellationToken);
    }

    /// <summary>Gets an object's size, modification time and attributes.</summary>
    public async Task<StoredFile> StatAsync(string name, CancellationToken cancellationToken = default)
    {
        StripedObject stored = new(Pool, Prefix + name);
        StripedInfo info = await stored.StatAsync(cancellationToken);
        return new StoredFile(
            Name: Prefix + name,
            Namespace: Pool.Namespace,
            Size: info.Size,
            ModifiedUnixMs: info.Modified.ToUnixTimeMilliseconds(),
            Version: $"{info.Version}",
            Objects: info.ObjectCount,
            Mode: FileModeInfo.FromXattrs(info.Xattrs)?.ToString(),
            Xattrs: [.. info.Xattrs.Keys.Order(StringComparer.Ordinal)]
        );
    }

    /// <summary>Removes objects. As with rm, a missing object does not stop the others from being removed.</summary>
    /// <param name="names">The objects, or null for all that have the prefix.</param>
    /// <returns>The number of objects removed, and the errors for the named objects that did not exist.</returns>
    public async Task<(int Removed, IReadOnlyCollection<string> Missing)> RemoveAsync(
        IEnumerable<string>? names,
        CancellationToken cancellationToken = default
    )
    {
        if (names is not null)
        {
            IAsyncEnumerable<string> fullNames = names.Select(name => Prefix + name).ToAsyncEnumerable();
            return await RemoveObjectsAsync(fullNames, cancellationToken);
        }

        // An object that disappeared after it was listed is not an error, because the caller did not name it.
        IAsyncEnumerable<string> listed = ListAsync(cancellationToken: cancellationToken).Select(o => o.Name);
        (int removed, _) = await RemoveObjectsAsync(listed, cancellationToken);
        return (removed, []);
    }

    /// <summary>Removes objects in parallel.</summary>
    /// <returns>The number of objects removed, and an error message for each that did not exist.</returns>
    private async Task<(int Removed, IReadOnlyCollection<string> Missing)> RemoveObjectsAsync(
        IAsyncEnumerable<string> objectNames,
        CancellationToken cancellationToken
    )
    {
        int removed = 0;
        ConcurrentQueue<string> missing = [];
        ParallelOptions parallel = new() { MaxDegreeOfParallelism = InFlight, CancellationToken = cancellationToken };
        await Parallel.ForEachAsync(objectNames, parallel, RemoveObjectAsync);
        return (removed, missing);

        async ValueTask RemoveObjectAsync(string name, CancellationToken token)
        {
            try
            {
                await new StripedObject(Pool, name).RemoveAsync(token);
                Interlocked.Increment(ref removed);
            }
            catch (ObjectNotFoundException e)
            {
                missing.Enqueue(e.Message);
            }
        }
    }

    /// <summary>Opens standard input. The stream is seekable if it was redirected from a regular file.</summary>
    private static Stream OpenStandardInput()
    {
        if (FileModeInfo.FromPath("/dev/stdin") is { IsRegularFile: true })
        {
            const int StandardInputDescriptor = 0;
            SafeFileHandle handle = new(StandardInputDescriptor, ownsHandle: false);
            return new FileStream(handle, FileAccess.Read, bufferSize: 0);
        }

        return new CancelableInputStream(Console.OpenStandardInput());
    }

    private StripedObject CreateTarget(string name) =>
        new(Pool, name) { PlainBytesMax = IsStriped ? StripedObject.ObjectSize : StripedObject.PlainBytesLimit };

    /// <returns>Null if the object was removed in the meantime.</returns>
    private async Task<StoredFile?> TryStatAsync(ListedObject found, CancellationToken cancellationToken)
    {
        try
        {
            // The listed name already includes the prefix, so this transfer has none.
            FileTransfer inNamespace = new(Pool.WithNamespace(found.Namespace));
            return await inNamespace.StatAsync(found.Name, cancellationToken);
        }
        catch (ObjectNotFoundException)
        {
            return null;
        }
    }
}

/// <summary>An object. Only its name and namespace are set, unless details were requested.</summary>
/// <param name="Objects">The number of objects that it is striped over.</param>
/// <param name="Mode">The octal digits of the file's st_mode, or null if it did not come from a file.</param>
public sealed record StoredFile(
    string Name,
    string Namespace,
    long? Size = null,
    long? ModifiedUnixMs = null,
    string? Version = null,
    int? Objects = null,
    string? Mode = null,
    string[]? Xattrs = null
);
