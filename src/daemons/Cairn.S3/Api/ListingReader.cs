using Cairn.Messaging;
using Cairn.S3.Limits;

namespace Cairn.S3.Api;

/// <summary>
/// Reads the pages of listings. A page can take megabytes, so only a limited number of requests may read one at once.
/// Those that wait for a shard whose PG is down must not keep the listings of other buckets waiting too.
/// </summary>
internal static class ListingReader
{
    /// <summary>The time for which a listing keeps its memory reservation while one shard does not answer.</summary>
    private static readonly TimeSpan MaxShardDelay = TimeSpan.FromSeconds(1);

    public static ValueTask<BucketListing> ReadAsync(S3Call call, ListingQuery query) =>
        call.Bucket.ConfirmAsync(ReadPageAsync(call, query), call.Token);

    private static async Task<BucketListing> ReadPageAsync(S3Call call, ListingQuery query)
    {
        await call.ReserveMemoryAsync();

        string shardKey = query.AfterKey;
        using TimeoutSource attempt = new(MaxShardDelay, call.Gateway.Time, call.Token);
        try
        {
            return await call.Bucket.ListAsync(query with { OnShardRead = RestartTimer }, attempt.Token);
        }
        catch (OperationCanceledException) when (!call.Token.IsCancellationRequested)
        {
            call.ReleaseMemory();
        }

        // The second attempt has no time limit, because the shard may only be slow.
        await call.Bucket.WaitForShardAsync(shardKey, call.Token);
        await call.ReserveMemoryAsync();
        return await call.Bucket.ListAsync(query with { OnShardRead = ChargeForRead }, call.Token);

        void ChargeForRead(string key) => call.Charge(WorkPrices.ShardRead);

        void RestartTimer(string key)
        {
            ChargeForRead(key);
            shardKey = key;
            attempt.Restart(MaxShardDelay);
        }
    }
}
