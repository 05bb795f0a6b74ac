using Cairn.Buckets.Index;

namespace Cairn.Buckets;

/// <summary>What this process has added under each quota that the published usage does not show.</summary>
/// <param name="garbageDelay">The time for which garbage remains.</param>
internal sealed class QuotaLedger(TimeProvider time, TimeSpan garbageDelay)
{
    private readonly Dictionary<string, BucketUsage> _reserved = [];
    private readonly Dictionary<string, long> _garbage = [];
    private long _periodStart = time.GetTimestamp();

    /// <summary>Adds to the usage of the requests in progress, and returns the previous sum.</summary>
    public BucketUsage Reserve(string? account, BucketUsage change)
    {
        if (account is null)
        {
            return default;
        }

        lock (_reserved)
        {
            _reserved.Remove(account, out BucketUsage before);
            _ = before + change == default || _reserved.TryAdd(account, before + change);
            return before;
        }
    }

    /// <summary>
    /// Returns whether data can remain as garbage. Without a limit, overwriting one key could fill the cluster.
    /// </summary>
    public bool TryKeepGarbage(string account, long bytes, long limit)
    {
        lock (_garbage)
        {
            if (time.GetElapsedTime(_periodStart) > garbageDelay)
            {
                _periodStart = time.GetTimestamp();
                _garbage.Clear();
            }

            return (_garbage[account] = _garbage.GetValueOrDefault(account) + bytes) <= limit;
        }
    }
}
