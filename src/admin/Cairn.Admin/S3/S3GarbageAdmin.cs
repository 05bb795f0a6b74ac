using Cairn.Buckets;
using Cairn.Buckets.Maintenance;
using Cairn.Client;
using Google.Protobuf;

namespace Cairn.Admin.S3;

/// <summary>The garbage of a bucket, and the state of its lifecycle rules.</summary>
/// <param name="IsRemoved">Whether the bucket has been removed, and only its garbage and its index remain.</param>
/// <param name="Entries">The deleted or replaced versions and parts whose data has not been freed yet.</param>
/// <param name="Bytes">The size of that data, after compression and before replication.</param>
/// <param name="Oldest">When the oldest of them became garbage, or null if there are none.</param>
/// <param name="Pending">The uploads that are in progress, or that a killed gateway has left within the last day.</param>
/// <param name="LastLifecyclePass">When a lifecycle pass was last completed, or null if none has been.</param>
/// <param name="Problem">Why the other values are incomplete, or null.</param>
public sealed record S3GarbageStatus(
    string Bucket,
    bool IsRemoved,
    long Entries,
    long Bytes,
    DateTimeOffset? Oldest,
    long Pending,
    DateTimeOffset? LastLifecyclePass,
    string? Problem
);

/// <summary>The result of a garbage collection.</summary>
/// <param name="Entries">The versions and parts whose data has been freed.</param>
/// <param name="Bytes">The size of that data, after compression and before replication.</param>
/// <param name="Problems">What could not be done. Everything else has been.</param>
public sealed record S3GarbageResult(long Entries, long Bytes, IReadOnlyList<string> Problems);

/// <summary>Shows and collects the garbage of S3 buckets. Neither needs a running gateway, or free space.</summary>
/// <remarks>This needs the OSD capability <c>allow rw</c> for the pool <c>s3</c> and for the buckets' data pools.</remarks>
public sealed class S3GarbageAdmin
{
    private readonly S3Admin _s3;

    internal S3GarbageAdmin(S3Admin s3) => _s3 = s3;

    /// <summary>Counts the garbage of every bucket, with at least one read for each shard of its index.</summary>
    public Task<IReadOnlyList<S3GarbageStatus>> GetStatusAsync(CancellationToken cancellationToken = default) =>
        _s3.RunAsync(store => SurveyAsync(store, cancellationToken), cancellationToken);

    /// <summary>
    /// Collects the garbage of every bucket in this process. Gateways can do the same meanwhile, and a call that is
    /// interrupted leaves nothing to clean up.
    /// </summary>
    /// <param name="skipDelay">
    /// Whether to include data that was deleted within the last hour. Downloads of that data fail.
    /// </param>
    /// <param name="includePending">
    /// Whether to include the data of uploads that were not committed within the last day. Those in progress fail.
    /// </param>
    /// <exception cref="AdminException">A loss of data in the pool of the indexes has not been acknowledged.</exception>
    public Task<S3GarbageResult> CollectAsync(
        bool skipDelay = false,
        bool includePending = false,
        CancellationToken cancellationToken = default
    )
    {
        return _s3.RunAsync(RunPassAsync, cancellationToken);

        async Task<S3GarbageResult> RunPassAsync(BucketStore store)
        {
            BucketOptions defaults = new();
            List<string> problems = [];
            BucketMaintenance maintenance = new(store)
            {
                GarbageDelay = skipDelay ? TimeSpan.Zero : defaults.GarbageDelay,
                PendingTimeout = includePending ? TimeSpan.Zero : defaults.PendingTimeout,
                OnFailure = (what, failure) => problems.Add($"cannot {what}: {failure.Message}"),
            };
            await maintenance.RunAsync(store.NowMs, visit: null, cancellationToken);
            if (maintenance.IsSuspended)
            {
                throw new AdminException(
                    ErrorCode.Refused,
                    "no garbage is collected until the loss of data in the pool 's3' has been acknowledged; "
                        + "see 'cairn loss ls'"
                );
            }

            return new S3GarbageResult(maintenance.CollectedEntries, maintenance.CollectedBytes, problems);
        }
    }

    private static async Task<IReadOnlyList<S3GarbageStatus>> SurveyAsync(BucketStore store, CancellationToken token)
    {
        // Without a delay, all garbage is due since it was deleted, and only pending data is waiting.
        BucketMaintenance maintenance = new(store) { GarbageDelay = TimeSpan.Zero };
        List<S3GarbageStatus> statuses = [];
        await foreach (MaintainedBucket bucket in maintenance.ListAsync(store.NowMs, token))
        {
            statuses.Add(await SurveyBucketAsync(store, maintenance, bucket, token));
        }

        return statuses;
    }

    private static async Task<S3GarbageStatus> SurveyBucketAsync(
        BucketStore store,
        BucketMaintenance maintenance,
        MaintainedBucket bucket,
        CancellationToken token
    )
    {
        GarbageSurvey survey = new(maintenance, bucket, store.NowMs);
        long? lifecycleMs = null;
        string? problem = null;
        try
        {
            bool hasMore = true;
            while (hasMore)
            {
                hasMore = await survey.ReadSliceAsync(token);
            }

            problem = survey.Failure?.Message;
            lifecycleMs = bucket.IsRemoved ? null : await LifecycleTime.ReadAsync(store.Open(bucket.Record), token);
        }
        catch (Exception e) when (e is CairnException or S3Exception or InvalidProtocolBufferException)
        {
            problem = BucketMaintenance.IsHarmless(e) ? null : e.Message;
        }

        return new S3GarbageStatus(
            bucket.Record.Name,
            bucket.IsRemoved,
            survey.DueEntries,
            survey.DueBytes,
            ToTime(survey.OldestDueMs),
            survey.WaitingEntries,
            ToTime(lifecycleMs ?? 0),
            problem
        );
    }

    /// <summary>Returns null for 0, and for a stored value that is out of range.</summary>
    private static DateTimeOffset? ToTime(long unixMs)
    {
        bool isValid = unixMs > 0 && unixMs <= DateTimeOffset.MaxValue.ToUnixTimeMilliseconds();
        return isValid ? DateTimeOffset.FromUnixTimeMilliseconds(unixMs) : null;
    }
}
