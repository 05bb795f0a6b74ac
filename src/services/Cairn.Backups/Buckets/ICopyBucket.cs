using Cairn.Buckets.Records;

namespace Cairn.Backups.Buckets;

/// <summary>The versions and delete markers of a key, oldest first.</summary>
internal sealed record KeyHistory(string Key, IReadOnlyList<ObjectRecord> Versions);

/// <summary>The settings that the destination of a copy gets from its source.</summary>
/// <param name="DefaultRetention">The rule for new versions, or null. It requires object lock.</param>
internal sealed record CopySettings(Versioning Versioning, bool HasObjectLock, RetentionRule? DefaultRetention);

/// <summary>A default retention, which has either days or years.</summary>
internal sealed record RetentionRule(string Mode, int? Days, int? Years);

/// <summary>A version that is to be added to the destination.</summary>
/// <param name="Attributes">Those of the original, but with the origin of the copy.</param>
/// <param name="PartSizes">Empty unless the original was uploaded in parts whose sizes are known.</param>
internal sealed record NewCopy(ObjectRecord Attributes, IReadOnlyList<long> PartSizes, Stream Data);

/// <summary>A bucket as the source or the destination of a copy. All members can be used concurrently.</summary>
internal interface ICopyBucket
{
    /// <summary>Distinguishes the copies of this bucket's versions from all others.</summary>
    string Identity { get; }

    /// <summary>Changes when the bucket is restored, which can lose versions. It is empty if that cannot be known.</summary>
    string Incarnation { get; }

    /// <summary>What precedes each key where it is stored, or empty.</summary>
    string Prefix { get; }

    /// <summary>Whether the copy of a null version replaces the null version that the key has here.</summary>
    bool ReplacesNullVersion { get; }

    /// <summary>Whether a delete marker can record its origin.</summary>
    bool HasMarkerOrigins { get; }

    /// <summary>Lists the keys after a given one, in the order of their UTF-8 bytes.</summary>
    IAsyncEnumerable<KeyHistory> ListAsync(string after, CancellationToken token);

    /// <summary>Lists the versions of one key, oldest first.</summary>
    Task<IReadOnlyList<ObjectRecord>> ListVersionsAsync(string key, CancellationToken token);

    /// <summary>Adds what a listing lacks: metadata, tags, locks, encryption and origin.</summary>
    /// <exception cref="StaleListingException">The version no longer exists.</exception>
    Task<ObjectRecord> DescribeAsync(string key, ObjectRecord listed, CancellationToken token);

    /// <summary>Asks directly whether a version or a delete marker exists.</summary>
    Task<bool> ExistsAsync(string key, string versionId, CancellationToken token);

    /// <summary>Returns why a described version cannot be read from this bucket, or null if it can.</summary>
    string? FindReadObstacle(ObjectRecord version);

    /// <summary>Returns why a copy of a described version cannot be stored in this bucket, or null if it can.</summary>
    string? FindWriteObstacle(ObjectRecord original);

    /// <inheritdoc cref="NewCopy" path="/param[@name='PartSizes']"/>
    Task<IReadOnlyList<long>> GetPartSizesAsync(string key, ObjectRecord version, CancellationToken token);

    /// <exception cref="StaleListingException">The version no longer exists.</exception>
    Task<Stream> OpenAsync(string key, ObjectRecord version, CancellationToken token);

    /// <summary>Adds a copy as the latest version. If reading its data fails, nothing is added.</summary>
    /// <param name="latest">The latest version, as the caller knows it.</param>
    /// <returns>The value of <paramref name="latest"/> for the next addition.</returns>
    Task<ObjectRecord?> AddAsync(string key, NewCopy copy, ObjectRecord? latest, CancellationToken token);

    /// <summary>Changes the tags and the locks of a version.</summary>
    Task UpdateAsync(string key, ObjectRecord stored, ObjectRecord wanted, CancellationToken token);

    /// <summary>Deletes a version permanently, without bypassing object lock.</summary>
    Task RemoveAsync(string key, ObjectRecord version, CancellationToken token);
}

/// <summary>A direct request has contradicted a listing, which is normal while a bucket is being written.</summary>
internal sealed class StaleListingException(string message) : Exception(message);
