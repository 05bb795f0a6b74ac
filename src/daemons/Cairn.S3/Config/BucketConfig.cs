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
/// <remarks>
/// Another release may have stored a document that this one cannot parse. That must not lock the bucket, so the safest
/// setting takes its place until it is replaced, and it is listed in <see cref="Problems"/>.
/// </remarks>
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

    private readonly Dictionary<string, S3Exception> _problems = [];

    public BucketConfig(BucketRecord record)
    {
        Record = record;
        Policy = ReadPolicy();
        Cors = Read("cors", CorsRule.ParseAll, ifMissing: [], ifInvalid: []);
        Lifecycle = Read("lifecycle", LifecycleRule.ParseAll, ifMissing: [], ifInvalid: []);
        Ownership = Read<string?>("ownershipControls", ParseOwnership, ifMissing: null, ifInvalid: OwnerEnforced);
        IsEncrypted = Read("encryption", ParseEncryption, ifMissing: false, ifInvalid: true);
        HasObjectLock = record.Documents.ContainsKey("object-lock");
        DefaultRetention = Read("object-lock", ParseObjectLock, ifMissing: null, ifInvalid: null);

        // The tags of a bucket have no effect, so they are parsed only to validate them.
        Read("tagging", static xml => TagSet.FromXml(xml, TagSet.MaxForBucket), ifMissing: [], ifInvalid: []);

        PublicAccessBlock block = Read("publicAccessBlock", ParseBlock, ifMissing: default, PublicAccessBlock.All);
        BlocksPublicAcls = block.BlocksAcls;
        BlocksPublicPolicy = block.BlocksPolicy;
        Access = new BucketAccess(record.Owner, record.Grants, Policy)
        {
            RestrictsPolicy = block.RestrictsPolicy && Policy?.IsPublic == true,
            AreAclsDisabled = Ownership == OwnerEnforced,
            IgnoresPublicAcls = block.IgnoresAcls,
        };
    }

    /// <summary>Why documents could not be parsed, by their names.</summary>
    public IReadOnlyDictionary<string, S3Exception> Problems => _problems;

    public BucketAccess Access { get; }

    public BucketRecord Record { get; }

    public Policy? Policy { get; }

    public CorsRule[] Cors { get; }

    public LifecycleRule[] Lifecycle { get; }

    public string? Ownership { get; }

    public bool BlocksPublicAcls { get; }

    public bool BlocksPublicPolicy { get; }

    /// <summary>Whether objects are encrypted with SSE-S3 by default.</summary>
    public bool IsEncrypted { get; }

    public bool HasObjectLock { get; }

    public RetentionPeriod? DefaultRetention { get; }

    /// <summary>Returns the configuration of a record. The result is cached, so the record must not change.</summary>
    public static BucketConfig Of(BucketRecord record) =>
        Parsed.GetValue(record, static record => new BucketConfig(record));

    public string GetOwner(ObjectRecord version) => Ownership == OwnerEnforced ? Record.Owner : version.Owner;

    /// <summary>
    /// Refuses a change that makes a document invalid, or makes two settings conflict. What was wrong before is
    /// tolerated, so that the documents can be replaced one at a time.
    /// </summary>
    /// <param name="before">Null for a new bucket.</param>
    public static void RequireValidChange(BucketRecord? before, BucketRecord after)
    {
        BucketConfig config = new(after);
        foreach ((string name, S3Exception problem) in config.Problems)
        {
            if (before?.Documents.GetValueOrDefault(name) != after.Documents[name])
            {
                throw problem;
            }
        }

        S3Exception? conflict = config.FindConflict();
        if (conflict is null)
        {
            return;
        }

        S3Exception? earlierConflict = before is null ? null : new BucketConfig(before).FindConflict();
        if (earlierConflict?.Error != conflict.Error)
        {
            throw conflict;
        }
    }

    private static PublicAccessBlock ParseBlock(XElement block)
    {
        block.Allow("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets");
        return new PublicAccessBlock(
            BlocksAcls: block.IsTrue("BlockPublicAcls"),
            IgnoresAcls: block.IsTrue("IgnorePublicAcls"),
            BlocksPolicy: block.IsTrue("BlockPublicPolicy"),
            RestrictsPolicy: block.IsTrue("RestrictPublicBuckets")
        );
    }

    /// <returns>The setting that decides who owns new objects.</returns>
    private static string ParseOwnership(XElement controls)
    {
        XElement rule = controls.Allow("Rule").Get("Rule");
        return rule.GetChoice("ObjectOwnership", OwnerEnforced, OwnerPreferred, "ObjectWriter");
    }

    /// <returns>Whether new objects are encrypted, which they are with every valid document.</returns>
    private static bool ParseEncryption(XElement configuration)
    {
        XElement rule = configuration.Allow("Rule").Get("Rule");
        rule.Allow("ApplyServerSideEncryptionByDefault", "BucketKeyEnabled");

        XElement settings = rule.Get("ApplyServerSideEncryptionByDefault");
        Require(settings.Get("SSEAlgorithm").Value == "AES256", NotImplemented, "Only AES256 (SSE-S3) is supported.");
        settings.Allow("SSEAlgorithm");
        return true;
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

        long totalDays = days ?? RetentionLimit.CountDays(years!.Value);
        return new RetentionPeriod(mode, totalDays * LifecycleRule.DayMs);
    }

    /// <returns>The default retention, or null if there is none.</returns>
    private static RetentionPeriod? ParseObjectLock(XElement objectLock)
    {
        // Object lock cannot be disabled, so "Enabled" is the only choice.
        objectLock.Allow("ObjectLockEnabled", "Rule");
        objectLock.GetChoice("ObjectLockEnabled", "Enabled");
        XElement? retention = objectLock.Find("Rule")?.Get("DefaultRetention");
        return retention is null ? null : ParseRetention(retention);
    }

    /// <summary>Finds settings that are valid separately, but not together.</summary>
    private S3Exception? FindConflict()
    {
        if (HasObjectLock && Record.Versioning != Versioning.Enabled)
        {
            return new S3Exception(InvalidBucketState, "Object lock requires versioning to be enabled.");
        }

        if (Ownership == OwnerEnforced && Record.Grants.Any(grant => grant.Name != Record.Owner))
        {
            return new S3Exception(
                InvalidBucketAclWithObjectOwnership,
                $"With {OwnerEnforced}, which is the default, the ACL of a bucket must be private."
            );
        }

        return null;
    }

    private Policy? ReadPolicy()
    {
        if (!Record.Documents.TryGetValue("policy", out string? json))
        {
            return null;
        }

        Policy policy = Policy.Load(json, PolicyKind.Bucket);
        if (policy.Problem is not null)
        {
            _problems["policy"] = new S3Exception(MalformedPolicy, policy.Problem);
        }

        return policy;
    }

    /// <summary>Parses a stored XML document, and records the problem if that fails.</summary>
    private T Read<T>(string name, Func<XElement, T> parse, T ifMissing, T ifInvalid)
    {
        if (!Record.Documents.TryGetValue(name, out string? text))
        {
            return ifMissing;
        }

        try
        {
            return parse(ParseXml(Encoding.UTF8.GetBytes(text), Kinds[name].Root!));
        }
        catch (S3Exception e)
        {
            _problems[name] = e;
            return ifInvalid;
        }
    }

    public sealed record RetentionPeriod(string Mode, long DurationMs);

    private readonly record struct PublicAccessBlock(
        bool BlocksAcls,
        bool IgnoresAcls,
        bool BlocksPolicy,
        bool RestrictsPolicy
    )
    {
        public static readonly PublicAccessBlock All = new(
            BlocksAcls: true,
            IgnoresAcls: true,
            BlocksPolicy: true,
            RestrictsPolicy: true
        );
    }
}
