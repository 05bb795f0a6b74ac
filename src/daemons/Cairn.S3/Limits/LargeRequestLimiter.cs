using System.Threading.RateLimiting;

namespace Cairn.S3.Limits;

/// <summary>
/// Admits the listings and large documents to places of about 10 MB each. No user can take all places.
/// </summary>
internal sealed class LargeRequestLimiter : IDisposable
{
    private const int MaxPerUser = 4;
    private const int MaxTotal = 12;
    private const int MaxWaiting = 4096;

    /// <summary>A document takes many times its size, as a buffer, as a tree and in the response.</summary>
    private const int DocumentBytesPerPlace = 512 << 10;

    private readonly PartitionedRateLimiter<string> _perUser = Create(static user => user, MaxPerUser);
    private readonly PartitionedRateLimiter<string> _total = Create(static _ => "", MaxTotal);
    private readonly PartitionedRateLimiter<string> _both;

    public LargeRequestLimiter() => _both = PartitionedRateLimiter.CreateChained(_perUser, _total);

    /// <summary>Waits for a place, which the request keeps until it disposes of the result.</summary>
    /// <param name="user">Empty for all anonymous requests.</param>
    /// <param name="documentBytes">The greatest length of the request's document, or 0 for a listing.</param>
    public async Task<IDisposable> AdmitAsync(string user, long documentBytes, CancellationToken token)
    {
        long places = 1 + (documentBytes / DocumentBytesPerPlace);
        if (user == "")
        {
            // Anonymous clients get half as much as a user.
            places *= 2;
        }

        RateLimitLease lease = await _both.AcquireAsync(user, (int)Math.Min(places, MaxPerUser), token);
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
