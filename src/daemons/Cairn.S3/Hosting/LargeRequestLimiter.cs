using System.Threading.RateLimiting;

namespace Cairn.S3.Hosting;

/// <summary>
/// Admits the listings and large documents, each of which can take 10 MB. No user can take all places.
/// </summary>
internal sealed class LargeRequestLimiter : IDisposable
{
    private const int MaxPerUser = 8;
    private const int MaxTotal = 24;
    private const int MaxWaiting = 512;

    private readonly PartitionedRateLimiter<string> _perUser = Create(static user => user, MaxPerUser);
    private readonly PartitionedRateLimiter<string> _total = Create(static _ => "", MaxTotal);
    private readonly PartitionedRateLimiter<string> _both;

    public LargeRequestLimiter() => _both = PartitionedRateLimiter.CreateChained(_perUser, _total);

    /// <summary>Waits for a place, which the request keeps until it disposes of the result.</summary>
    /// <param name="user">Empty for all anonymous requests.</param>
    public async Task<IDisposable> AdmitAsync(string user, CancellationToken token)
    {
        RateLimitLease lease = await _both.AcquireAsync(user, permitCount: 1, token);
        Require(lease.IsAcquired, SlowDown, "Too many listings and large documents are in progress.");
        return lease;
    }

    public void Dispose()
    {
        _both.Dispose();
        _perUser.Dispose();
        _total.Dispose();
    }

    private static PartitionedRateLimiter<string> Create(Func<string, string> getPartition, int limit)
    {
        Func<string, ConcurrencyLimiterOptions> getOptions = _ =>
            new() { PermitLimit = limit, QueueLimit = MaxWaiting };
        return PartitionedRateLimiter.Create<string, string>(user =>
            RateLimitPartition.GetConcurrencyLimiter(getPartition(user), getOptions)
        );
    }
}
