namespace Cairn.Backups.Stores;

/// <summary>One version of an object in a bucket, or a delete marker.</summary>
/// <param name="Path">The object's path relative to the target.</param>
/// <param name="Written">When it was written, by the bucket's clock.</param>
/// <param name="ETag">It is equal for versions with the same content, unless the bucket encrypts them.</param>
internal sealed record StoredVersion(
    string Path,
    string Id,
    DateTimeOffset Written,
    bool IsLatest,
    bool IsDeleteMarker,
    string ETag
);

/// <summary>A target that can keep the earlier versions of its objects, and lock them.</summary>
internal interface IVersionedStore : IBackupStore
{
    /// <summary>The time of the store's last response, by its own clock, which is the one that ends locks.</summary>
    DateTimeOffset Now { get; }

    /// <summary>Lists all versions of each object whose path has a prefix. Those of one object are newest first.</summary>
    IAsyncEnumerable<StoredVersion[]> ListVersionsAsync(string prefix, CancellationToken token);

    /// <returns>Null if the version no longer exists.</returns>
    Task<byte[]?> ReadAsync(StoredVersion version, CancellationToken token);

    /// <summary>Keeps a version from being deleted until a time. A lock that lasts longer is not changed.</summary>
    Task LockAsync(StoredVersion version, LockRule rule, DateTimeOffset until, CancellationToken token);

    /// <summary>Returns whether the latest version of an object is known to be locked until a time, or longer.</summary>
    Task<bool> IsLockedAsync(string path, DateTimeOffset until, CancellationToken token);

    /// <summary>Writes a copy of a version as the latest one of its object.</summary>
    Task ReinstateAsync(StoredVersion version, CancellationToken token);

    /// <summary>Finds out what keeps these credentials from destroying the objects.</summary>
    Task<BucketProtection> InspectAsync(CancellationToken token);
}

/// <summary>What a bucket does to keep its objects.</summary>
/// <param name="Rule">The default retention of its object lock, or null if it has none or that cannot be read.</param>
/// <param name="HasVersions">Whether it keeps versions.</param>
/// <param name="CanDeleteVersions">Whether the credentials have been able to delete a new version.</param>
internal sealed record BucketProtection(LockRule? Rule, bool HasVersions, bool CanDeleteVersions);
