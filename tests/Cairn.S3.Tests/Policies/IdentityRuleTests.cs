using Cairn.Buckets.Catalog;

namespace Cairn.S3.Tests.Policies;

/// <summary>Tests the rules for restricted keys, trust policies and identity providers.</summary>
public sealed class IdentityRuleTests
{
    private const string Provider = """{"Federated": "arn:aws:iam:::oidc-provider/id.example.com/a"}""";

    [Theory]
    [InlineData("a*/", "a*/k", true)]
    [InlineData("a*/", "ab/k", false)]
    [InlineData("${aws:username}/", "alice/k", false)]
    [InlineData("${aws:username}/", "${aws:username}/k", true)]
    public void The_prefix_of_a_key_has_no_wildcards_or_variables(string prefix, string key, bool isAllowed)
    {
        Policy policy = IdentityRules.ParsePolicy(KeyRestrictions.Create(["photos"], prefix, isReadOnly: false));

        Assert.Equal(isAllowed, Allows(policy, PolicyActions.S3("PutObject"), Arns.ForS3("photos", key)));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_restricted_key_can_change_nothing_but_the_objects_of_its_bucket(bool isReadOnly)
    {
        Policy policy = IdentityRules.ParsePolicy(KeyRestrictions.Create(["photos"], prefix: "", isReadOnly));
        string[] expected =
        [
            "s3:AbortMultipartUpload",
            "s3:DeleteObject",
            "s3:DeleteObjectTagging",
            "s3:DeleteObjectVersion",
            "s3:DeleteObjectVersionTagging",
            "s3:PutObject",
            "s3:PutObjectRetention",
            "s3:PutObjectTagging",
            "s3:PutObjectVersionTagging",
        ];

        IEnumerable<string> changes = ListAllowed(policy, "photos")
            .Where(static name => !name.StartsWith("s3:Get", StringComparison.Ordinal))
            .Where(static name => !name.StartsWith("s3:List", StringComparison.Ordinal));

        Assert.Equal(isReadOnly ? [] : expected, changes.Order(StringComparer.Ordinal));
        Assert.Equal(["s3:ListAllMyBuckets"], ListAllowed(policy, "photos2"));
    }

    [Fact]
    public void The_built_in_policies_are_valid() =>
        Assert.All(BuiltInPolicies.All, static policy => IdentityRules.ParsePolicy(policy.Document));

    [Theory]
    [InlineData(Provider, """{"StringEquals": {"id.example.com/a:sub": "x"}}""", null)]
    [InlineData(Provider, """{"StringLike": {"jwt:sub": "team:*"}}""", null)]
    [InlineData(Provider, "{}", "every account")]
    [InlineData(Provider, """{"StringLike": {"id.example.com/a:sub": "*"}}""", "every account")]
    [InlineData(Provider, """{"StringNotEquals": {"id.example.com/a:sub": "x"}}""", "every account")]
    [InlineData(Provider, """{"StringEqualsIfExists": {"id.example.com/a:team": "x"}}""", "every account")]
    [InlineData(Provider, """{"StringEquals": {"id.example.com/a:aud": "cairn"}}""", "every account")]
    [InlineData(Provider, """{"StringEquals": {"jwt:ISS": "https://id.example.com/a"}}""", "every account")]
    [InlineData(Provider, """{"Bool": {"aws:SecureTransport": "true"}}""", "every account")]
    [InlineData(Provider, """{"StringEquals": {"id.example.com/b:sub": "x"}}""", "not a claim")]
    [InlineData("\"*\"", """{"StringEquals": {"jwt:sub": "x"}}""", "every provider")]
    public void A_trust_policy_must_select_accounts_of_its_provider(string principal, string condition, string? problem)
    {
        string json = $$"""
            {"Statement": {"Effect": "Allow", "Action": "sts:AssumeRoleWithWebIdentity",
              "Principal": {{principal}}, "Condition": {{condition}} } }
            """;
        Policy trust = Policy.Parse(json, PolicyKind.Trust);

        Exception? refusal = Record.Exception(() => TrustPolicies.Validate(trust));

        Assert.Equal(problem is null, refusal is null);
        Assert.Contains(problem ?? "", refusal?.Message ?? "", StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("https://id.example.com/a/", "id.example.com/a")]
    [InlineData("http://127.0.0.1:8080", "127.0.0.1:8080")]
    [InlineData("http://id.example.com", null)]
    [InlineData("http://localhost@id.example.com", null)]
    [InlineData("https://id.example.com/?a", null)]
    [InlineData("id.example.com", null)]
    public void An_issuer_needs_https_unless_it_is_local(string issuer, string? name)
    {
        if (name is null)
        {
            Assert.Throws<S3Exception>(() => ProviderRules.GetName(issuer));
        }
        else
        {
            Assert.Equal(name, ProviderRules.GetName(issuer));
        }
    }

    private static IEnumerable<string> ListAllowed(Policy policy, string bucket) =>
        PolicyActions
            .All.Where(action => Allows(policy, action, GetResource(action, bucket)))
            .Select(static action => action.Name);

    private static string GetResource(PolicyAction action, string bucket) =>
        action.Resource switch
        {
            ResourceKind.AllBuckets => PolicyActions.AllBuckets,
            ResourceKind.Bucket => Arns.ForS3(bucket),
            ResourceKind.Object => Arns.ForS3(bucket, "k"),
            _ => $"{Arns.IamPrefix}user/alice",
        };

    private static bool Allows(Policy policy, PolicyAction action, string resource) =>
        policy.Evaluate(new AccessRequest(Caller.ForUser("alice"), action, resource, static _ => []))
        == PolicyEffect.Allow;
}
