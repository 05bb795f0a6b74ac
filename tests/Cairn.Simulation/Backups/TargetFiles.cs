using Cairn.Backups.Stores;

namespace Cairn.Simulation.Backups;

/// <summary>The files of a target, as a store that has no faults and takes no time.</summary>
internal sealed class TargetFiles : IBackupStore
{
    private readonly SortedDictionary<string, byte[]> _files = new(StringComparer.Ordinal);

    /// <summary>The paths of all files, in ordinal order.</summary>
    public IReadOnlyCollection<string> Paths => _files.Keys;

    /// <summary>The paths that have been read since a checker last cleared this set.</summary>
    public HashSet<string> ReadPaths { get; } = [];

    /// <summary>Returns a copy, because the reader decrypts it in place.</summary>
    public byte[]? Read(string path)
    {
        ReadPaths.Add(path);
        return _files.TryGetValue(path, out byte[]? content) ? [.. content] : null;
    }

    public bool Contains(string path) => _files.ContainsKey(path);

    public void Write(string path, byte[] content) => _files[path] = content;

    public void Delete(string path) => _files.Remove(path);

    /// <summary>Lists a directory. As in a bucket, a subdirectory appears only if one of its files does.</summary>
    public List<string> List(string directory, Func<string, bool> isShown)
    {
        string prefix = directory + "/";
        SortedSet<string> names = new(StringComparer.Ordinal);
        foreach (string path in _files.Keys)
        {
            if (path.StartsWith(prefix, StringComparison.Ordinal) && isShown(path))
            {
                int slash = path.IndexOf('/', prefix.Length);
                names.Add(slash < 0 ? path[prefix.Length..] : path[prefix.Length..slash]);
            }
        }

        return [.. names];
    }

    public Task<byte[]?> ReadAsync(string path, CancellationToken token) => Task.FromResult(Read(path));

    public Task<List<string>> ListAsync(string path, CancellationToken token) =>
        Task.FromResult(List(path, static _ => true));

    public Task WriteAsync(string path, ArraySegment<byte> content, CancellationToken token) =>
        throw new InvalidOperationException($"reading backups has written {path}");

    public Task DeleteAsync(string path, CancellationToken token) =>
        throw new InvalidOperationException($"reading backups has deleted {path}");

    public void Dispose() { }
}
