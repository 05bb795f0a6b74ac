using System.Collections.Concurrent;
using Cairn.Backups.Stores;

namespace Cairn.Backups.Tests;

/// <summary>A target as one process sees it, which can be interrupted before any request.</summary>
internal sealed class MemoryBackupStore(ConcurrentDictionary<string, byte[]> objects) : IBackupStore
{
    private int _requests;

    /// <summary>Runs before each request, with the number of requests so far.</summary>
    public Func<int, Task> BeforeRequest { get; init; } = static _ => Task.CompletedTask;

    /// <summary>Fails every request from the given one on, which leaves the target as a killed process would.</summary>
    public static Func<int, Task> KillAt(int request) =>
        count => count < request ? Task.CompletedTask : throw new BackupException(ErrorCode.Interrupted, "killed");

    public async Task<byte[]?> ReadAsync(string path, CancellationToken token)
    {
        await StartRequestAsync();
        return objects.GetValueOrDefault(path)?.ToArray();
    }

    public async Task WriteAsync(string path, ArraySegment<byte> content, CancellationToken token)
    {
        await StartRequestAsync();
        if (objects.ContainsKey(path) && !BackupChain.HasSeveralWriters(path))
        {
            throw new InvalidOperationException($"{path} was overwritten");
        }

        objects[path] = [.. content];
    }

    public async Task DeleteAsync(string path, CancellationToken token)
    {
        await StartRequestAsync();
        objects.TryRemove(path, out _);
    }

    public async Task<List<string>> ListAsync(string path, CancellationToken token)
    {
        await StartRequestAsync();
        string prefix = $"{path}/";
        IEnumerable<string> names = objects
            .Keys.Where(key => key.StartsWith(prefix, StringComparison.Ordinal))
            .Select(key => key[prefix.Length..].Split('/')[0]);
        return [.. names.Distinct().Order(StringComparer.Ordinal)];
    }

    public void Dispose()
    {
        // The objects belong to the test.
    }

    private Task StartRequestAsync()
    {
        int earlierRequests = Interlocked.Increment(ref _requests) - 1;
        return BeforeRequest(earlierRequests);
    }
}
