using Cairn.Admin.Status;
using Cairn.Backups.Archives;
using Cairn.Buckets;
using Cairn.Buckets.Administration;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Export;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;
using Cairn.Client;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Admin.S3;

/// <summary>Inspects, transfers, empties and removes the buckets of any user. No gateway has to run.</summary>
/// <remarks>
/// This needs the OSD capability <c>allow rw pool=s3</c>. Each change is bound to the bucket that has the name when it
/// starts, or to the one from <see cref="S3Admin.ResolveBucketAsync"/>. If it is interrupted, it can be repeated.
/// </remarks>
public sealed class S3BucketAdmin
{
    private const int PageSize = 1000;

    /// <summary>With this length, the record still fits in the cluster log.</summary>
    private const int MaxReasonLength = 200;

    /// <summary>A bucket can never lose object lock, so this takes the place of its removed document.</summary>
    private const string ObjectLockWithoutDefault =
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";

    private const string OverrideAdvice = "an administrator can add --override-locks and --reason";

    private static readonly TimeSpan ProgressInterval = TimeSpan.FromSeconds(10);

    private readonly MonitorConnection _monitors;
    private readonly S3Admin _s3;

    internal S3BucketAdmin(MonitorConnection monitors)
    {
        _monitors = monitors;
        _s3 = new S3Admin(monitors);
    }

    /// <summary>Describes a bucket, even if its documents are invalid or its index is damaged.</summary>
    public Task<S3BucketDetails> GetAsync(ResourceReference bucket, CancellationToken cancellationToken = default)
    {
        return _s3.RunWithLatestMapAsync(DescribeAsync, cancellationToken);

        async Task<S3BucketDetails> DescribeAsync(BucketStore store)
        {
            BucketRecord record = await ResolveAsync(store, bucket, cancellationToken);
            CairnClient client = await _monitors.GetClientAsync(cancellationToken);
            return new S3BucketDetails(
                await S3Admin.DescribeBucketAsync(store, record, publish: false, cancellationToken),
                record.Id,
                client.Map.Pools.GetValueOrDefault(record.DataPool)?.Name,
                HasObjectLock(record),
                await ListRestrictionsAsync(store, record, cancellationToken),
                [.. record.Grants.Select(static grant => $"{grant.Value} for {grant.Name}")],
                [.. record.Notifications.Select(RemainingAccess.DescribeNotification)],
                new SortedDictionary<string, string>(record.Documents, StringComparer.Ordinal)
            );
        }
    }

    /// <summary>Lists up to 1000 objects or versions of a bucket, with their owners and locks.</summary>
    public Task<S3VersionPage> ListVersionsAsync(
        string bucket,
        S3VersionQuery query,
        CancellationToken cancellationToken = default
    )
    {
        if (query.AfterVersion.Length > 0 && !VersionRules.IsValidId(query.AfterVersion))
        {
            throw new AdminException(ErrorCode.InvalidArgument, $"invalid version ID '{query.AfterVersion}'");
        }

        return _s3.RunAsync(ListAsync, cancellationToken);

        async Task<S3VersionPage> ListAsync(BucketStore store)
        {
            BucketRecord record = await S3Admin.GetBucketAsync(store, bucket, cancellationToken);
            ListingKind kind = query.AllVersions ? ListingKind.Versions : ListingKind.Objects;
            ListingQuery listing = new(kind, PageSize, query.Prefix, "", query.AfterKey, query.AfterVersion);
            BucketListing page = await store.Open(record).ListAsync(listing, cancellationToken);
            return new S3VersionPage([.. page.Items.Select(DescribeVersion)], page.IsTruncated);
        }
    }

    /// <summary>Removes one stored document, such as a policy that is invalid or that locks everyone out.</summary>
    /// <param name="name">A key of <see cref="S3BucketDetails.Documents"/>.</param>
    /// <param name="lockOverrideReason">
    /// Required for the document "object-lock"; see <see cref="S3DeletionOptions.LockOverrideReason"/>. The bucket
    /// then loses only its default retention, and the versions keep their locks.
    /// </param>
    public Task<S3RemovedDocument> RemoveDocumentAsync(
        ResourceReference bucket,
        string name,
        string? lockOverrideReason = null,
        CancellationToken cancellationToken = default
    )
    {
        return _s3.RunAsync(RemoveFromAsync, cancellationToken);

        async Task<S3RemovedDocument> RemoveFromAsync(BucketStore store)
        {
            BucketRecord record = await ResolveAsync(store, bucket, cancellationToken);
            string text = GetRemovableDocument(record, name);
            if (name == CatalogTransfer.ObjectLockDocument)
            {
                string reason = lockOverrideReason
                    ?? throw new AdminException(
                        ErrorCode.Refused,
                        $"without this document, new versions in bucket '{bucket}' are not locked; {OverrideAdvice}"
                    );
                await RequireOverrideAllowedAsync(reason, cancellationToken);
                const string Contents = "its versions keep their locks";
                await AuditOverrideAsync(
                    $"rm-document {record.Name} {name}",
                    reason,
                    record,
                    Contents,
                    cancellationToken
                );
            }

            await store.Catalog.UpdateBucketAsync(record, Remove, cancellationToken);
            return new S3RemovedDocument(record.Name, name, text);

            void Remove(BucketRecord current)
            {
                text = GetRemovableDocument(current, name);
                current.Documents.Remove(name);
                if (name == CatalogTransfer.ObjectLockDocument)
                {
                    current.Documents[name] = ObjectLockWithoutDefault;
                }
            }
        }
    }

    /// <summary>
    /// Gives a bucket to another user, who also gets the objects, uploads and ACL grants that the previous owner has in
    /// it. The bucket's policy and its other documents stay. This takes one write for each such version.
    /// </summary>
    /// <exception cref="AdminException">The bucket would exceed the user's quota or number of buckets.</exception>
    public Task<S3TransferResult> TransferAsync(
        ResourceReference bucket,
        ResourceReference user,
        CancellationToken cancellationToken = default
    )
    {
        return _s3.RunWithLatestMapAsync(RunTransferAsync, cancellationToken);

        async Task<S3TransferResult> RunTransferAsync(BucketStore store)
        {
            BucketRecord record = await ResolveForChangeAsync(store, bucket, cancellationToken);
            BucketTransfer transfer = new(store, record, user);
            BucketRecord result = await transfer.RunAsync(cancellationToken);
            return new S3TransferResult(
                result.Name,
                result.Owner,
                transfer.ChangedObjects,
                RemainingAccess.Describe(result)
            );
        }
    }

    /// <summary>
    /// Deletes all versions and open uploads of a bucket, and frees their space at once. Meanwhile, the bucket refuses
    /// writes. This works in a full cluster too.
    /// </summary>
    /// <exception cref="AdminException">
    /// The loss has not been confirmed, or the bucket has locked versions. The message says what would be lost.
    /// </exception>
    public Task<S3DeletionResult> EmptyAsync(
        ResourceReference bucket,
        S3DeletionOptions options,
        CancellationToken cancellationToken = default
    ) => DeleteAsync("empty", bucket, options, emptier => emptier.EmptyAsync(cancellationToken), cancellationToken);

    /// <summary>Like <see cref="EmptyAsync"/>, and then removes the bucket, whose name any user can take.</summary>
    public Task<S3DeletionResult> RemoveAsync(
        ResourceReference bucket,
        S3DeletionOptions options,
        CancellationToken cancellationToken = default
    ) => DeleteAsync("rm", bucket, options, emptier => emptier.RemoveAsync(cancellationToken), cancellationToken);

    internal static bool HasObjectLock(BucketRecord bucket) =>
        bucket.Documents.ContainsKey(CatalogTransfer.ObjectLockDocument);

    private static async Task<BucketRecord> ResolveAsync(
        BucketStore store,
        ResourceReference bucket,
        CancellationToken token
    )
    {
        BucketRecord record = await S3Admin.GetBucketAsync(store, bucket.Name, token);
        S3Catalog.RequireIdentity("bucket", bucket, record.Id);
        return record;
    }

    /// <summary>
    /// Refuses a bucket that a thief has made refer to the objects of another, which would be changed too.
    /// </summary>
    private static async Task<BucketRecord> ResolveForChangeAsync(
        BucketStore store,
        ResourceReference bucket,
        CancellationToken token
    )
    {
        BucketRecord record = await ResolveAsync(store, bucket, token);
        BucketRecord? alias = await store
            .Catalog.ListBucketsAsync(token)
            .FirstOrDefaultAsync(other => other.Id == record.Id && other.Name != record.Name, token);
        if (alias is not null)
        {
            throw new AdminException(
                ErrorCode.Refused,
                $"bucket '{bucket}' has been tampered with: it has the same objects as "
                    + $"'{PrintableText.Sanitize(alias.Name)}'; run 'cairn s3 revoke' unless you have already, and "
                    + "then 'cairn s3 review'"
            );
        }

        return record;
    }

    private static async Task<List<string>> ListRestrictionsAsync(
        BucketStore store,
        BucketRecord bucket,
        CancellationToken token
    )
    {
        List<string> restrictions = [];
        if (BucketRestore.FindUnfinished(bucket) is not null)
        {
            restrictions.Add("its restore from a backup is unfinished");
        }

        if (store.Catalog.IsSuspended(bucket))
        {
            restrictions.Add("it is suspended; see 'cairn s3 review'");
        }

        S3CatalogView view = await store.Catalog.GetViewAsync();
        if (await view.FindUserAsync(bucket.Owner, token) is { IsSuspended: true })
        {
            restrictions.Add("its owner is suspended");
        }

        if (BucketClosure.IsClosed(bucket, store.NowMs))
        {
            restrictions.Add("it refuses writes while it is being emptied");
        }

        if (bucket.FormerOwners.Count > 0)
        {
            restrictions.Add(
                $"its transfer from {string.Join(", ", bucket.FormerOwners)} is unfinished; "
                    + $"run 'cairn s3 bucket transfer {bucket.Name} {bucket.Owner}'"
            );
        }

        return restrictions;
    }

    private static S3VersionInfo DescribeVersion(ListedItem item)
    {
        ObjectRecord version = item.Object!;
        bool hasRetention = version.RetentionMode.Length > 0;
        return new S3VersionInfo(
            item.Key,
            version.GetVersionId(),
            item.IsLatest,
            version.IsDeleteMarker,
            version.Size,
            Timestamp.FromUnixMs(version.ModifiedMs),
            version.Owner,
            hasRetention ? version.RetentionMode : null,
            hasRetention ? Timestamp.FromUnixMs(version.RetainUntilMs) : null,
            version.LegalHold
        );
    }

    private static string GetRemovableDocument(BucketRecord bucket, string name)
    {
        if (!bucket.Documents.TryGetValue(name, out string? text))
        {
            throw new AdminException(
                ErrorCode.NotFound,
                $"bucket '{bucket.Name}' has no document '{name}'; 'cairn s3 bucket info {bucket.Name}' lists them"
            );
        }

        if (name == BucketRestore.MarkerDocument)
        {
            throw new AdminException(
                ErrorCode.Refused,
                $"this document marks an unfinished restore; repeat that, or run 'cairn s3 approve {bucket.Name}'"
            );
        }

        return text;
    }

    /// <summary>Refuses a deletion that would remove more than the caller has agreed to.</summary>
    private static void RequireConsent(
        BucketRecord bucket,
        BucketUsage usage,
        LockCounts locks,
        S3DeletionOptions options
    )
    {
        string subject = PrintableText.Sanitize($"bucket '{bucket.Name}' of user '{bucket.Owner}'");
        if (locks.Strict > 0 && options.LockOverrideReason is null)
        {
            throw new AdminException(
                ErrorCode.Refused,
                $"{subject} has {locks.Compliance} version(s) in compliance mode and {locks.LegalHolds} with a legal "
                    + $"hold, so nothing was deleted; {OverrideAdvice}, which is recorded in the cluster log"
            );
        }

        if (options.Confirm)
        {
            return;
        }

        string contents = $"{usage.Objects} version(s) and all open uploads ({UnitFormatter.FormatBytes(usage.Bytes)})";
        string locked = locks == default ? "" : $", including {DescribeLocks(locks)}";
        throw new AdminException(
            ErrorCode.ConfirmationRequired,
            $"this would permanently delete {contents} in {subject}{locked}; pass --yes-i-really-mean-it to proceed"
        );
    }

    private static string DescribeLocks(LockCounts locks) =>
        $"{locks.Governance} in governance mode, {locks.Compliance} in compliance mode "
        + $"and {locks.LegalHolds} with a legal hold";

    /// <param name="command">The name of the equivalent subcommand.</param>
    private Task<S3DeletionResult> DeleteAsync(
        string command,
        ResourceReference bucket,
        S3DeletionOptions options,
        Func<BucketEmptier, Task> delete,
        CancellationToken token
    )
    {
        return _s3.RunWithLatestMapAsync(RunDeletionAsync, token);

        async Task<S3DeletionResult> RunDeletionAsync(BucketStore catalogStore)
        {
            string? reason = options.LockOverrideReason;
            if (reason is not null)
            {
                await RequireOverrideAllowedAsync(reason, token);
            }

            BucketRecord record = await ResolveForChangeAsync(catalogStore, bucket, token);
            BucketStore store = await OpenWithClusterTimeAsync(token);
            BucketUsage usage = await store.Open(record).GetUsageAsync(publish: false, token);
            BucketEmptier emptier = new(store, record)
            {
                OverridesLocks = reason is not null,
                OnProgress = CreateProgressReporter(usage.Objects),
            };

            // The emptier checks each version again when it deletes it, also in a bucket without object lock.
            bool mayHaveLocks = HasObjectLock(record) || reason is not null;
            LockCounts locks = mayHaveLocks ? await emptier.CountLocksAsync(token) : default;
            RequireConsent(record, usage, locks, options);
            if (reason is not null || locks.Governance > 0)
            {
                string contents = $"{usage.Objects} version(s), {DescribeLocks(locks)}";
                await AuditOverrideAsync($"{command} {record.Name}", reason, record, contents, token);
            }

            await delete(emptier);
            return new S3DeletionResult(
                record.Name,
                emptier.DeletedVersions,
                emptier.AbortedUploads,
                IsSpaceFreed: !emptier.HasLeftGarbage
            );
        }
    }

    /// <summary>
    /// Opens the store with the monitors' time, because this host's clock must not end a retention early.
    /// </summary>
    private async Task<BucketStore> OpenWithClusterTimeAsync(CancellationToken token)
    {
        IReadOnlyList<DateTimeOffset> times = await ServiceClient.ReadMonitorTimesAsync(_monitors, token);
        if (times.Count == 0)
        {
            throw new AdminException(
                ErrorCode.MonitorUnreachable,
                "cannot decide which retentions have ended, because most monitors do not answer; see 'cairn status'"
            );
        }

        DateTimeOffset median = times.Order().ElementAt((times.Count - 1) / 2);
        long readAt = _monitors.Time.GetTimestamp();
        BucketOptions options = new()
        {
            GetNowMs = () => (median + _monitors.Time.GetElapsedTime(readAt)).ToUnixTimeMilliseconds(),
            OnDeferred = (what, failure) => _monitors.Notify($"cannot {what}: {failure.Message}"),
        };
        return await BucketStore.OpenAsync(await _monitors.GetClientAsync(token), options, token);
    }

    private Func<long, Task> CreateProgressReporter(long totalVersions)
    {
        long reportedAt = _monitors.Time.GetTimestamp();
        return deletedVersions =>
        {
            if (_monitors.Time.GetElapsedTime(reportedAt) >= ProgressInterval)
            {
                reportedAt = _monitors.Time.GetTimestamp();
                _monitors.Notify($"deleted {deletedVersions} of {totalVersions} version(s)");
            }

            return Task.CompletedTask;
        };
    }

    private async Task RequireOverrideAllowedAsync(string reason, CancellationToken token)
    {
        if (
            string.IsNullOrWhiteSpace(reason)
            || reason.Length > MaxReasonLength
            || reason.Any(PrintableText.IsUnprintable)
        )
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"the reason must have 1 to {MaxReasonLength} printable characters"
            );
        }

        string caller = _monitors.User?.Name ?? _monitors.Config.Entity.ToString();
        OsdMap map = await _monitors.GetMapAsync(token);
        if (!MonCaps.Parse(ClientCaps.Get(map, caller).Mon).Allows(Access.All))
        {
            throw new AdminException(
                ErrorCode.PermissionDenied,
                $"{caller} cannot override object locks; that requires the mon capability 'allow *'"
            );
        }
    }

    /// <summary>Adds an override to the cluster log. If that fails, the caller must not remove anything.</summary>
    /// <param name="reason">Null if only retentions in governance mode are bypassed.</param>
    private Task AuditOverrideAsync(
        string command,
        string? reason,
        BucketRecord bucket,
        string contents,
        CancellationToken token
    )
    {
        string options = reason is null ? "" : $" --override-locks --reason '{reason}'";
        string line = $"s3 bucket {command}{options} # owner {bucket.Owner}; {contents}";
        return new ClusterAdmin(_monitors).AuditAsync(PrintableText.Sanitize(line), token);
    }
}
