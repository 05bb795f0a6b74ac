namespace Cairn.Admin.S3;

/// <summary>
/// Everything that is stored about a bucket. Its owner, or a thief, may have chosen any of the texts.
/// </summary>
/// <param name="Id">Unlike the name, it is never reused.</param>
/// <param name="DataPool">Null if the pool has been removed.</param>
/// <param name="Restrictions">Why some or all requests are refused at present, as sentences.</param>
/// <param name="Grants">Its ACL, with entries such as "READ for bob".</param>
/// <param name="Notifications">Which events are sent to which endpoints.</param>
/// <param name="Documents">Its XML and JSON documents by subresource, such as "policy" and "lifecycle".</param>
public sealed record S3BucketDetails(
    S3BucketInfo Bucket,
    string Id,
    string? DataPool,
    bool HasObjectLock,
    IReadOnlyList<string> Restrictions,
    IReadOnlyList<string> Grants,
    IReadOnlyList<string> Notifications,
    IReadOnlyDictionary<string, string> Documents
);

/// <summary>Selects a page of a bucket's objects.</summary>
/// <param name="AllVersions">Whether to include noncurrent versions and delete markers.</param>
/// <param name="AfterKey">The last key of the previous page.</param>
/// <param name="AfterVersion">The last version of the previous page, or empty to skip all versions of that key.</param>
public sealed record S3VersionQuery(
    string Prefix = "",
    bool AllVersions = false,
    string AfterKey = "",
    string AfterVersion = ""
);

/// <summary>A version of an object, or a delete marker.</summary>
/// <param name="RetentionMode">"GOVERNANCE", "COMPLIANCE" or null.</param>
public sealed record S3VersionInfo(
    string Key,
    string VersionId,
    bool IsLatest,
    bool IsDeleteMarker,
    long Bytes,
    DateTimeOffset Modified,
    string Owner,
    string? RetentionMode,
    DateTimeOffset? RetainUntil,
    bool HasLegalHold
);

/// <summary>Up to 1000 versions, in the order of the keys' UTF-8 bytes, and from the newest to the oldest.</summary>
public sealed record S3VersionPage(IReadOnlyList<S3VersionInfo> Versions, bool IsTruncated);

/// <summary>A document that has been removed from a bucket.</summary>
public sealed record S3RemovedDocument(string Bucket, string Name, string Text);

/// <summary>The result of a transfer.</summary>
/// <param name="ChangedObjects">The versions and open uploads whose owner or ACL named a previous owner.</param>
/// <param name="RemainingAccess">
/// What the bucket's policy, ACL and notifications still give to others, as sentences.
/// </param>
public sealed record S3TransferResult(
    string Bucket,
    string Owner,
    long ChangedObjects,
    IReadOnlyList<string> RemainingAccess
);

/// <summary>How to empty or remove a bucket.</summary>
/// <param name="Confirm">
/// Confirms that its objects are lost, including those with a retention in governance mode.
/// </param>
/// <param name="LockOverrideReason">
/// If set, versions in compliance mode or with a legal hold are deleted too. That needs an administrator, and is first
/// recorded in the cluster log with this reason, which has 1 to 200 printable characters.
/// </param>
public sealed record S3DeletionOptions(bool Confirm = false, string? LockOverrideReason = null);

/// <summary>The result of emptying or removing a bucket.</summary>
/// <param name="Versions">The versions and delete markers that were deleted.</param>
/// <param name="Uploads">The multipart uploads that were aborted.</param>
/// <param name="IsSpaceFreed">False if their data is left to the gateways' garbage collection.</param>
public sealed record S3DeletionResult(string Bucket, long Versions, long Uploads, bool IsSpaceFreed);
