namespace Cairn.Buckets.Policies;

/// <summary>What a condition key holds, and thus which operators besides those for strings can ever match it.</summary>
public enum ConditionType
{
    String,
    Number,
    Date,
    Boolean,
    Address,

    /// <summary>Text that a client has chosen, such as a tag, which may also be a number, a date or a Boolean.</summary>
    Any,
}

/// <summary>A condition key, or a family of them.</summary>
/// <param name="Pattern">The key. A final * stands for any text that is not empty.</param>
/// <param name="Actions">The actions that have the key, or null for all.</param>
public sealed record ConditionKey(string Pattern, ConditionType Type, IReadOnlyList<PolicyAction>? Actions)
{
    /// <summary>Whether its values come from <see cref="Caller.Attributes"/>.</summary>
    public bool DescribesCaller { get; init; }

    /// <summary>Whether only a stored policy may have it, because it is probably a misspelling.</summary>
    public bool IsOnlyTolerated { get; init; }

    public bool BelongsTo(PolicyAction action) => Actions is null || Actions.Contains(action);
}

/// <summary>The condition keys that a policy can use, and the actions that have them.</summary>
/// <remarks>
/// A caller can add any parameter or header to any request. Such a value must count only for the actions that it
/// affects, or the caller could satisfy an Allow, or escape a Deny, at no cost. For all other actions the key is
/// absent. Source: Service Authorization Reference, "Actions, resources, and condition keys for Amazon S3". Cairn also
/// has keys for some other x-amz-* headers, and a prefix and a delimiter for listings of uploads.
/// </remarks>
public static class ConditionKeys
{
    public const string CopySource = "s3:x-amz-copy-source";
    public const string ExistingTag = "s3:ExistingObjectTag/*";

    private static readonly string[] Listings = ["ListBucket", "ListBucketVersions", "ListBucketMultipartUploads"];
    private static readonly string[] Reads = ["GetObject", "GetObjectVersion"];
    private static readonly string[] AttributeReads = ["GetObjectAttributes", "GetObjectVersionAttributes"];
    private static readonly string[] TagReads = ["GetObjectTagging", "GetObjectVersionTagging"];
    private static readonly string[] TagWrites = ["PutObjectTagging", "PutObjectVersionTagging"];
    private static readonly string[] Deletions = ["DeleteObject", "DeleteObjectVersion"];
    private static readonly string[] RetentionWrites = ["PutObjectRetention", "BypassGovernanceRetention"];

    private static readonly string[] AclWrites =
    [
        "PutObject",
        "PutObjectAcl",
        "PutObjectVersionAcl",
        "PutBucketAcl",
        "CreateBucket",
    ];

    /// <summary>The actions that are authorized after their version has been read.</summary>
    private static readonly string[] OnExistingVersion =
    [
        .. Reads,
        .. AttributeReads,
        .. TagReads,
        .. TagWrites,
        "DeleteObjectTagging",
        "DeleteObjectVersionTagging",
        "GetObjectAcl",
        "GetObjectVersionAcl",
        "PutObjectAcl",
        "PutObjectVersionAcl",
        "GetObjectRetention",
        "PutObjectRetention",
        "GetObjectLegalHold",
        "PutObjectLegalHold",
    ];

    private static readonly ConditionKey Claim = OfCaller("jwt:*", ConditionType.Any);

    /// <summary>The first pattern that matches a key applies.</summary>
    private static readonly ConditionKey[] Table =
    [
        // These describe the caller.
        OfCaller(Caller.ArnKey, ConditionType.String),
        OfCaller("aws:PrincipalType", ConditionType.String),
        OfCaller("aws:TokenIssueTime", ConditionType.Date),
        OfCaller("aws:userid", ConditionType.String),
        OfCaller("aws:username", ConditionType.String),
        Claim,
        // These describe the connection or the signature.
        Global("aws:CurrentTime", ConditionType.Date),
        Global("aws:EpochTime", ConditionType.Any),
        Global("aws:Referer"),
        Global("aws:SecureTransport", ConditionType.Boolean),
        Global("aws:SourceIp", ConditionType.Address),
        Global("aws:UserAgent"),
        Global("s3:authType"),
        Global("s3:signatureversion"),
        Global("s3:TlsVersion", ConditionType.Number),
        Global("s3:x-amz-algorithm"),
        Global("s3:x-amz-content-sha256"),
        Global("s3:x-amz-credential"),
        Global("s3:x-amz-date", ConditionType.Date),
        Global("s3:x-amz-expected-bucket-owner"),
        Global("s3:x-amz-expires", ConditionType.Number),
        Global("s3:x-amz-signature"),
        Global("s3:x-amz-signedheaders"),
        Global("s3:x-amz-user-agent"),
        // These come from the object, or from the parameters and headers of particular operations.
        OfS3(ExistingTag, OnExistingVersion, ConditionType.Any),
        OfS3("s3:RequestObjectTag/*", ["PutObject", .. TagWrites], ConditionType.Any),
        OfS3("s3:RequestObjectTagKeys", ["PutObject", .. TagWrites]),
        OfS3("s3:VersionId", [.. OnExistingVersion.Where(CanNameVersion), "DeleteObjectVersion"]),
        OfS3("s3:prefix", Listings),
        OfS3("s3:delimiter", Listings),
        OfS3("s3:max-keys", ["ListBucket", "ListBucketVersions"], ConditionType.Number),
        OfS3("s3:if-match", ["PutObject", .. Deletions]),
        OfS3("s3:if-none-match", ["PutObject"]),
        OfS3("s3:object-lock-legal-hold", ["PutObject", "PutObjectLegalHold"]),
        OfS3("s3:object-lock-mode", ["PutObject", .. RetentionWrites]),
        OfS3("s3:object-lock-retain-until-date", ["PutObject", .. RetentionWrites], ConditionType.Date),
        OfS3("s3:object-lock-remaining-retention-days", ["PutObject", .. RetentionWrites], ConditionType.Number),
        OfS3("s3:x-amz-acl", AclWrites),
        OfS3("s3:x-amz-grant-full-control", AclWrites),
        OfS3("s3:x-amz-grant-read", AclWrites),
        OfS3("s3:x-amz-grant-read-acp", AclWrites),
        OfS3("s3:x-amz-grant-write", AclWrites),
        OfS3("s3:x-amz-grant-write-acp", AclWrites),
        OfS3("s3:x-amz-bypass-governance-retention", [.. Deletions, .. RetentionWrites], ConditionType.Boolean),
        OfS3("s3:x-amz-if-match-last-modified-time", Deletions),
        OfS3("s3:x-amz-if-match-size", Deletions, ConditionType.Number),
        OfS3("s3:x-amz-object-lock-legal-hold", ["PutObject"]),
        OfS3("s3:x-amz-object-lock-mode", ["PutObject"]),
        OfS3("s3:x-amz-object-lock-retain-until-date", ["PutObject"], ConditionType.Date),
        OfS3("s3:x-amz-object-ownership", ["CreateBucket"]),
        OfS3(CopySource, ["PutObject", .. Reads, .. TagReads]),
        OfS3("s3:x-amz-copy-source-if-match", ["PutObject", .. Reads]),
        OfS3("s3:x-amz-copy-source-if-none-match", ["PutObject", .. Reads]),
        OfS3("s3:x-amz-copy-source-if-modified-since", ["PutObject", .. Reads]),
        OfS3("s3:x-amz-copy-source-if-unmodified-since", ["PutObject", .. Reads]),
        OfS3("s3:x-amz-copy-source-server-side-encryption-customer-algorithm", ["PutObject", .. Reads]),
        OfS3("s3:x-amz-copy-source-server-side-encryption-customer-key-md5", ["PutObject", .. Reads]),
        OfS3("s3:x-amz-server-side-encryption-customer-algorithm", ["PutObject", .. Reads, .. AttributeReads]),
        OfS3("s3:x-amz-server-side-encryption-customer-key-md5", ["PutObject", .. Reads, .. AttributeReads]),
        OfS3("s3:x-amz-server-side-encryption", ["PutObject"]),
        OfS3("s3:x-amz-server-side-encryption-aws-kms-key-id", ["PutObject"]),
        OfS3("s3:x-amz-meta-*", ["PutObject"], ConditionType.Any),
        OfS3("s3:x-amz-metadata-directive", ["PutObject"]),
        OfS3("s3:x-amz-storage-class", ["PutObject"]),
        OfS3("s3:x-amz-tagging-directive", ["PutObject"]),
        OfS3("s3:x-amz-website-redirect-location", ["PutObject"]),
        // Release 0.1 accepted the name of any header.
        OfS3("s3:x-amz-*", ["PutObject"]) with
        {
            IsOnlyTolerated = true,
        },
        // These come from the parameters of IAM and STS.
        OfIam("iam:PolicyARN", static name =>
            name.StartsWith("iam:Attach", StringComparison.Ordinal)
            || name.StartsWith("iam:Detach", StringComparison.Ordinal)
        ),
        OfIam("sts:ExternalId", static name => name == "sts:AssumeRole"),
        OfIam("sts:RoleSessionName", static name => name.StartsWith("sts:AssumeRole", StringComparison.Ordinal)),
    ];

    /// <returns>Null if the key is not supported.</returns>
    public static ConditionKey? Find(string key)
    {
        ConditionKey? known = Array.Find(Table, row => Matches(row.Pattern, key));
        if (known is not null)
        {
            return known;
        }

        return IsClaimOfProvider(key) ? Claim : null;
    }

    /// <summary>Whether a key has the form HOST[/PATH]:CLAIM, by which AWS names a claim of an identity provider.</summary>
    public static bool IsClaimOfProvider(string key)
    {
        string service = key.Split(':')[0];
        bool isHost = service == "localhost" || service.Contains('.', StringComparison.Ordinal);
        return isHost && key.Length > service.Length + 1;
    }

    private static bool Matches(string pattern, string key)
    {
        if (!pattern.EndsWith('*'))
        {
            return key.Equals(pattern, StringComparison.OrdinalIgnoreCase);
        }

        return key.Length >= pattern.Length && key.StartsWith(pattern[..^1], StringComparison.OrdinalIgnoreCase);
    }

    /// <summary>Object lock has no separate actions for requests that name a version.</summary>
    private static bool CanNameVersion(string action) =>
        action.Contains("Version", StringComparison.Ordinal)
        || action.EndsWith("Retention", StringComparison.Ordinal)
        || action.EndsWith("LegalHold", StringComparison.Ordinal);

    private static ConditionKey OfCaller(string pattern, ConditionType type) =>
        new(pattern, type, Actions: null) { DescribesCaller = true };

    private static ConditionKey Global(string pattern, ConditionType type = ConditionType.String) =>
        new(pattern, type, Actions: null);

    private static ConditionKey OfS3(string pattern, string[] actions, ConditionType type = ConditionType.String) =>
        new(pattern, type, Array.ConvertAll(actions, PolicyActions.S3));

    private static ConditionKey OfIam(string pattern, Func<string, bool> hasKey) =>
        new(pattern, ConditionType.String, [.. PolicyActions.All.Where(action => hasKey(action.Name))]);
}
