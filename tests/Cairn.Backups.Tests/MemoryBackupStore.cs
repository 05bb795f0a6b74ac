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

    public Task<byte[]?> ReadAsync(string path, CancellationToken token) =>
        RunAsync(() => objects.GetValueOrDefault(path)?.ToArray());

    public Task WriteAsync(string path, ArraySegment<byte> content, CancellationToken token) =>
        RunAsync(() =>
        {
            if (objects.ContainsKey(path) && Path.GetFileName(path) != "inventory")
            {
                throw new InvalidOperationException($"{path} was overwritten");
            }

            objects[path] = [.. content];
            return 0;
        });

    public Task DeleteAsync(string path, CancellationToken token) => RunAsync(() => objects.TryRemove(path, out _));

    public Task<List<string>> ListAsync(string path, CancellationToken token) =>
        RunAsync<List<string>>(() =>
            [
                .. objects
                    .Keys.Where(key => key.StartsWith($"{path}/", StringComparison.Ordinal))
                    .Select(key => key[(path.Length + 1)..].Split('/')[0])
                    .Distinct()
                    .Order(StringComparer.Ordinal),
            ]
        );

    public void Dispose()
    {
        // The objects belong to the test.
    }

    private async Task<T> RunAsync<T>(Func<T> request)
    {
        await BeforeRequest(Interlocked.Increment(ref _requests) - 1);
        return request();
    }
}
