using System.Collections.Concurrent;
using System.Text.RegularExpressions;
using Cairn.Backups.Stores;

namespace Cairn.Backups.Tests;

/// <summary>A backup target in memory whose listings and reads can miss objects that it stores.</summary>
internal sealed class UnreliableStore : IBackupStore
{
    public int Requests;

    public ConcurrentDictionary<string, byte[]> Objects { get; set; } = new();

    /// <summary>The paths of all reads so far.</summary>
    public ConcurrentQueue<string> Reads { get; } = [];

    /// <summary>The number of objects at which writes fail.</summary>
    public int Capacity { get; set; } = int.MaxValue;

    /// <summary>A pattern for the paths that listings omit, although they can be read.</summary>
    public string? Unlisted { get; set; }

    /// <summary>Selects the requests, by number, that see an empty target.</summary>
    public Func<int, bool> IsEmptyAt { get; set; } = static _ => false;

    /// <summary>Selects the paths that a listing omits.</summary>
    public Func<string, bool> IsUnlisted { get; set; } = static _ => false;

    /// <summary>Selects the paths that a read does not find.</summary>
    public Func<string, bool> IsUnreadable { get; set; } = static _ => false;

    public Task<byte[]?> ReadAsync(string path, CancellationToken token)
    {
        Reads.Enqueue(path);
        byte[]? content = StartRequest().GetValueOrDefault(path)?.ToArray();
        return Task.FromResult(IsUnreadable(path) ? null : content);
    }

    public Task WriteAsync(string path, ArraySegment<byte> content, CancellationToken token)
    {
        if (Objects.Count >= Capacity)
        {
            throw new BackupException(ErrorCode.IoError, "the target is full");
        }

        StartRequest()[path] = [.. content];
        return Task.CompletedTask;
    }

    public Task DeleteAsync(string path, CancellationToken token)
    {
        StartRequest().TryRemove(path, out _);
        return Task.CompletedTask;
    }

    public Task<List<string>> ListAsync(string path, CancellationToken token)
    {
        IEnumerable<string> names = StartRequest()
            .Keys.Where(key => key.StartsWith($"{path}/", StringComparison.Ordinal) && !IsUnlisted(key))
            .Where(key => Unlisted is null || !Regex.IsMatch(key, Unlisted))
            .Select(key => key[(path.Length + 1)..].Split('/')[0]);
        return Task.FromResult(names.Distinct().Order(StringComparer.Ordinal).ToList());
    }

    /// <summary>Takes the objects whose paths match a pattern out of the target.</summary>
    public Dictionary<string, byte[]> MoveAway(string pattern)
    {
        Dictionary<string, byte[]> moved = Objects.Where(file => Regex.IsMatch(file.Key, pattern)).ToDictionary();
        foreach (string path in moved.Keys)
        {
            Objects.TryRemove(path, out _);
        }

        return moved;
    }

    /// <summary>Puts objects back, even over newer ones.</summary>
    public void MoveBack(Dictionary<string, byte[]> moved)
    {
        foreach ((string path, byte[] content) in moved)
        {
            Objects[path] = content;
        }
    }

    public void Dispose()
    {
        // Nothing stays open.
    }

    private ConcurrentDictionary<string, byte[]> StartRequest()
    {
        int request = Interlocked.Increment(ref Requests);
        return IsEmptyAt(request) ? new() : Objects;
    }
}
