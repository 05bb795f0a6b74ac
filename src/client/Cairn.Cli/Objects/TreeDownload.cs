using System.Collections.Concurrent;
using Cairn.Cli.Shell;
using Cairn.Client;

namespace Cairn.Cli.Objects;

/// <summary>
/// Downloads objects as a tree of files. Anybody who can write the pool chooses the names, so none may lead out of the tree, by ".." or
/// through a symbolic link. That is why links are created last, and no directory on the way may be a link.
/// </summary>
internal sealed class TreeDownload(PoolContext pool, string root, string prefix, int inFlight)
{
    private readonly string _root = Path.GetFullPath(root);
    private readonly TreeFolders _folders = new(Path.GetFullPath(root));
    private readonly ConcurrentBag<SpecialFile> _specials = [];
    private readonly ConcurrentBag<CliException> _refused = [];

    public async Task RunAsync(TransferCount count, CancellationToken cancellationToken)
    {
        Directory.CreateDirectory(_root);
        await Parallel.ForEachAsync(
            WantedAsync(cancellationToken),
            new ParallelOptions { MaxDegreeOfParallelism = inFlight, CancellationToken = cancellationToken },
            async (name, token) =>
            {
                try
                {
                    await ReceiveAsync(name, count, token);
                }
                catch (ObjectNotFoundException)
                {
                    // Somebody has removed it since it was listed.
                }
                catch (CliException e)
                {
                    _refused.Add(e); // One bad name should not stop the others.
                }
            });
        _folders.Open(_specials.Select(static s => s.Path).ToHashSet());
        foreach (SpecialFile special in _specials)
        {
            try
            {
                special.Make();
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                // The pool may have a link, and objects below its name too.
                _refused.Add(new CliException(ErrorCode.IoError, $"can't make {special.Path}: {e.Message}"));
            }
        }

        if (_refused.TryPeek(out CliException? refused))
        {
            throw new CliException(refused.Code, $"{refused.Message} ({_refused.Count} such: all else is there)");
        }
    }

    private async Task ReceiveAsync(string name, TransferCount count, CancellationToken cancellationToken)
    {
        string path = PathOf(_root, name[prefix.Length..]);
        _folders.Prepare(Path.GetDirectoryName(path)!);
        if (await ReceivedFile.ReceiveAsync(new StripedObject(pool, name), path, count, cancellationToken) is { } special)
        {
            _specials.Add(special);
        }

        count.FileDone();
    }

    /// <exception cref="CliException">The name is no path below the root.</exception>
    internal static string PathOf(string root, string name)
    {
        bool isSafe = name.Length > 0 && !name.Contains('\0', StringComparison.Ordinal)
            && name.Split('/').All(part => part is not ("" or "." or ".."));
        return isSafe ? Path.Combine(root, name)
            : throw new CliException(ErrorCode.UnsafePath, $"object '{name}' can't be a file below {root}: fetch it by its name");
    }

    private async IAsyncEnumerable<string> WantedAsync(
        [System.Runtime.CompilerServices.EnumeratorCancellation] CancellationToken cancellationToken)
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
