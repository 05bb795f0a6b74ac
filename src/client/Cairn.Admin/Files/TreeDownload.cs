using System.Collections.Concurrent;
using Cairn.Client;

namespace Cairn.Admin.Files;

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

    public async Task RunAsync(TransferCounter count, CancellationToken cancellationToken)
    {
        Directory.CreateDirectory(_root);
        await Parallel.ForEachAsync(
            ListByPrefixAsync(cancellationToken),
            new ParallelOptions { MaxDegreeOfParallelism = inFlight, CancellationToken = cancellationToken },
            async (name, token) =>
            {
                try
                {
                    await DownloadObjectAsync(name, count, token);
                }
                catch (ObjectNotFoundException)
                {
                    // The object was removed after it was listed.
                }
                catch (AdminException e)
                {
                    _failures.Add(e); // One bad name should not stop the others.
                }
            }
        );
        _directories.ApplyDefaultPermissions(_specialFiles.Select(static s => s.Path).ToHashSet());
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

        if (_failures.TryPeek(out AdminException? failure))
        {
            throw new AdminException(
                failure.Reason,
                $"{failure.Message} ({_failures.Count} failed in total; all other objects were downloaded)"
            );
        }
    }

    private async Task DownloadObjectAsync(string name, TransferCounter count, CancellationToken cancellationToken)
    {
        string path = GetSafePath(_root, name[prefix.Length..]);
        _directories.EnsureDirectory(Path.GetDirectoryName(path)!);
        if (
            await FileDownload.DownloadAtomicallyAsync(new StripedObject(pool, name), path, count, cancellationToken) is
            { } special
        )
        {
            _specialFiles.Add(special);
        }

        count.RecordFileCompleted();
    }

    /// <exception cref="AdminException">The name is not a valid path below the root.</exception>
    internal static string GetSafePath(string root, string name)
    {
        bool isSafe =
            name.Length > 0
            && !name.Contains('\0', StringComparison.Ordinal)
            && name.Split('/').All(part => part is not ("" or "." or ".."));
        return isSafe
            ? Path.Combine(root, name)
            : throw new AdminException(
                ErrorCode.UnsafePath,
                $"object name '{name}' is not a valid path under {root}; download the object individually"
            );
    }

    private async IAsyncEnumerable<string> ListByPrefixAsync(
        [System.Runtime.CompilerServices.EnumeratorCancellation] CancellationToken cancellationToken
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
