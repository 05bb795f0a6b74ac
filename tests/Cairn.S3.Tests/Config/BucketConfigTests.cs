using System.Text;
using Cairn.S3.Config;
using CsCheck;

namespace Cairn.S3.Tests.Config;

public sealed class BucketConfigTests
{
    private const long Day = LifecycleRule.DayMs;

    private static readonly Dictionary<string, string> Documents = new()
    {
        ["policy"] = """
            {"Statement": [
              {"Effect": "Allow", "Principal": "*", "Action": "s3:Get*", "Resource": "arn:aws:s3:::b/${aws:username}/*"},
              {"Effect": "Deny", "Principal": {"AWS": ["arn:aws:iam:::user/eve", "owner"]}, "NotAction": "s3:ListBucket", "Resource": "*",
               "Condition": {"NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"}}}]}
            """,
        ["lifecycle"] = """
            <LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter><And><Prefix>tmp/</Prefix>
            <ObjectSizeGreaterThan>5</ObjectSizeGreaterThan></And></Filter><Expiration><Days>2</Days></Expiration>
            <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays><NewerNoncurrentVersions>1</NewerNoncurrentVersions>
            </NoncurrentVersionExpiration></Rule></LifecycleConfiguration>
            """,
        ["cors"] = """
            <CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>
            """,
        ["object-lock"] = """
            <ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>
            <Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Years>1</Years></DefaultRetention></Rule></ObjectLockConfiguration>
            """,
        ["tagging"] = "<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>",
    };

    [Theory]
    [InlineData("bob", "GetObject", "b/bob/x", "1.2.3.4", true)]
    [InlineData("bob", "GetObject", "b/eve/x", "1.2.3.4", false)]
    [InlineData(null, "GetObject", "b//x", "1.2.3.4", false)]
    [InlineData("eve", "GetObject", "b/eve/x", "10.2.3.4", true)]
    [InlineData("eve", "GetObject", "b/eve/x", "1.2.3.4", false)]
    [InlineData("owner", "PutObject", "b/x", "1.2.3.4", false)]
    [InlineData("owner", "DeleteBucketPolicy", "b", "1.2.3.4", true)]
    public void A_denial_wins_except_that_the_owner_can_repair_the_policy(
        string? user,
        string action,
        string resource,
        string address,
        bool isAllowed
    ) => Assert.Equal(isAllowed, IsAllowed(Parse("policy"), user, action, resource, address));

    [Theory]
    [InlineData("aws:SourceIp", "aws:SourceVpc")]
    [InlineData("NotIpAddress", "IpAddressNear")]
    [InlineData("10.0.0.0/8", "intranet")]
    [InlineData("Condition", "Conditions")]
    [InlineData("s3:ListBucket", "s3:ListBuckets")]
    public void A_policy_that_would_not_be_enforced_is_refused(string valid, string unknown) =>
        Assert.Equal(
            S3Error.MalformedPolicy,
            Assert.Throws<S3Exception>(() => Parse("policy", Documents["policy"].Replace(valid, unknown))).Error
        );

    [Fact]
    public void A_policy_cannot_pretend_to_protect_tagged_objects_from_deletion() =>
        Assert.Throws<S3Exception>(() =>
            Parse(
                "policy",
                """
                {"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "*",
                 "Condition": {"StringEquals": {"s3:ExistingObjectTag/keep": "yes"}}}}
                """
            )
        );

    [Theory]
    [InlineData("10.0.0.0/8", false)]
    [InlineData("0.0.0.0/1", true)]
    [InlineData("2000::/8", true)]
    public void A_policy_for_a_large_network_is_public(string network, bool isPublic) =>
        Assert.Equal(
            isPublic,
            Parse(
                "policy",
                $$"""
                {"Statement": {"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*",
                 "Condition": {"IpAddress": {"aws:SourceIp": "{{network}}"} } } }
                """
            ).Policy!.IsPublic
        );

    [Theory]
    [InlineData("tmp/a", 6, true, 0, 3 * Day, true)]
    [InlineData("tmp/a", 6, true, 0, (3 * Day) - 1, false)]
    [InlineData("tmp/a", 5, true, 0, 9 * Day, false)]
    [InlineData("keep", 6, true, 0, 9 * Day, false)]
    [InlineData("tmp/a", 6, false, 0, 9 * Day, false)]
    [InlineData("tmp/a", 6, false, 1, 5 * Day, false)]
    [InlineData("tmp/a", 6, false, 1, 6 * Day, true)]
    public void A_version_expires_at_the_midnight_after_its_days(
        string key,
        long size,
        bool isLatest,
        int newer,
        long nowMs,
        bool isDue
    ) =>
        Assert.Equal(
            isDue,
            Parse("lifecycle")
                .Lifecycle[0]
                .IsDue(
                    key,
                    new(
                        new()
                        {
                            Size = size,
                            ModifiedMs = 1,
                            NoncurrentMs = 5 * Day,
                        },
                        isLatest,
                        IsOnly: false
                    ),
                    newer,
                    nowMs,
                    Day
                )
        );

    [Theory]
    [InlineData("<Filter>logs/</Filter>")]
    [InlineData("<Filter>logs/<Prefix/></Filter>")]
    [InlineData("<Filter><Prefix><Prefix/></Prefix></Filter>")]
    public void A_filter_that_is_not_understood_does_not_select_the_entire_bucket(string filter) =>
        Assert.Throws<S3Exception>(() =>
            Parse(
                "lifecycle",
                $"<LifecycleConfiguration><Rule><Status>Enabled</Status>{filter}"
                    + "<Expiration><Days>1</Days></Expiration></Rule>"
                    + "</LifecycleConfiguration>"
            )
        );

    [Fact]
    public void A_damaged_document_is_either_valid_or_refused() => AssertValidOrRefused(iterations: 4_000);

    [Fact]
    [Soak]
    public void Many_damaged_documents_are_either_valid_or_refused() => AssertValidOrRefused(iterations: 20_000);

    private static void AssertValidOrRefused(int iterations) =>
        Mutations
            .Pick([.. Documents.Keys])
            .SelectMany(static name => Mutations.Of(Documents[name]).Select(text => (name, text)))
            .Sample(
                static document =>
                    Mutations.RunUnlessRefused(() =>
                        IsAllowed(Parse(document.name, document.text), "bob", "GetObject", "b/x", "1")
                    ),
                iter: iterations
            );

    [Theory]
    [InlineData("<!DOCTYPE a [<!ENTITY b 'bb'><!ENTITY c '&b;&b;'>]><a>&c;</a>", 1)]
    [InlineData("<!DOCTYPE a [<!ENTITY b SYSTEM 'file:///etc/passwd'>]><a>&b;</a>", 1)]
    [InlineData("<a>", 1_000_000)]
    public void An_XML_bomb_is_refused(string text, int repeats) =>
        Assert.Equal(
            S3Error.MalformedXML,
            Assert
                .Throws<S3Exception>(() =>
                    S3Xml.ParseXml(Encoding.UTF8.GetBytes(string.Concat(Enumerable.Repeat(text, repeats))), "a")
                )
                .Error
        );

    [Fact]
    public void A_tag_with_very_many_attributes_is_refused_before_it_takes_memory()
    {
        byte[] document = Encoding.UTF8.GetBytes(
            $"<a{string.Concat(Enumerable.Range(0, 300_000).Select(static i => $" a{i}=''"))}/>"
        );
        long before = GC.GetAllocatedBytesForCurrentThread();
        Assert.Throws<S3Exception>(() => S3Xml.ParseXml(document, "a"));
        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, document.Length);
    }

    [Theory]
    [InlineData("policy", "aws:SourceIp", "aws:NewKey")]
    [InlineData("policy", "{", "[")]
    [InlineData("lifecycle", "Days", "Weeks")]
    [InlineData("cors", "GET", "BREW")]
    [InlineData("object-lock", "Years", "Decades")]
    [InlineData("tagging", "TagSet", "Tags")]
    public void A_stored_document_that_is_invalid_does_not_lock_its_bucket(string name, string valid, string invalid)
    {
        BucketRecord stored = CreateRecord(name, Documents[name].Replace(valid, invalid));
        BucketConfig config = new(stored);
        BucketRecord changed = stored.Clone();
        changed.Documents["ownershipControls"] =
            "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";

        BucketConfig.RequireValidChange(stored, changed);

        Assert.Equal([name], config.Problems.Keys);
        Assert.True(IsAllowed(config, "owner", "GetObject", "b/x", "10.0.0.1"));
        Assert.False(IsAllowed(config, "eve", "GetObject", "b/eve/x", "1.2.3.4"));
    }

    private static bool IsAllowed(BucketConfig config, string? user, string action, string resource, string value)
    {
        Caller caller = user is null ? Caller.Anonymous : Caller.ForUser(user);
        AccessRequest request = new(caller, PolicyActions.S3(action), Arns.S3Prefix + resource, _ => [value]);
        return AccessEvaluator.Decide(request, config.Access) == AccessDecision.Allowed;
    }

    private static BucketRecord CreateRecord(string name, string text) =>
        new()
        {
            Name = "b",
            Owner = "owner",
            Versioning = Versioning.Enabled,
            Documents = { [name] = text },
        };

    /// <summary>Validates a document as the gateway does before it stores it.</summary>
    private static BucketConfig Parse(string name, string? text = null)
    {
        BucketRecord record = CreateRecord(name, text ?? Documents[name]);
        if (name == "policy")
        {
            Policy.Parse(record.Documents[name], PolicyKind.Bucket, record.Name);
        }

        BucketConfig.RequireValidChange(before: null, record);
        return new BucketConfig(record);
    }
}
