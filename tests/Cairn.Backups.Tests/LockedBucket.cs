using System.Security.Cryptography;
using Cairn.Backups.Stores;

namespace Cairn.Backups.Tests;

/// <summary>A bucket with object lock, whose lifecycle rule deletes old versions as soon as their locks have ended.</summary>
internal sealed class LockedBucket(LockRule rule) : IVersionedStore
{
    /// <summary>The versions of each object, newest first. A delete marker has no content.</summary>
    private readonly SortedDictionary<string, List<Entry>> _objects = new(StringComparer.Ordinal);

    public DateTimeOffset Now { get; private set; } = DateTimeOffset.UnixEpoch.AddYears(50);

    public int LockRequests { get; private set; }

    public void Advance(TimeSpan time)
    {
        Now += time;
        foreach (List<Entry> versions in _objects.Values)
        {
            versions.RemoveAll(entry => entry != versions[0] && entry.LockedUntil <= Now);
        }
    }

    /// <summary>Overwrites or deletes every object, and destroys all versions that are not locked.</summary>
    /// <param name="delay">The time between the last write and the attack. Zero stands for forged times.</param>
    public void Attack(TimeSpan delay)
    {
        Advance(delay);
        foreach ((int position, string path) in _objects.Keys.ToArray().Index())
        {
            Add(path, position % 2 == 0 ? null : [1, 2, 3]);
        }

        Advance(TimeSpan.FromSeconds(1));
    }

    public Task<byte[]?> ReadAsync(string path, CancellationToken token) =>
        Task.FromResult(_objects.GetValueOrDefault(path)?[0].Content?.ToArray());

    public Task<byte[]?> ReadAsync(StoredVersion version, CancellationToken token) =>
        Task.FromResult(Find(version).Content?.ToArray());

    public Task WriteAsync(string path, ArraySegment<byte> content, CancellationToken token) => Add(path, [.. content]);

    public Task DeleteAsync(string path, CancellationToken token) => Add(path, content: null);

    public Task<List<string>> ListAsync(string path, CancellationToken token)
    {
        IEnumerable<string> names = _objects
            .Where(entry =>
                entry.Key.StartsWith($"{path}/", StringComparison.Ordinal) && entry.Value[0].Content is not null
            )
            .Select(entry => entry.Key[(path.Length + 1)..].Split('/')[0]);
        return Task.FromResult(names.Distinct().ToList());
    }

    public IAsyncEnumerable<StoredVersion[]> ListVersionsAsync(string prefix, CancellationToken token)
    {
        List<StoredVersion[]> listed = [];
        foreach (
            (string path, List<Entry> versions) in _objects.Where(o =>
                o.Key.StartsWith(prefix, StringComparison.Ordinal)
            )
        )
        {
            listed.Add([.. versions.Select(entry => entry.Describe(path, isLatest: entry == versions[0]))]);
        }

        return listed.ToAsyncEnumerable();
    }

    public Task LockAsync(StoredVersion version, LockRule applied, DateTimeOffset until, CancellationToken token)
    {
        LockRequests++;
        Find(version).LockedUntil = until;
        return Task.CompletedTask;
    }

    public Task<bool> IsLockedAsync(string path, DateTimeOffset until, CancellationToken token) =>
        Task.FromResult(_objects[path][0].LockedUntil >= until);

    public Task ReinstateAsync(StoredVersion version, CancellationToken token) =>
        Add(version.Path, Find(version).Content);

    public Task<BucketProtection> InspectAsync(CancellationToken token) =>
        Task.FromResult(new BucketProtection(rule, HasVersions: true, CanDeleteVersions: false));

    public void Dispose()
    {
        // Nothing stays open.
    }

    private Entry Find(StoredVersion version) => _objects[version.Path].Single(entry => entry.Id == version.Id);

    private Task Add(string path, byte[]? content)
    {
        _objects.TryAdd(path, []);
        _objects[path].Insert(0, new Entry(content, Now) { LockedUntil = Now.AddDays(rule.Days) });
        return Task.CompletedTask;
    }

    private sealed class Entry(byte[]? content, DateTimeOffset written)
    {
        public string Id { get; } = $"{Guid.NewGuid()}";

        public byte[]? Content => content;

        public DateTimeOffset LockedUntil { get; set; }

        public StoredVersion Describe(string path, bool isLatest)
        {
            string digest = content is null ? "" : Convert.ToHexString(SHA256.HashData(content));
            return new StoredVersion(path, Id, written, isLatest, IsDeleteMarker: content is null, digest);
        }
    }
}
