namespace Cairn.Backups.Buckets;

/// <summary>How a bucket is copied.</summary>
public sealed record BucketCopyOptions
{
    /// <summary>The user who owns the destination if it is a Cairn bucket that must be created.</summary>
    public string? Owner { get; init; }

    /// <summary>
    /// Whether copies are kept after their originals have been removed or overwritten. That enables versioning in the
    /// destination.
    /// </summary>
    public bool KeepsRemoved { get; init; }

    /// <summary>
    /// Whether a missing original counts as deleted even if the source is empty, or has been restored since it was copied.
    /// </summary>
    public bool IsConfirmed { get; init; }

    /// <summary>Whether all keys are compared, even if the source has recorded which have changed.</summary>
    public bool IsFull { get; init; }

    /// <summary>Whether the data of all versions is read from both sides and compared. It implies <see cref="IsFull"/>.</summary>
    public bool ComparesContent { get; init; }
}

/// <summary>A key whose history could not be copied completely.</summary>
public sealed record BucketCopyProblem(string Key, string Reason);

/// <summary>What one run of a bucket copy has done and found.</summary>
public sealed record BucketCopyResult
{
    /// <summary>Whether only the keys that had changed since the previous run were examined.</summary>
    public bool IsIncremental { get; init; }

    /// <summary>The number of keys in the final comparison.</summary>
    public long Keys { get; init; }

    /// <summary>The number of versions and delete markers that were copied.</summary>
    public long Copied { get; init; }

    /// <summary>The data that was read for those copies.</summary>
    public long Bytes { get; init; }

    /// <summary>The number of copies whose tags or locks were changed.</summary>
    public long Updated { get; init; }

    /// <summary>The number of copies that were removed.</summary>
    public long Removed { get; init; }

    /// <summary>The number of copied versions whose data could not be checked, because their ETags are not digests.</summary>
    public long Unverified { get; init; }

    /// <summary>The number of copies without an original that stay, because of object lock or by request.</summary>
    public long Kept { get; init; }

    /// <summary>
    /// The number of copies without an original that stay for lack of <see cref="BucketCopyOptions.IsConfirmed"/>. Their
    /// keys count as failed.
    /// </summary>
    public long Unconfirmed { get; init; }

    /// <summary>The number of keys that others have written in the destination.</summary>
    public long ForeignKeys { get; init; }

    /// <summary>The number of keys that were found to have changed in the source during the run.</summary>
    public long ChangedKeys { get; init; }

    /// <summary>The number of keys that could not be copied completely.</summary>
    public long FailedKeys { get; init; }

    /// <summary>The first 1,000 of those keys.</summary>
    public IReadOnlyList<BucketCopyProblem> Problems { get; init; } = [];

    /// <summary>Whether the final comparison has found no difference.</summary>
    public bool IsEqual => Kept + ForeignKeys + ChangedKeys + FailedKeys == 0;
}
