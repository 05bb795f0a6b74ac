using Cairn.Buckets.Index;
using Cairn.Common;

namespace Cairn.Buckets;

/// <summary>
/// Tracks what this process has added under each quota that the published usage does not show: requests in progress,
/// and recent garbage. An account is a string that identifies a quota.
/// </summary>
/// <param name="garbageDelay">The time for which garbage remains.</param>
internal sealed class QuotaLedger(TimeProvider time, TimeSpan garbageDelay)
{
    private readonly Dictionary<string, BucketUsage> _reserved = [];
    private readonly Dictionary<string, long> _garbage = [];
    private long _periodStart = time.GetTimestamp();

    /// <summary>Adds to the usage of the requests in progress, and returns the previous sum.</summary>
    /// <param name="account">Null if no quota applies.</param>
    public BucketUsage Reserve(string? account, BucketUsage change)
    {
        if (account is null)
        {
            return default;
        }

        lock (_reserved)
        {
            // The entry is taken out, and is put back below with its new value.
            _reserved.Remove(account, out BucketUsage before);
            BucketUsage after = before + change;
            Invariant.Require(
                after.Objects >= 0,
                $"more commits were released than reserved under the quota {account}"
            );

            // An account without reservations has no entry.
            if (after != default)
            {
                _reserved.Add(account, after);
            }

            return before;
        }
    }

    /// <summary>Undoes <see cref="Reserve"/> when a request has ended.</summary>
    public void Release(string? account, BucketUsage reserved) => Reserve(account, -reserved);

    /// <summary>
    /// Counts new garbage, and returns whether its data can remain for the usual delay. Without a limit, overwriting
    /// one key could fill the cluster.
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

            long total = _garbage.GetValueOrDefault(account) + bytes;
            _garbage[account] = total;
            return total <= limit;
        }
    }
}
