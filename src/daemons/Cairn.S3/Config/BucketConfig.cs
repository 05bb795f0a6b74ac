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

    private const int MaxRetentionDays = 36_500;
    private const int MaxRetentionYears = 100;

    /// <summary>The kinds of documents, by the subresource that selects them.</summary>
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

    /// <summary>Parses all documents of a bucket, and throws if any is invalid or if they conflict.</summary>
    public BucketConfig(BucketRecord record)
    {
        Record = record;
        Policy = record.Documents.TryGetValue("policy", out string? json) ? new BucketPolicy(json) : null;

        XElement? cors = ReadDocument("cors");
        Cors = cors is null ? [] : CorsRule.ParseAll(cors);

        XElement? lifecycle = ReadDocument("lifecycle");
        Lifecycle = lifecycle is null ? [] : LifecycleRule.ParseAll(lifecycle);

        Ownership = ParseOwnership(ReadDocument("ownershipControls"));

        ValidateTags(ReadDocument("tagging"));

        // Allow refuses any other child element. If the document is missing, all four settings are false.
        XElement? block = ReadDocument("publicAccessBlock");
        block?.Allow("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets");
        BlocksPublicAcls = block.IsTrue("BlockPublicAcls");
        IgnoresPublicAcls = block.IsTrue("IgnorePublicAcls");
        BlocksPublicPolicy = block.IsTrue("BlockPublicPolicy");
        RestrictsPolicy = block.IsTrue("RestrictPublicBuckets") && Policy?.IsPublic == true;

        XElement? encryption = ReadDocument("encryption");
        if (encryption is not null)
        {
            CheckEncryption(encryption);
            IsEncrypted = true;
        }

        XElement? objectLock = ReadDocument("object-lock");
        if (objectLock is not null)
        {
            XElement? retention = ValidateObjectLockAndFindRetention(objectLock);
            HasObjectLock = true;
            DefaultRetention = retention is null ? null : ParseRetention(retention);
        }

        RequireConsistent();
    }

    public BucketRecord Record { get; }

    public BucketPolicy? Policy { get; }

    public CorsRule[] Cors { get; }

    public LifecycleRule[] Lifecycle { get; }

    public string? Ownership { get; }

    public bool BlocksPublicAcls { get; }

    public bool IgnoresPublicAcls { get; }

    public bool BlocksPublicPolicy { get; }

    /// <summary>
    /// Whether the policy allows nothing to anyone but the owner, because it is public and RestrictPublicBuckets is
    /// set.
    /// </summary>
    public bool RestrictsPolicy { get; }

    /// <summary>Whether objects are encrypted with SSE-S3 by default.</summary>
    public bool IsEncrypted { get; }

    public bool HasObjectLock { get; }

    public RetentionPeriod? DefaultRetention { get; }

    /// <summary>Returns the configuration of a record. The result is cached, so the record must not change.</summary>
    public static BucketConfig Of(BucketRecord record) =>
        Parsed.GetValue(record, static record => new BucketConfig(record));

    public string GetOwner(ObjectRecord version) => Ownership == OwnerEnforced ? Record.Owner : version.Owner;

    /// <summary>Parses the tags of a bucket only to validate them, because they have no effect.</summary>
    private static void ValidateTags(XElement? tagging)
    {
        if (tagging is not null)
        {
            TagSet.FromXml(tagging, TagSet.MaxForBucket);
        }
    }

    /// <returns>The setting that decides who owns new objects, or null if the bucket has no such document.</returns>
    private static string? ParseOwnership(XElement? controls)
    {
        if (controls is null)
        {
            return null;
        }

        XElement rule = controls.Allow("Rule").Get("Rule");
        return rule.GetChoice("ObjectOwnership", OwnerEnforced, OwnerPreferred, "ObjectWriter");
    }

    private static void CheckEncryption(XElement configuration)
    {
        XElement rule = configuration.Allow("Rule").Get("Rule");
        rule.Allow("ApplyServerSideEncryptionByDefault", "BucketKeyEnabled");

        XElement settings = rule.Get("ApplyServerSideEncryptionByDefault");
        Require(settings.Get("SSEAlgorithm").Value == "AES256", NotImplemented, "Only AES256 (SSE-S3) is supported.");
        settings.Allow("SSEAlgorithm");
    }

    private static RetentionPeriod ParseRetention(XElement xml)
    {
        xml.Allow("Mode", "Days", "Years");
        long? days = xml.FindNumber("Days");
        long? years = xml.FindNumber("Years");
        string mode = xml.GetChoice("Mode", VersionRules.Governance, VersionRules.Compliance);
        Require(days.HasValue != years.HasValue, MalformedXML, "A default retention has either days or years.");

        bool isInRange = days is (> 0 and <= MaxRetentionDays) || years is (> 0 and <= MaxRetentionYears);
        Require(isInRange, InvalidRetentionPeriod, "A retention period is 1 day to 100 years.");

        long totalDays = days ?? CountDays(years!.Value);
        return new RetentionPeriod(mode, totalDays * LifecycleRule.DayMs);
    }

    /// <summary>Returns the largest number of days that a number of consecutive years can have.</summary>
    private static long CountDays(long years)
    {
        long leapDays = (years + 3) / 4;
        return (years * 365) + leapDays;
    }

    /// <summary>
    /// Validates an object lock configuration, and returns its DefaultRetention element, or null if it has none.
    /// </summary>
    private static XElement? ValidateObjectLockAndFindRetention(XElement objectLock)
    {
        // Object lock cannot be disabled, so "Enabled" is the only choice.
        objectLock.Allow("ObjectLockEnabled", "Rule");
        objectLock.GetChoice("ObjectLockEnabled", "Enabled");
        return objectLock.Find("Rule")?.Get("DefaultRetention");
    }

    /// <summary>Refuses settings that are valid separately, but not together.</summary>
    private void RequireConsistent()
    {
        Require(
            !HasObjectLock || Record.Versioning == Versioning.Enabled,
            InvalidBucketState,
            "Object lock requires versioning to be enabled."
        );
        Require(
            Ownership != OwnerEnforced || Record.Grants.All(grant => grant.Name == Record.Owner),
            InvalidBucketAclWithObjectOwnership,
            $"With {OwnerEnforced}, the ACL of a bucket must be private."
        );
    }

    /// <returns>Null if the bucket has no such document.</returns>
    private XElement? ReadDocument(string name)
    {
        if (!Record.Documents.TryGetValue(name, out string? xml))
        {
            return null;
        }

        return ParseXml(Encoding.UTF8.GetBytes(xml), Kinds[name].Root!);
    }

    public sealed record RetentionPeriod(string Mode, long DurationMs);
}
