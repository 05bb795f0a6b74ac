namespace Cairn.Buckets.Administration;

/// <summary>Keeps clients from writing to a bucket while an administrator empties it.</summary>
/// <remarks>
/// The closure is a lease in the bucket's record. If its holder is killed, the bucket accepts writes again by itself.
/// No guarantee rests on it, because each deletion is a transaction. It only ensures that the deletions catch up.
/// </remarks>
public sealed class BucketClosure(BucketStore store, BucketRecord bucket)
{
    internal const long LeaseMs = 2 * TimeSpan.MillisecondsPerMinute;

    public static bool IsClosed(BucketRecord record, long nowMs)
    {
        // A time far in the future comes from a wrong clock or from a thief, and would close the bucket for years.
        long remainingMs = record.ClosedUntilMs - nowMs;
        return remainingMs is > 0 and <= 2 * LeaseMs;
    }

    /// <summary>Refuses a client's write to a bucket that is closed.</summary>
    public static void RequireOpen(BucketRecord record, BucketStore store)
    {
        if (record.ClosedUntilMs != 0 && IsClosed(record, store.NowMs))
        {
            throw new S3Exception(S3Error.ServiceUnavailable, "An administrator is emptying the bucket.");
        }
    }

    /// <summary>Closes the bucket, or extends the lease if half of it has passed. Otherwise it only reads.</summary>
    /// <exception cref="S3Exception">The bucket has been removed.</exception>
    public async Task RenewAsync(CancellationToken token)
    {
        // A full cluster has no room for the lease. It refuses the clients' writes too.
        await store.Catalog.UpdateBucketAsync(bucket, Extend, token).SkipIfFullAsync();

        void Extend(BucketRecord current)
        {
            long nowMs = store.NowMs;
            bool needsRenewal = !IsClosed(current, nowMs) || current.ClosedUntilMs - nowMs < LeaseMs / 2;
            if (needsRenewal)
            {
                current.ClosedUntilMs = nowMs + LeaseMs;
            }
        }
    }

    /// <summary>Ends the lease. Another command that is still emptying the bucket takes it again.</summary>
    public Task ReopenAsync(CancellationToken token) =>
        store.Catalog.UpdateBucketAsync(bucket, static current => current.ClosedUntilMs = 0, token);
}
