using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Cairn.Client;

namespace Cairn.Transfer;

/// <summary>
/// Downloads objects into a directory tree. Object names are chosen by anyone who can write to the pool, so no name may
/// escape the tree through ".." or a symbolic link. Links are therefore created last, and no parent directory may be a
/// link.
/// </summary>
internal sealed class TreeDownload(PoolContext pool, string root, string prefix, int inFlight)
{
    private readonly string _root = Path.GetFullPath(root);
    private readonly DownloadDirectoryCreator _directories = new(Path.GetFullPath(root));
    private readonly ConcurrentBag<DeferredFileEntry> _specialFiles = [];
    private readonly ConcurrentBag<AdminException> _failures = [];

    /// <summary>
    /// Downloads all objects with the prefix. Objects that cannot be placed in the tree do not stop the others, and are
    /// reported together at the end.
    /// </summary>
    public async Task RunAsync(TransferCounter count, CancellationToken cancellationToken)
    {
        Directory.CreateDirectory(_root);
        await Parallel.ForEachAsync(
            ListByPrefixAsync(cancellationToken),
            new ParallelOptions { MaxDegreeOfParallelism = inFlight, CancellationToken = cancellationToken },
            (name, token) => DownloadObjectAsync(name, count, token)
        );

        // The downloads have only queued the special files, which are symbolic links and directories with a stored
        // mode. They are created last, so that no download can write through a link. All other directories get the
        // default permissions.
        HashSet<string> specialPaths = [.. _specialFiles.Select(static s => s.Path)];
        _directories.ApplyDefaultPermissions(excluded: specialPaths);
        CreateSpecialFiles();
        ThrowIfAnyFailed();
    }

    private void ThrowIfAnyFailed()
    {
        if (_failures.TryPeek(out AdminException? failure))
        {
            throw new AdminException(
                failure.Reason,
                $"{failure.Message} ({_failures.Count} failed in total; all other objects were downloaded)"
            );
        }
    }

    /// <summary>Creates the symbolic links, and the directories that have objects of their own.</summary>
    private void CreateSpecialFiles()
    {
        foreach (DeferredFileEntry special in _specialFiles)
        {
            try
            {
                special.Create();
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                // The pool may contain both a link and objects below the link's name.
                _failures.Add(new AdminException(ErrorCode.IoError, $"cannot create {special.Path}: {e.Message}"));
            }
        }
    }

    /// <summary>
    /// Downloads one object to its place in the tree. A symbolic link or a directory is only queued, to be created
    /// later.
    /// </summary>
    private async ValueTask DownloadObjectAsync(string name, TransferCounter count, CancellationToken cancellationToken)
    {
        try
        {
            string relativePath = name[prefix.Length..];
            string path = GetSafePath(_root, relativePath);
            _directories.EnsureDirectory(Path.GetDirectoryName(path)!);

            StripedObject source = new(pool, name);
            DeferredFileEntry? linkOrDirectory = await FileDownload.DownloadAtomicallyAsync(
                source,
                path,
                count,
                cancellationToken
            );
            if (linkOrDirectory is not null)
            {
                _specialFiles.Add(linkOrDirectory);
            }

            count.RecordFileCompleted();
        }
        catch (ObjectNotFoundException)
        {
            // The object was removed after it was listed.
        }
        catch (AdminException e)
        {
            // One bad name should not stop the download of the other objects, so the error is reported at the end.
            _failures.Add(e);
        }
    }

    /// <exception cref="AdminException">The name is not a valid path below the root.</exception>
    internal static string GetSafePath(string root, string name)
    {
        bool isSafe =
            name.Length > 0
            && !name.Contains('\0', StringComparison.Ordinal)
            && name.Split('/').All(part => part is not ("" or "." or ".."));
        if (!isSafe)
        {
            throw new AdminException(
                ErrorCode.UnsafePath,
                $"object name '{name}' is not a valid path under {root}; download the object individually"
            );
        }

        return Path.Combine(root, name);
    }

    private async IAsyncEnumerable<string> ListByPrefixAsync(
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        await foreach (ListedObject found in pool.ListObjectsAsync(cancellationToken))
        {
            if (found.Name.StartsWith(prefix, StringComparison.Ordinal))
            {
                yield return found.Name;
            }
        }
    }
}
