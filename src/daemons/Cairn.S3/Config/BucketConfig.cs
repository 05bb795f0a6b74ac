using System.Runtime.CompilerServices;
using System.Text;
using Cairn.Buckets.Index;

namespace Cairn.S3.Config;

/// <summary>A kind of configuration document.</summary>
/// <param name="Root">The name of its root element, or null for JSON.</param>
/// <param name="Action">The end of the names of its policy actions.</param>
internal sealed record DocumentKind(string? Root, string Action, S3Error NotFound);

/// <summary>
/// The parsed configuration of a bucket. Parsing is also what validates a document before it is stored.
/// </summary>
internal sealed class BucketConfig
{
    public const string OwnerEnforced = "BucketOwnerEnforced";
    public const string OwnerPreferred = "BucketOwnerPreferred";

    /// <summary>By subresource.</summary>
    public static readonly Dictionary<string, DocumentKind> Kinds = new()
    {
        ["cors"] = new("CORSConfiguration", "BucketCORS", NoSuchCORSConfiguration),
        ["encryption"] = new(
            "ServerSideEncryptionConfiguration",
            "EncryptionConfiguration",
            ServerSideEncryptionConfigurationNotFoundError
        ),
        ["lifecycle"] = new("LifecycleConfiguration", "LifecycleConfiguration", NoSuchLifecycleConfiguration),
        ["object-lock"] = new(
            "ObjectLockConfiguration",
            "BucketObjectLockConfiguration",
            ObjectLockConfigurationNotFoundError
        ),
        ["ownershipControls"] = new("OwnershipControls", "BucketOwnershipControls", OwnershipControlsNotFoundError),
        ["policy"] = new(null, "BucketPolicy", NoSuchBucketPolicy),
        ["publicAccessBlock"] = new(
            "PublicAccessBlockConfiguration",
            "BucketPublicAccessBlock",
            NoSuchPublicAccessBlockConfiguration
        ),
        ["tagging"] = new("Tagging", "BucketTagging", NoSuchTagSet),
    };

    private static readonly ConditionalWeakTable<BucketRecord, BucketConfig> Parsed = [];

    private readonly bool _restrictsPolicy;

    public BucketConfig(BucketRecord record)
    {
        XElement? Read(string name) =>
            record.Documents.TryGetValue(name, out string? xml)
                ? ParseXml(Encoding.UTF8.GetBytes(xml), Kinds[name].Root!)
                : null;
        Record = record;
        Policy = record.Documents.TryGetValue("policy", out string? json) ? new(json) : null;
        Cors = Read("cors") is { } cors ? CorsRule.ParseAll(cors) : [];
        Lifecycle = Read("lifecycle") is { } lifecycle ? LifecycleRule.ParseAll(lifecycle) : [];
        Ownership = Read("ownershipControls")
            ?.Allow("Rule")
            .Get("Rule")
            .GetChoice("ObjectOwnership", OwnerEnforced, OwnerPreferred, "ObjectWriter");
        _ = Read("tagging") is { } tagging ? TagSet.FromXml(tagging, TagSet.MaxForBucket) : null;

        XElement? block = Read("publicAccessBlock")
            ?.Allow("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets");
        (BlocksPublicAcls, IgnoresPublicAcls) = (block.IsTrue("BlockPublicAcls"), block.IsTrue("IgnorePublicAcls"));
        (BlocksPublicPolicy, _restrictsPolicy) = (
            block.IsTrue("BlockPublicPolicy"),
            block.IsTrue("RestrictPublicBuckets") && Policy?.IsPublic == true
        );

        XElement? encryption = Read("encryption")
            ?.Allow("Rule")
            .Get("Rule")
            .Allow("ApplyServerSideEncryptionByDefault", "BucketKeyEnabled")
            .Get("ApplyServerSideEncryptionByDefault");
        IsEncrypted = encryption is not null;
        Require(
            (encryption?.Get("SSEAlgorithm").Value ?? "AES256") == "AES256",
            NotImplemented,
            "Only AES256 (SSE-S3) is supported."
        );
        encryption?.Allow("SSEAlgorithm");

        XElement? objectLock = Read("object-lock")?.Allow("ObjectLockEnabled", "Rule");
        HasObjectLock = objectLock?.GetChoice("ObjectLockEnabled", "Enabled") is not null;
        DefaultRetention = objectLock.Find("Rule")?.Get("DefaultRetention") is { } retention
            ? ParseRetention(retention)
            : null;
        Require(
            !HasObjectLock || record.Versioning == Versioning.Enabled,
            InvalidBucketState,
            "Object lock requires versioning to be enabled."
        );
        Require(
            Ownership != OwnerEnforced || record.Grants.All(grant => grant.Name == record.Owner),
            InvalidBucketAclWithObjectOwnership,
            $"With {OwnerEnforced}, the ACL of a bucket must be private."
        );
    }

    public BucketRecord Record { get; }

    public BucketPolicy? Policy { get; }

    public CorsRule[] Cors { get; }

    public LifecycleRule[] Lifecycle { get; }

    public string? Ownership { get; }

    public bool BlocksPublicAcls { get; }

    public bool IgnoresPublicAcls { get; }

    public bool BlocksPublicPolicy { get; }

    /// <summary>Whether objects are encrypted with SSE-S3 by default.</summary>
    public bool IsEncrypted { get; }

    public bool HasObjectLock { get; }

    public (string Mode, long DurationMs)? DefaultRetention { get; }

    /// <summary>Returns the configuration of a record that does not change.</summary>
    public static BucketConfig Of(BucketRecord record) => Parsed.GetValue(record, static r => new(r));

    public string GetOwner(ObjectRecord version) => Ownership == OwnerEnforced ? Record.Owner : version.Owner;

    /// <summary>
    /// Decides a request. A denial in the policy wins. Otherwise the policy, ownership or an ACL must allow it.
    /// </summary>
    /// <param name="permission">The permission in an ACL that allows the action, if any.</param>
    /// <param name="version">The object whose owner and ACL apply, or null for those of the bucket.</param>
    public bool Allows(PolicyRequest request, string? permission, ObjectRecord? version)
    {
        bool isBucketOwner = request.User == Record.Owner;

        // The owner can always repair the policy.
        bool? decision =
            isBucketOwner && request.Action.EndsWith("BucketPolicy", StringComparison.Ordinal)
                ? true
                : Policy?.Evaluate(request);
        return decision != false
            && (
                (decision == true && (isBucketOwner || !_restrictsPolicy))
                || request.User == (version is null ? Record.Owner : GetOwner(version))
                || (
                    permission is not null
                    && Ownership != OwnerEnforced
                    && AccessControlList.Allows(
                        version?.Grants ?? Record.Grants,
                        request.User,
                        permission,
                        IgnoresPublicAcls
                    )
                )
            );
    }

    private static (string, long) ParseRetention(XElement xml)
    {
        (long? days, long? years) = (xml.Allow("Mode", "Days", "Years").FindNumber("Days"), xml.FindNumber("Years"));
        string mode = xml.GetChoice("Mode", VersionRules.Governance, VersionRules.Compliance);
        Require(days is null != years is null, MalformedXML, "A default retention has either days or years.");
        Require(
            days is > 0 and <= 36_500 || years is > 0 and <= 100,
            InvalidRetentionPeriod,
            "A retention period is 1 day to 100 years."
        );
        return (mode, (days ?? ((years * 365) + ((years + 3) / 4))).GetValueOrDefault() * LifecycleRule.DayMs);
    }
}
