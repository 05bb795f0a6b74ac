using Cairn.Buckets.Index;

namespace Cairn.Buckets;

/// <summary>The usage of each bucket of the users who have a quota and are active.</summary>
/// <remarks>
/// All requests of a user share one scan of its buckets. Every read of a bucket's usage is numbered before it starts,
/// and never replaces one with a higher number, so a slow scan cannot hide the commits that this process made
/// meanwhile.
/// </remarks>
/// <param name="scan">Calls <see cref="RefreshAsync"/> for each bucket of a user.</param>
internal sealed class UserUsageCache(TimeProvider time, Func<string, Task> scan)
{
    /// <summary>The time for which the writes of other processes can be missed.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromSeconds(10);

    private readonly Dictionary<string, Entry> _users = [];
    private long _reads;

    /// <summary>Returns the usage of all buckets of a user but one.</summary>
    public async Task<BucketUsage> GetOthersAsync(string user, string bucket, CancellationToken token)
    {
        while (true)
        {
            Entry? entry;
            lock (_users)
            {
                if (!_users.TryGetValue(user, out entry) || IsExpired(entry))
                {
                    _users.Where(other => IsExpired(other.Value)).ToList().ForEach(other => _users.Remove(other.Key));
                    _users[user] = entry = new();
                    entry.Scan = new(() => ScanAsync(user, entry));
                }
            }

            await entry.Scan.Value.WaitAsync(token);
            lock (_users)
            {
                if (_users.GetValueOrDefault(user) == entry)
                {
                    return entry.Buckets.Aggregate(default(BucketUsage), (sum, b) =>
                        b.Key == bucket ? sum : sum + b.Value.Usage
                    );
                }
            }
        }
    }

    /// <summary>Reads the usage of a bucket again, if its owner is cached.</summary>
    public async Task RefreshAsync(string user, string bucket, Func<Task<BucketUsage>> read)
    {
        Entry? entry;
        long number;
        lock (_users)
        {
            (entry, number) = (_users.GetValueOrDefault(user), ++_reads);
        }

        if (entry is not null)
        {
            BucketUsage usage = await read();
            lock (_users)
            {
                entry.Buckets[bucket] =
                    entry.Buckets.GetValueOrDefault(bucket) is var old && old.Read > number ? old : (number, usage);
            }
        }
    }

    private bool IsExpired(Entry entry) =>
        entry.HasFailed || (entry.ScannedAt is { } at && time.GetElapsedTime(at) >= Lifetime);

    private async Task ScanAsync(string user, Entry entry)
    {
        bool hasFailed = true;
        try
        {
            await scan(user);
            hasFailed = false;
        }
        finally
        {
            lock (_users)
            {
                (entry.HasFailed, entry.ScannedAt) = (hasFailed, time.GetTimestamp());
            }
        }
    }

    private sealed class Entry
    {
        public Dictionary<string, (long Read, BucketUsage Usage)> Buckets { get; } = [];

        public Lazy<Task> Scan { get; set; } = null!;

        public long? ScannedAt { get; set; }

        public bool HasFailed { get; set; }
    }
}
