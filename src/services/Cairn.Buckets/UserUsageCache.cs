using Cairn.Buckets.Index;

namespace Cairn.Buckets;

/// <summary>The usage of each bucket of the users who have a quota and are active.</summary>
/// <remarks>
/// All requests of a user share one scan of that user's buckets. Every read of a bucket's usage is numbered before it
/// starts, and never replaces one with a higher number, so a slow scan cannot hide the commits that this process made
/// meanwhile.
/// </remarks>
/// <param name="scan">Calls <see cref="RefreshAsync"/> for each bucket of a user.</param>
internal sealed class UserUsageCache(TimeProvider time, Func<string, Task> scan)
{
    /// <summary>The time for which the writes of other processes can be missed.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromSeconds(10);

    private readonly Dictionary<string, Entry> _users = [];
    private long _lastReadNumber;

    /// <summary>Returns the usage of all buckets of a user except the given one.</summary>
    public async Task<BucketUsage> GetOthersAsync(string user, string bucket, CancellationToken token)
    {
        while (true)
        {
            Entry entry = GetOrCreateEntry(user);
            await entry.Scan.Value.WaitAsync(token);

            lock (_users)
            {
                // An entry that was evicted during the wait no longer receives the commits of this process.
                if (_users.GetValueOrDefault(user) == entry)
                {
                    return entry.GetTotalExcept(bucket);
                }
            }
        }
    }

    /// <summary>Reads the usage of a bucket again, if its owner is cached.</summary>
    /// <remarks>
    /// Reads run outside the lock and can finish in any order. Each is numbered before it starts, so that a slow one
    /// cannot overwrite the result of a later one.
    /// </remarks>
    public async Task RefreshAsync(string user, string bucket, Func<Task<BucketUsage>> read)
    {
        Entry? entry;
        long readNumber;
        lock (_users)
        {
            entry = _users.GetValueOrDefault(user);
            _lastReadNumber++;
            readNumber = _lastReadNumber;
        }

        if (entry is null)
        {
            return;
        }

        BucketUsage usage = await read();
        lock (_users)
        {
            Reading cached = entry.Buckets.GetValueOrDefault(bucket);
            bool isSuperseded = cached.Number > readNumber;
            if (!isSuperseded)
            {
                entry.Buckets[bucket] = new Reading(readNumber, usage);
            }
        }
    }

    /// <summary>
    /// Returns a user's entry, or a new one if it has expired. The scan starts when it is first awaited.
    /// </summary>
    private Entry GetOrCreateEntry(string user)
    {
        lock (_users)
        {
            if (_users.TryGetValue(user, out Entry? cached) && !IsExpired(cached))
            {
                return cached;
            }

            EvictExpired();

            Entry entry = new();
            entry.Scan = new Lazy<Task>(() => ScanAsync(user, entry));
            _users[user] = entry;
            return entry;
        }
    }

    /// <summary>Removes the expired entries of all users. The caller holds the lock.</summary>
    private void EvictExpired()
    {
        string[] expired = [.. _users.Keys.Where(user => IsExpired(_users[user]))];
        foreach (string user in expired)
        {
            _users.Remove(user);
        }
    }

    private bool IsExpired(Entry entry)
    {
        if (entry.HasFailed)
        {
            return true;
        }

        return entry.ScannedAt is long scannedAt && time.GetElapsedTime(scannedAt) >= Lifetime;
    }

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
                entry.HasFailed = hasFailed;
                entry.ScannedAt = time.GetTimestamp();
            }
        }
    }

    /// <summary>The usage of a bucket, and the number of the read that returned it.</summary>
    private readonly record struct Reading(long Number, BucketUsage Usage);

    /// <summary>What is known about the buckets of one user.</summary>
    private sealed class Entry
    {
        /// <summary>The latest readings, by bucket ID.</summary>
        public Dictionary<string, Reading> Buckets { get; } = [];

        public Lazy<Task> Scan { get; set; } = null!;

        /// <summary>The timestamp at which the scan ended, or null until it has.</summary>
        public long? ScannedAt { get; set; }

        public bool HasFailed { get; set; }

        public BucketUsage GetTotalExcept(string excludedBucket)
        {
            BucketUsage total = default;
            foreach ((string bucket, Reading reading) in Buckets)
            {
                if (bucket != excludedBucket)
                {
                    total += reading.Usage;
                }
            }

            return total;
        }
    }
}
