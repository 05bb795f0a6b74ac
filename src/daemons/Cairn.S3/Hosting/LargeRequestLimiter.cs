using System.Threading.RateLimiting;

namespace Cairn.S3.Hosting;

/// <summary>
/// Admits the listings and large documents, each of which can take 10 MB. No user can take all places.
/// </summary>
internal sealed class LargeRequestLimiter : IDisposable
{
    private readonly PartitionedRateLimiter<string> _perUser = Create(static user => user, 8);
    private readonly PartitionedRateLimiter<string> _total = Create(static _ => "", 24);
    private readonly PartitionedRateLimiter<string> _both;

    public LargeRequestLimiter() => _both = PartitionedRateLimiter.CreateChained(_perUser, _total);

    /// <param name="user">Empty for all anonymous requests.</param>
    public async Task<IDisposable> AdmitAsync(string user, CancellationToken token) =>
        await _both.AcquireAsync(user, 1, token) is { IsAcquired: true } lease
            ? lease
            : throw new S3Exception(SlowDown, "Too many listings and large documents are in progress.");

    public void Dispose() => Array.ForEach([_both, _perUser, _total], static limiter => limiter.Dispose());

    private static PartitionedRateLimiter<string> Create(Func<string, string> getPartition, int limit) =>
        PartitionedRateLimiter.Create<string, string>(user =>
            RateLimitPartition.GetConcurrencyLimiter(getPartition(user), _ =>
                new() { PermitLimit = limit, QueueLimit = 512 }
            )
        );
}
