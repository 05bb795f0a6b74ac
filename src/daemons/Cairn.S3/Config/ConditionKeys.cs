namespace Cairn.S3.Config;

/// <summary>The condition keys that a policy can use, and the actions that have them.</summary>
/// <remarks>
/// A caller can add any parameter or header to any request. Such a value must count only for the actions that it
/// affects, or the caller could satisfy an Allow, or escape a Deny, at no cost. For all other actions the key is
/// absent. Source: Service Authorization Reference, "Actions, resources, and condition keys for Amazon S3". Cairn also
/// has keys for the other x-amz-* headers, and a prefix and a delimiter for listings of uploads.
/// </remarks>
internal static class ConditionKeys
{
    public const string CopySource = "s3:x-amz-copy-source";

    private static readonly string[] AnyAction = ["*"];
    private static readonly string[] Listings = ["ListBucket", "ListBucketVersions", "ListBucketMultipartUploads"];
    private static readonly string[] Reads = ["GetObject", "GetObjectVersion"];
    private static readonly string[] AclWrites =
    [
        "PutObject",
        "PutObjectAcl",
        "PutObjectVersionAcl",
        "PutBucketAcl",
        "CreateBucket",
    ];
    private static readonly string[] Deletions = ["DeleteObject", "DeleteObjectVersion"];
    private static readonly string[] RetentionWrites = ["PutObjectRetention", "BypassGovernanceRetention"];

    /// <summary>The first pattern that matches a key applies.</summary>
    private static readonly (string Pattern, string[] Actions)[] Table =
    [
        // These describe the caller, the connection or the signature.
        ("aws:CurrentTime", AnyAction),
        ("aws:EpochTime", AnyAction),
        ("aws:Referer", AnyAction),
        ("aws:SecureTransport", AnyAction),
        ("aws:SourceIp", AnyAction),
        ("aws:UserAgent", AnyAction),
        ("aws:userid", AnyAction),
        ("aws:username", AnyAction),
        ("s3:x-amz-algorithm", AnyAction),
        ("s3:x-amz-content-sha256", AnyAction),
        ("s3:x-amz-credential", AnyAction),
        ("s3:x-amz-date", AnyAction),
        ("s3:x-amz-expected-bucket-owner", AnyAction),
        ("s3:x-amz-expires", AnyAction),
        ("s3:x-amz-signature", AnyAction),
        ("s3:x-amz-signedheaders", AnyAction),
        ("s3:x-amz-user-agent", AnyAction),
        // Each operation supplies these itself, and only if it uses them.
        ("s3:ExistingObjectTag/*", AnyAction),
        ("s3:RequestObjectTag/*", AnyAction),
        ("s3:RequestObjectTagKeys", AnyAction),
        ("s3:VersionId", AnyAction),
        // These come from the parameters and headers of particular operations.
        ("s3:prefix", Listings),
        ("s3:delimiter", Listings),
        ("s3:max-keys", ["ListBucket", "ListBucketVersions"]),
        ("s3:if-match", ["PutObject", .. Deletions]),
        ("s3:if-none-match", ["PutObject"]),
        ("s3:object-lock-legal-hold", ["PutObject", "PutObjectLegalHold"]),
        ("s3:object-lock-mode", ["PutObject", .. RetentionWrites]),
        ("s3:object-lock-retain-until-date", ["PutObject", .. RetentionWrites]),
        ("s3:x-amz-acl", AclWrites),
        ("s3:x-amz-grant-*", AclWrites),
        ("s3:x-amz-bypass-governance-retention", [.. Deletions, .. RetentionWrites]),
        ("s3:x-amz-if-match-*", Deletions),
        ("s3:x-amz-object-lock-*", ["PutObject", "PutObjectLegalHold", "PutObjectRetention"]),
        ("s3:x-amz-object-ownership", ["CreateBucket"]),
        (CopySource, ["PutObject", .. Reads, "GetObjectTagging", "GetObjectVersionTagging"]),
        ("s3:x-amz-copy-source-if-*", ["PutObject", .. Reads]),
        ("s3:x-amz-copy-source-server-side-encryption-customer-*", ["PutObject", .. Reads]),
        (
            "s3:x-amz-server-side-encryption-customer-*",
            ["PutObject", .. Reads, "GetObjectAttributes", "GetObjectVersionAttributes"]
        ),
        ("s3:x-amz-*", ["PutObject"]),
    ];

    /// <returns>The actions that have the key, where "*" stands for all, or null if the key is not supported.</returns>
    public static string[]? FindActions(string key) =>
        Array.Find(Table, row => IsLike(key, row.Pattern, ignoreCase: true)).Actions;
}
