using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Export;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;
using Cairn.Common;
using Cairn.Control;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;

namespace Cairn.Backups.Buckets;

/// <summary>Copies buckets between this cluster and any S3 endpoint, each as an operation.</summary>
/// <param name="gatewaySecrets">The keys for SSE-S3, or null if this client is not that of the gateways.</param>
/// <param name="notify">Receives messages for the user.</param>
internal sealed class BucketCopy(
    CairnClient client,
    BucketStore store,
    SecretAdmin? gatewaySecrets,
    Action<string> notify
)
{
    /// <summary>The monitors notice in less time than this that the runner of an operation has been killed.</summary>
    private static readonly TimeSpan TakeoverTimeout = TimeSpan.FromMinutes(1);

    private static readonly TimeSpan TakeoverInterval = TimeSpan.FromSeconds(1);

    public async Task<BucketCopyResult> ImportAsync(
        BackupLocation location,
        string bucket,
        BucketCopyOptions options,
        CancellationToken token
    )
    {
        using RemoteBucket source = new(location, client.Time);
        CopySettings settings = await source.LoadSettingsAsync(token)
            ?? throw new BackupException(ErrorCode.NotFound, $"the bucket of {source.Url} does not exist");
        LocalBucket destination = await LocalBucket.OpenDestinationAsync(
            store,
            bucket,
            options,
            settings,
            gatewaySecrets,
            token
        );
        return await RunOperationAsync($"{source.Url} to {bucket}", CopyAsync, token);

        async Task<BucketCopyResult> CopyAsync(OperationRun run, CancellationToken stopping)
        {
            CopyRules rules = await CreateRulesAsync(source, destination, options, stopping);
            BucketCopier copier = new(source, destination, options, rules, run, client.Time) { Notify = notify };
            return await copier.RunAsync(stopping);
        }
    }

    public async Task<BucketCopyResult> ExportAsync(
        string bucket,
        BackupLocation location,
        BucketCopyOptions options,
        CancellationToken token
    )
    {
        using RemoteBucket destination = new(location, client.Time);
        LocalBucket source = await LocalBucket.OpenSourceAsync(store, bucket, gatewaySecrets, token);

        // Without versioning, an overwrite in the source would destroy the earlier copy.
        CopySettings settings = options.KeepsRemoved
            ? source.Settings with
            {
                Versioning = Versioning.Enabled,
            }
            : source.Settings;
        await destination.PrepareDestinationAsync(settings, token);
        return await RunOperationAsync($"{bucket} to {destination.Url}", CopyAsync, token);

        async Task<BucketCopyResult> CopyAsync(OperationRun run, CancellationToken stopping)
        {
            ChangeSet? changes = await TryBeginChangesAsync(source, destination, options, stopping);
            bool isIncremental = changes is { IsFull: false };
            BucketUsage usage = isIncremental ? default : await source.Bucket.GetUsageAsync(publish: false, stopping);
            CopyRules rules = await CreateRulesAsync(source, destination, options, stopping);
            BucketCopier copier = new(source, destination, options, rules, run, client.Time)
            {
                Changes = changes,
                ExpectedKeys = usage.Objects,
                Notify = notify,
            };
            BucketCopyResult result = await copier.RunAsync(stopping);
            if (changes is not null)
            {
                await source.Bucket.Changes.SaveAsync(GetFollower(destination.Url), changes.Cursor, stopping);
            }

            return result;
        }
    }

    /// <summary>Stops recording the changes of a bucket for a destination, and returns whether they were recorded.</summary>
    public async Task<bool> ForgetAsync(string bucket, string url, CancellationToken token)
    {
        S3CatalogView view = await store.Catalog.GetViewAsync();
        BucketRecord record = await view.FindBucketAsync(bucket, token) ?? throw S3Catalog.CreateNoSuchBucket(bucket);
        return await store.Open(record).Changes.DropAsync(GetFollower(Stores.S3Connection.Canonicalize(url)), token);
    }

    private static string GetFollower(string url) => $"copy/{CopyPlan.GetDigest(url)}";

    private static async Task<CopyRules> CreateRulesAsync(
        ICopyBucket source,
        ICopyBucket destination,
        BucketCopyOptions options,
        CancellationToken token
    )
    {
        bool hasKeys = await source.ListAsync(after: "", token).AnyAsync(token);
        return new CopyRules
        {
            Source = source.Identity,
            Incarnation = source.Incarnation,
            IsSourceEmpty = !hasKeys,
            KeepsRemoved = options.KeepsRemoved,
            IsConfirmed = options.IsConfirmed,
            ReplacesNullVersion = destination.ReplacesNullVersion,
            HasMarkerOrigins = destination.HasMarkerOrigins,
        };
    }

    /// <returns>Null if the cluster is too full to record changes.</returns>
    private async Task<ChangeSet?> TryBeginChangesAsync(
        LocalBucket source,
        RemoteBucket destination,
        BucketCopyOptions options,
        CancellationToken token
    )
    {
        // A destination that is empty may have been recreated, and then lacks the keys that have not changed too.
        bool isEmpty = !await destination.ListAsync(after: "", token).AnyAsync(token);
        bool mayBeIncremental = !options.IsFull && !options.ComparesContent && !isEmpty;
        string follower = GetFollower(destination.Url);
        ChangeFeed feed = source.Bucket.Changes;
        try
        {
            if (isEmpty)
            {
                // Otherwise the old cursor would apply again if this run were interrupted.
                await feed.DropAsync(follower, token);
            }

            ChangeCursor? since = mayBeIncremental ? await feed.FindSavedAsync(follower, token) : null;
            ChangeSet changes = await feed.BeginAsync(follower, since, token);
            if (mayBeIncremental && changes.IsFull)
            {
                notify("there is no complete record of the changes since an earlier copy, so all keys are compared");
            }

            return changes;
        }
        catch (NoSpaceException)
        {
            notify("the cluster is too full to record changes, so all keys are compared");
            return null;
        }
    }

    /// <summary>Runs a copy as an operation, which fails if a key could not be copied, so that health shows that.</summary>
    private async Task<BucketCopyResult> RunOperationAsync(
        string summary,
        Func<OperationRun, CancellationToken, Task<BucketCopyResult>> copy,
        CancellationToken token
    )
    {
        OperationRequest request = new()
        {
            Kind = OperationKind.BucketCopy,
            Key = CopyPlan.GetDigest(summary),
            Summary = summary,
        };
        await using OperationRun run = await StartAsync(request, token);
        BucketCopyResult? result = null;
        try
        {
            await run.RunAsync(CopyAsync, token);
        }
        catch (BackupException) when (result is not null)
        {
            // The caller gets the list of the keys instead.
        }

        return result!;

        async Task CopyAsync(CancellationToken stopping)
        {
            result = await copy(run, stopping);
            run.Outcome = $"copied {result.Copied} version(s), updated {result.Updated}, and removed {result.Removed}";
            if (result.FailedKeys > 0)
            {
                throw new BackupException(ErrorCode.Failed, $"{result.FailedKeys} key(s) could not be copied");
            }
        }
    }

    private async Task<OperationRun> StartAsync(OperationRequest request, CancellationToken token)
    {
        MonitorOperationChannel channel = MonitorOperationChannel.For(client);
        long started = client.Time.GetTimestamp();
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                return await channel.StartAsync(request, token);
            }
            catch (AdminException e)
                when (e.Reason == ErrorCode.InUse && client.Time.GetElapsedTime(started) < TakeoverTimeout)
            {
                if (attempt == 1)
                {
                    notify("the same copy is still listed as running; waiting in case its process has been killed");
                }
            }

            await Task.Delay(TakeoverInterval, client.Time, token);
        }
    }
}
