using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Export;
using Cairn.Buckets.Records;
using Cairn.Common;

namespace Cairn.Admin.S3;

/// <summary>The settings that apply to all S3 users.</summary>
/// <param name="MaxRetentionDays">
/// The longest retention that a client can give a version, counted from its request.
/// </param>
/// <param name="DefaultQuota">The quota that a new user gets.</param>
public sealed record S3Settings(long MaxRetentionDays, S3Quota DefaultQuota);

/// <summary>Shows and changes the settings that apply to all S3 users. A change applies to the next request.</summary>
/// <remarks>This needs the OSD capability <c>allow rw pool=s3</c>.</remarks>
public sealed class S3SettingsAdmin
{
    /// <summary>No date in S3 is this far in the future.</summary>
    private const int MaxRetentionYears = 10_000;

    private readonly MonitorConnection _monitors;

    internal S3SettingsAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>Returns the largest number of days that a retention of some years can have.</summary>
    public static long CountDays(int years) => RetentionLimit.CountDays(years);

    /// <summary>Gets the settings.</summary>
    public Task<S3Settings> GetAsync(CancellationToken cancellationToken = default)
    {
        return new S3Admin(_monitors).RunAsync(ReadAsync, cancellationToken);

        async Task<S3Settings> ReadAsync(BucketStore store)
        {
            S3CatalogView view = await store.Catalog.GetViewAsync();
            return Describe(await view.GetSettingsAsync(cancellationToken));
        }
    }

    /// <summary>Changes the settings. Existing versions keep their retention, and existing users their quota.</summary>
    /// <param name="change">Returns the new settings for the present ones. It can be called several times.</param>
    /// <exception cref="AdminException">The retention is not 1 day to 10,000 years, or a quota is negative.</exception>
    public Task<S3Settings> SetAsync(Func<S3Settings, S3Settings> change, CancellationToken cancellationToken = default)
    {
        return new S3Admin(_monitors).RunAsync(ConfigureAsync, cancellationToken);

        async Task<S3Settings> ConfigureAsync(BucketStore store)
        {
            SettingsRecord saved = await store.Catalog.ConfigureAsync(Apply, cancellationToken);
            await NotifyOfShortenedDefaultsAsync(store, RetentionLimit.From(saved), cancellationToken);
            return Describe(saved);
        }

        void Apply(SettingsRecord record)
        {
            S3Settings wanted = change(Describe(record));
            if (wanted.MaxRetentionDays < 1 || wanted.MaxRetentionDays > CountDays(MaxRetentionYears))
            {
                throw new AdminException(
                    ErrorCode.InvalidArgument,
                    $"the maximum retention must be 1 day to {MaxRetentionYears} years"
                );
            }

            record.MaxRetentionDays = (uint)wanted.MaxRetentionDays;
            record.DefaultQuota = S3Admin.ToRecord(wanted.DefaultQuota);
        }
    }

    private static S3Settings Describe(SettingsRecord record) =>
        new(RetentionLimit.From(record).Days, S3Admin.FromRecord(record.DefaultQuota));

    private async Task NotifyOfShortenedDefaultsAsync(BucketStore store, RetentionLimit limit, CancellationToken token)
    {
        await foreach (BucketRecord bucket in store.Catalog.ListBucketsAsync(token))
        {
            string? objectLock = bucket.Documents.GetValueOrDefault(CatalogTransfer.ObjectLockDocument);
            if (objectLock is not null && limit.IsExceededByDefault(objectLock))
            {
                _monitors.Notify(
                    $"bucket '{PrintableText.Sanitize(bucket.Name)}' has a longer default retention, "
                        + $"so its new versions are locked for only {limit.Days} days"
                );
            }
        }
    }
}
