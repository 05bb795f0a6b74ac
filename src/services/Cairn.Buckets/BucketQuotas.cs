using Cairn.Buckets.Index;

namespace Cairn.Buckets;

/// <summary>
/// The two quotas that can apply to a bucket: its own, and the one that all buckets of its owner share.
/// </summary>
/// <param name="owner">The bucket's owner, if the owner's quota applies.</param>
internal readonly struct BucketQuotas(BucketRecord bucket, UserRecord? owner)
{
    public bool HasAny => bucket.Quota is not null || HasOwnerQuota;

    public bool HasOwnerQuota => owner?.Quota is not null;

    /// <summary>
    /// Refuses a change that adds more than the headroom. A change that adds nothing is always allowed.
    /// </summary>
    public static void RequireRoom(BucketUsage headroom, long addedObjects, long addedBytes)
    {
        if (addedObjects > Math.Max(headroom.Objects, 0) || addedBytes > Math.Max(headroom.Bytes, 0))
        {
            throw new S3Exception(S3Error.QuotaExceeded, "The quota of the bucket or of its owner would be exceeded.");
        }
    }

    /// <summary>
    /// Returns the account in the <see cref="QuotaLedger"/> for the commits in progress, or null if no quota applies.
    /// </summary>
    public string? GetCommitAccount()
    {
        if (owner?.Quota is not null)
        {
            return $"user/{owner.Name}";
        }

        return bucket.Quota is null ? null : bucket.Id;
    }

    /// <summary>
    /// Returns the bucket's quota on the size, or else its owner's. That quota also limits the data that belongs to no
    /// object, which is garbage and the data of uploads in progress.
    /// </summary>
    public SizeLimit GetSizeLimit()
    {
        if (bucket.Quota is { HasMaxBytes: true })
        {
            return new SizeLimit($"data/{bucket.Id}", bucket.Quota.MaxBytes);
        }

        if (owner?.Quota is { HasMaxBytes: true })
        {
            return new SizeLimit($"data/user/{owner.Name}", owner.Quota.MaxBytes);
        }

        return new SizeLimit(Account: null, long.MaxValue);
    }

    /// <summary>Returns what can still be added to the bucket without exceeding either quota.</summary>
    /// <param name="bucketUsage">The usage of this bucket.</param>
    /// <param name="ownerUsage">The usage of all buckets of the owner, including this one.</param>
    public BucketUsage GetHeadroom(BucketUsage bucketUsage, BucketUsage ownerUsage)
    {
        BucketUsage bucketRoom = GetMaximum(bucket.Quota) - bucketUsage;
        BucketUsage ownerRoom = GetMaximum(owner?.Quota) - ownerUsage;

        long objects = Math.Min(bucketRoom.Objects, ownerRoom.Objects);
        long bytes = Math.Min(bucketRoom.Bytes, ownerRoom.Bytes);
        return new BucketUsage(objects, bytes);
    }

    private static BucketUsage GetMaximum(QuotaRecord? quota)
    {
        long objects = quota is { HasMaxObjects: true } ? quota.MaxObjects : long.MaxValue;
        long bytes = quota is { HasMaxBytes: true } ? quota.MaxBytes : long.MaxValue;
        return new BucketUsage(objects, bytes);
    }

    /// <summary>A quota on the size.</summary>
    /// <param name="Account">Its account in the <see cref="QuotaLedger"/>, or null if the size is unlimited.</param>
    public readonly record struct SizeLimit(string? Account, long Bytes);
}
