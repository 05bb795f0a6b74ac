using Cairn.Backups.Stores;

namespace Cairn.Backups.Locking;

/// <summary>Finds out how a new target's bucket protects backups from an intruder who has its credentials.</summary>
internal static class BucketInspector
{
    private const string Guide = "see 'Protect backups from an intruder' in the guide on backups";

    /// <returns>The rule by which locks are to be extended, or null if there are none.</returns>
    /// <exception cref="BackupException">The bucket's versioning only seems to protect the backups.</exception>
    public static async Task<LockRule?> InspectAsync(
        BackupLocation location,
        TargetOptions options,
        TimeProvider time,
        CancellationToken token
    )
    {
        using IBackupStore store = location.OpenStore(time);
        if (store is not IVersionedStore bucket)
        {
            return null;
        }

        BucketProtection protection = await bucket.InspectAsync(token);
        if (protection.CanDeleteVersions && !options.AllowsUnprotectedVersions)
        {
            throw new BackupException(
                ErrorCode.Refused,
                "the bucket keeps versions, but these credentials can delete them, and so can an intruder in this "
                    + "cluster; use a bucket with object lock and a default retention in compliance mode, or "
                    + $"accept that with --allow-unlocked; {Guide}"
            );
        }

        if (protection is { Rule: null, HasVersions: true, CanDeleteVersions: false })
        {
            options.Notify(
                "the bucket shows no default retention, so no object locks are extended; if it has one, allow "
                    + $"s3:GetBucketObjectLockConfiguration, and repeat the command with --replace; {Guide}"
            );
        }

        return protection.Rule;
    }
}
