using System.Text;
using System.Xml.Linq;
using Cairn.Buckets;
using Cairn.Buckets.Policies;
using Cairn.Buckets.Records;
using Cairn.Fuzz.Inputs;
using Cairn.S3.Config;
using Cairn.S3.Protocol;

namespace Cairn.Fuzz.Targets;

/// <summary>
/// The XML documents and the policies that configure a bucket. A document that is accepted is stored, and must then
/// never make a request for that bucket fail.
/// </summary>
internal sealed class S3DocumentTarget : FuzzTarget
{
    private const string Owner = "owner";
    private const string Acl = "acl";
    private const string PolicyDocument = "policy";
    private const long NowMs = 1_700_000_000_000;

    private static readonly (string Name, string Text)[] Seeds =
    [
        (
            Acl,
            """
            <AccessControlPolicy><Owner><ID>owner</ID></Owner><AccessControlList><Grant>
            <Grantee><ID>bob</ID></Grantee><Permission>READ</Permission></Grant><Grant><Grantee>
            <URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee><Permission>WRITE</Permission></Grant>
            </AccessControlList></AccessControlPolicy>
            """
        ),
        (
            "cors",
            """
            <CORSConfiguration><CORSRule><AllowedOrigin>http://*.a</AllowedOrigin><AllowedMethod>GET</AllowedMethod>
            <AllowedHeader>x-*</AllowedHeader><ExposeHeader>etag</ExposeHeader><MaxAgeSeconds>5</MaxAgeSeconds>
            </CORSRule></CORSConfiguration>
            """
        ),
        (
            "encryption",
            """
            <ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>
            </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>
            """
        ),
        (
            "lifecycle",
            """
            <LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter><And><Prefix>k</Prefix>
            <ObjectSizeGreaterThan>5</ObjectSizeGreaterThan></And></Filter><Expiration><Days>2</Days></Expiration>
            <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule>
            <Rule><ID>s</ID><Status>Enabled</Status><Prefix/><Expiration><Date>2030-01-01T00:00:00Z</Date></Expiration>
            <AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>
            </Rule></LifecycleConfiguration>
            """
        ),
        (
            "lifecycle",
            """
            <LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter><Tag><Key>k</Key><Value>v</Value></Tag>
            </Filter><NoncurrentVersionExpiration><NoncurrentDays>10000</NoncurrentDays>
            <NewerNoncurrentVersions>1</NewerNoncurrentVersions></NoncurrentVersionExpiration></Rule>
            <Rule><ID>s</ID><Status>Enabled</Status><Filter/><Expiration>
            <ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration></Rule></LifecycleConfiguration>
            """
        ),
        (
            "object-lock",
            """
            <ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>
            <Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Years>1</Years></DefaultRetention></Rule></ObjectLockConfiguration>
            """
        ),
        (
            "ownershipControls",
            "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>"
        ),
        (
            PolicyDocument,
            """
            {"Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:Get*","Resource":"arn:aws:s3:::b/${aws:username}/*"},
            {"Effect":"Deny","Principal":{"AWS":["arn:aws:iam:::user/bob"]},"NotAction":"s3:ListBucket","Resource":"*",
            "Condition":{"NotIpAddress":{"aws:SourceIp":"10.0.0.0/8"},"StringLike":{"aws:Referer":["a\u002a?"]}}}]}
            """
        ),
        (
            PolicyDocument,
            """
            {"Statement":{"Effect":"Allow","Principal":"*","Action":"*","Resource":"*","Condition":{"Bool":{"aws:SecureTransport":true},
            "DateLessThan":{"aws:CurrentTime":"2030-01-01T00:00:00Z"},"NumericLessThanIfExists":{"aws:EpochTime":5}}}}
            """
        ),
        (
            "publicAccessBlock",
            "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>"
        ),
        (
            "tagging",
            """
            <?xml version="1.0"?><!-- c --><Tagging xmlns="a"><TagSet><Tag><Key>&#x41;&amp;</Key><Value><![CDATA[v]]></Value>
            </Tag></TagSet></Tagging>
            """
        ),
    ];

    /// <summary>Every condition of a policy is evaluated with each of these values, and without one.</summary>
    private static readonly string[][] ConditionValues =
    [
        [],
        ["10.0.0.1"],
        ["true", "5"],
        ["2024-01-01T00:00:00Z"],
    ];

    public override string Name => "s3-documents";

    public override string[] KeywordNamespaces => ["Cairn.S3.Config", "Cairn.Buckets.Policies"];

    public override IEnumerable<byte[]> CreateSeeds() =>
        Seeds.Select(static seed =>
            new InputWriter().AddText(seed.Name).AddRest(Encoding.UTF8.GetBytes(seed.Text)).ToArray()
        );

    protected override bool Parse(InputReader input)
    {
        string name = input.ReadText();
        byte[] document = input.ReadRest();
        if (name == Acl)
        {
            return ParseAcl(document);
        }

        BucketConfig? config = BucketConfig.Kinds.ContainsKey(name) ? Store(name, document) : null;
        if (config is null)
        {
            return false;
        }

        Evaluate(config);
        return true;
    }

    private static bool ParseAcl(byte[] document)
    {
        List<Pair> grants;
        try
        {
            grants = AccessControlList.FromXml(S3Xml.ParseXml(document, "AccessControlPolicy"), Owner);
        }
        catch (S3Exception)
        {
            return false;
        }

        S3Xml.FormatXml(AccessControlList.ToXml(Owner, grants, static user => [new XElement("ID", user)]));
        return true;
    }

    /// <returns>The configuration of a bucket that has this document, or null if the document is refused.</returns>
    private static BucketConfig? Store(string name, byte[] document)
    {
        try
        {
            string? root = BucketConfig.Kinds[name].Root;
            byte[] stored = root is null ? document : S3Xml.FormatXml(S3Xml.ParseXml(document, root));
            BucketRecord bucket = new()
            {
                Name = "b",
                Owner = Owner,
                Versioning = Versioning.Enabled,
            };
            bucket.Documents[name] = Encoding.UTF8.GetString(stored);

            BucketConfig.RequireValidChange(before: null, bucket);
            if (name == PolicyDocument)
            {
                Policy.ParseLeniently(bucket.Documents[name], PolicyKind.Bucket, bucket.Name);
            }

            return new BucketConfig(bucket);
        }
        catch (S3Exception)
        {
            return null;
        }
    }

    private static void Evaluate(BucketConfig config)
    {
        foreach (string[] values in ConditionValues)
        {
            AccessRequest read = new(
                Caller.ForUser("bob"),
                PolicyActions.S3("GetObject"),
                Arns.ForS3("b", "bob/key"),
                _ => values
            );
            AccessRequest listing = new(Caller.Anonymous, PolicyActions.S3("ListBucket"), Arns.ForS3("b"), _ => values);
            AccessEvaluator.Decide(read, config.Access);
            AccessEvaluator.Decide(listing, config.Access);
        }

        foreach (CorsRule rule in config.Cors)
        {
            rule.Matches("http://b.a", "GET", ["x-a"]);
        }

        ObjectRecord version = new() { Size = 10, ModifiedMs = NowMs };
        foreach (LifecycleRule rule in config.Lifecycle)
        {
            // The times are sent in response headers.
            FormatTime(rule.GetExpiry("key", version, LifecycleRule.DayMs));
            FormatTime(rule.GetAbortTime("key", NowMs, LifecycleRule.DayMs));
            rule.IsDue("key", new VersionState(version, IsLatest: false, IsOnly: false), 1, NowMs, LifecycleRule.DayMs);
        }

        FormatTime(NowMs + config.DefaultRetention?.DurationMs);
    }

    private static void FormatTime(long? unixMs)
    {
        if (unixMs is not null)
        {
            S3Text.FormatHttpTime(unixMs.Value);
        }
    }
}
