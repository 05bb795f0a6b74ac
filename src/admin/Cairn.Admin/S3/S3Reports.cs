namespace Cairn.Admin.S3;

/// <summary>
/// Limits on all versions together, including delete markers and the parts of open uploads. Null means no limit.
/// </summary>
public sealed record S3Quota(long? MaxBytes = null, long? MaxObjects = null);

/// <summary>A user of the S3 gateway.</summary>
/// <param name="Buckets">The number of buckets that the user owns.</param>
/// <param name="AccessKeys">The IDs of the user's access keys.</param>
public sealed record S3User(
    string Name,
    string DisplayName,
    string Email,
    bool IsSuspended,
    int Buckets,
    int MaxBuckets,
    S3Quota Quota,
    IReadOnlyList<string> AccessKeys
)
{
    /// <summary>The limit on requests per second at each gateway, or 0 if the gateway's default applies.</summary>
    public long MaxRequestRate { get; init; }

    /// <summary>The limit on bytes per second at each gateway, or 0 if the gateway's default applies.</summary>
    public long MaxBandwidth { get; init; }

    /// <inheritdoc cref="S3Identity.IsPolicyOnly"/>
    public bool IsPolicyOnly { get; init; }
}

/// <summary>The attributes of a user to set. Null leaves one as it is.</summary>
/// <param name="Email">An address by which ACLs can refer to the user.</param>
/// <param name="IsSuspended">Whether the user's keys and buckets are blocked.</param>
public sealed record S3UserSettings(
    string? DisplayName = null,
    string? Email = null,
    int? MaxBuckets = null,
    bool? IsSuspended = null
)
{
    /// <summary>
    /// The limit in bytes on the documents and ACLs of all buckets of the user. Until it is set, it is 4 MiB, or the
    /// user's quota on the size if that is less, but at least 64 KiB.
    /// </summary>
    public long? MaxConfigBytes { get; init; }

    /// <inheritdoc cref="S3Identity.IsPolicyOnly"/>
    public bool? IsPolicyOnly { get; init; }

    /// <inheritdoc cref="S3User.MaxRequestRate"/>
    public long? MaxRequestRate { get; init; }

    /// <inheritdoc cref="S3User.MaxBandwidth"/>
    public long? MaxBandwidth { get; init; }
}

/// <summary>An access key with its secret.</summary>
public sealed record S3Credentials(string User, string AccessKey, string SecretKey);

/// <summary>A bucket and its usage, counted as for <see cref="S3Quota"/>.</summary>
/// <param name="Versioning">"unversioned", "enabled" or "suspended".</param>
public sealed record S3BucketInfo(
    string Name,
    string Owner,
    DateTimeOffset Created,
    string Versioning,
    long Objects,
    long Bytes,
    S3Quota Quota
)
{
    /// <summary>Whether new data is compressed.</summary>
    public bool IsCompressed { get; init; }

    /// <summary>The bytes after compression, but before encryption and before replication or erasure coding.</summary>
    public long StoredBytes { get; init; }

    /// <summary>Why its index cannot be read, in which case its usage is given as 0. It is normally null.</summary>
    public string? Damage { get; init; }
}

/// <summary>An object, or a common prefix, which has only a key.</summary>
public sealed record S3ObjectInfo(string Key, long? Bytes, DateTimeOffset? Modified, string? Etag);

/// <summary>A page of a listing, in the order of the keys' UTF-8 bytes.</summary>
public sealed record S3ObjectPage(IReadOnlyList<S3ObjectInfo> Objects, bool IsTruncated);

/// <summary>The usage of all buckets of a user.</summary>
public sealed record S3UserUsage(string User, int Buckets, long Objects, long Bytes, S3Quota Quota)
{
    /// <inheritdoc cref="S3BucketInfo.StoredBytes"/>
    public long StoredBytes { get; init; }

    /// <summary>The size of the documents and ACLs of the buckets.</summary>
    public long ConfigBytes { get; init; }

    /// <summary>The limit on <see cref="ConfigBytes"/> that is in effect.</summary>
    public long MaxConfigBytes { get; init; }
}

/// <summary>A multipart upload that has been neither completed nor aborted.</summary>
public sealed record S3UploadInfo(
    string Key,
    string Id,
    string Initiator,
    DateTimeOffset Started,
    int Parts,
    long Bytes
);

/// <summary>The result of setting up S3.</summary>
/// <param name="Client">The client that all gateways authenticate as.</param>
/// <param name="TlsDirectory">The directory with that client's certificate for this host.</param>
public sealed record S3Setup(string IndexPool, string DataPool, string Client, string TlsDirectory);

/// <summary>The settings of a bucket that decide who can access it, and what is removed from it.</summary>
/// <param name="Grants">Its ACL, with entries such as "READ for bob".</param>
/// <param name="Documents">Its XML and JSON documents by subresource, such as "policy" and "lifecycle".</param>
public sealed record S3BucketSettings(
    string Name,
    string Owner,
    IReadOnlyList<string> Grants,
    IReadOnlyDictionary<string, string> Documents
)
{
    /// <summary>The other buckets that refer to the same objects. There are none unless a thief has arranged that.</summary>
    public IReadOnlyList<string> Aliases { get; init; } = [];

    /// <summary>Describes the rules by which it sends events to endpoints.</summary>
    public IReadOnlyList<string> Notifications { get; init; } = [];
}
