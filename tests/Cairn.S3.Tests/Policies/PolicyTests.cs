using System.Text.RegularExpressions;
using CsCheck;

namespace Cairn.S3.Tests.Policies;

public sealed class PolicyTests
{
    private const string Objects = "arn:aws:s3:::b/*";

    [Theory]
    [InlineData("s3:DeleteObject", "arn:aws:s3:::b", "")]
    [InlineData("s3:DeleteObject", "arn:aws:s3:::bb/*", "")]
    [InlineData("s3:DeleteObject", "arn:aws:s3:::b/", "")]
    [InlineData("s3:DeleteObject", "b/*", "")]
    [InlineData("s3:ListBucket", Objects, "")]
    [InlineData("s3:DeleteBucket\", \"s3:DeleteObject", "arn:aws:s3:::b", "")]
    [InlineData("s3:ListAllMyBuckets", "*", "")]
    [InlineData("iam:CreateUser", "*", "")]
    [InlineData("s3:PutObject", Objects, """{"StringEquals": {"s3:ExistingObjectTag/sealed": "on"}}""")]
    [InlineData("s3:DeleteObject*", Objects, """{"StringEquals": {"s3:ExistingObjectTag/sealed": "on"}}""")]
    [InlineData("s3:PutObject", Objects, """{"StringEquals": {"s3:x-amz-alc": "public-read"}}""")]
    [InlineData("s3:GetObject", Objects, """{"StringEquals": {"s3:RequestObjectTag/a": "b"}}""")]
    [InlineData("s3:GetObject", Objects, """{"StringEquals": {"s3:VersionId": "null"}}""")]
    [InlineData("s3:PutObject\", \"s3:GetObject", Objects, """{"StringEquals": {"s3:x-amz-acl": "private"}}""")]
    [InlineData("s3:GetObject", Objects, """{"StringEquals": {"aws:SourceIp": "10.0.0.0/8"}}""")]
    [InlineData("s3:GetObject", Objects, """{"IpAddress": {"aws:Referer": "10.0.0.0/8"}}""")]
    [InlineData("s3:GetObject", Objects, """{"StringEqualsNot": {"aws:Referer": "a"}}""")]
    [InlineData("s3:GetObject", "arn:aws:s3:::b/${aws:usernam}", "")]
    public void A_denial_that_can_never_apply_is_refused(string action, string resource, string condition)
    {
        string json = CreateJson("Deny", action, resource, condition);

        Assert.Throws<S3Exception>(() => Policy.Parse(json, PolicyKind.Bucket, "b"));
        Assert.Throws<S3Exception>(() => Policy.ParseLeniently(json, PolicyKind.Bucket, "b"));
    }

    [Theory]
    [InlineData("s3:*", "*", """{"Bool": {"aws:SecureTransport": false}}""")]
    [InlineData("s3:*", "arn:aws:s3:::b", "")]
    [InlineData("s3:DeleteObject\", \"s3:DeleteBucket", "arn:aws:s3:::b*", "")]
    [InlineData("s3:Get*", "arn:aws:s3:::*/${aws:username}/*", "")]
    [InlineData("s3:*", Objects, """{"StringEquals": {"s3:ExistingObjectTag/secret": "yes"}}""")]
    [InlineData("s3:PutObject", Objects, """{"Null": {"s3:x-amz-server-side-encryption": "true"}}""")]
    public void A_denial_that_can_apply_is_accepted(string action, string resource, string condition) =>
        Assert.Null(Policy.Parse(CreateJson("Deny", action, resource, condition), PolicyKind.Bucket, "b").Problem);

    [Fact]
    public void Only_the_legacy_defaults_accept_an_Allow_that_can_never_apply()
    {
        string json = CreateJson("Allow", "s3:PutObject", "arn:aws:s3:::b", condition: "");

        Assert.Throws<S3Exception>(() => Policy.Parse(json, PolicyKind.Bucket, "b"));
        Assert.Null(Policy.ParseLeniently(json, PolicyKind.Bucket, "b").Problem);
    }

    [Theory]
    [InlineData("*a", 200)]
    [InlineData("*a????????", 20)]
    [InlineData("${aws:username}", 200)]
    public void A_policy_that_needs_too_many_searches_is_refused(string part, int count)
    {
        string resource = "arn:aws:s3:::b/" + string.Concat(Enumerable.Repeat(part, count));
        string json = CreateJson("Allow", "s3:GetObject", resource, condition: "");

        Assert.Throws<S3Exception>(() => Policy.Parse(json, PolicyKind.Bucket, "b"));
        Assert.Equal(0, Policy.Load(json, PolicyKind.Bucket).Searches);
    }

    [Fact]
    public void A_policy_with_thousands_of_short_values_is_refused()
    {
        string values = string.Join(',', Enumerable.Repeat("1", 5000));
        string json = CreateJson(
            "Allow",
            "s3:GetObject",
            Objects,
            $$"""{"StringEquals": {"aws:Referer": [{{values}}]} }"""
        );

        Assert.Throws<S3Exception>(() => Policy.Parse(json, PolicyKind.Bucket, "b"));
    }

    [Fact]
    public void A_date_with_a_long_fraction_does_not_escape_a_denial()
    {
        const string Condition = """{"DateGreaterThan": {"s3:object-lock-retain-until-date": "2028-01-01"}}""";
        Policy policy = Policy.Parse(CreateJson("Deny", "s3:PutObject", Objects, Condition), PolicyKind.Bucket, "b");
        string[] date = ["2099-01-01T00:00:00.000000000Z"];
        AccessRequest request = new(Caller.Anonymous, PolicyActions.S3("PutObject"), Arns.ForS3("b", "k"), _ => date);

        Assert.Equal(PolicyEffect.Deny, policy.Evaluate(request));
    }

    [Fact]
    public void A_pattern_matches_what_its_regular_expression_does() =>
        Gen.Select(Gen.String[Gen.Char["ab*?"], 0, 8], Gen.String[Gen.Char["ab*"], 0, 10])
            .Sample(
                static (pattern, text) =>
                {
                    string expression = $"^{pattern.Replace('?', '.').Replace("*", ".*")}$";
                    return WildcardPattern.Parse(pattern).Matches(text, Caller.Anonymous)
                        == Regex.IsMatch(text, expression);
                },
                iter: 3000
            );

    [Fact]
    public void A_wildcard_in_a_claim_stands_for_itself()
    {
        Caller caller = Caller.Anonymous with { Attributes = Caller.CreateAttributes(("jwt:sub", "*")) };
        WildcardPattern pattern = WildcardPattern.Parse("home/${jwt:sub}/*");

        Assert.False(pattern.Matches("home/alice/x", caller));
        Assert.True(pattern.Matches("home/*/x", caller));
    }

    [Theory]
    [InlineData(true, null, null, null, AccessDecision.Allowed)]
    [InlineData(false, null, null, null, AccessDecision.NotAllowed)]
    [InlineData(false, "Allow", null, null, AccessDecision.Allowed)]
    [InlineData(false, null, null, "Allow", AccessDecision.Allowed)]
    [InlineData(false, null, "Allow", null, AccessDecision.NotAllowed)]
    [InlineData(true, "Deny", null, "Allow", AccessDecision.Denied)]
    [InlineData(true, "Allow", null, "Deny", AccessDecision.Denied)]
    [InlineData(true, "Allow", "Other", "Allow", AccessDecision.Denied)]
    public void A_denial_or_a_restriction_overrides_every_source_of_rights(
        bool hasOwnerRights,
        string? identity,
        string? restriction,
        string? bucketPolicy,
        AccessDecision expected
    )
    {
        Caller caller = Caller.ForUser("owner") with
        {
            HasOwnerRights = hasOwnerRights,
            Policies = CreateIdentityPolicies(identity),
            Restrictions = CreateIdentityPolicies(restriction),
        };
        Policy? policy = bucketPolicy is null
            ? null
            : Policy.Parse(CreateJson(bucketPolicy, "s3:GetObject", Objects, condition: ""), PolicyKind.Bucket, "b");
        BucketAccess bucket = new("owner", [new Pair { Name = "owner", Value = AclPermission.FullControl }], policy);
        AccessRequest request = new(caller, PolicyActions.S3("GetObject"), Arns.ForS3("b", "k"), static _ => []);

        Assert.Equal(expected, AccessEvaluator.Decide(request, bucket));
    }

    /// <param name="effect">Allow or Deny for reading objects, Other for a policy on writes, or null for none.</param>
    private static Policy[] CreateIdentityPolicies(string? effect)
    {
        if (effect is null)
        {
            return [];
        }

        string json =
            effect == "Other"
                ? CreateJson("Allow", "s3:PutObject", Objects, condition: "")
                : CreateJson(effect, "s3:GetObject", Objects, condition: "");
        return [Policy.Parse(json.Replace("\"Principal\": \"*\",", ""), PolicyKind.Identity)];
    }

    private static string CreateJson(string effect, string action, string resource, string condition) =>
        $$"""
            {"Statement": {"Effect": "{{effect}}", "Principal": "*", "Action": ["{{action}}"], "Resource": "{{resource}}",
             "Condition": {{(condition == "" ? "{}" : condition)}} } }
            """;
}
