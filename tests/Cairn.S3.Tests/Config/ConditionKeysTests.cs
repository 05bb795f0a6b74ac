using Cairn.S3.Api;
using Cairn.S3.Config;
using Microsoft.AspNetCore.Http;

namespace Cairn.S3.Tests.Config;

public sealed class ConditionKeysTests
{
    private const string AllowAll = """{"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "*"},""";
    private const string CustomerAlgorithm = "x-amz-server-side-encryption-customer-algorithm";
    private const string SourceAlgorithm = "x-amz-copy-source-server-side-encryption-customer-algorithm";

    [Theory]
    [InlineData($"s3:{CustomerAlgorithm}", "GetObject", "GetObjectAcl")]
    [InlineData($"s3:{CustomerAlgorithm}", "GetObjectVersion", "DeleteObject")]
    [InlineData("s3:x-amz-acl", "PutObject", "GetObject")]
    [InlineData("s3:x-amz-acl", "PutBucketAcl", "PutBucketPolicy")]
    [InlineData("s3:x-amz-grant-read", "PutObjectVersionAcl", "DeleteObject")]
    [InlineData("s3:x-amz-server-side-encryption", "PutObject", "DeleteObject")]
    [InlineData("s3:x-amz-meta-team", "PutObject", "ListBucket")]
    [InlineData("s3:if-match", "DeleteObject", "ListBucket")]
    public void A_request_supplies_a_key_only_to_the_actions_that_have_it(string key, string action, string otherAction)
    {
        string allowOnly = CreateStatement("Allow", "s3:*", "StringEquals", key);
        Assert.True(IsAllowed(allowOnly, action, key));
        Assert.False(IsAllowed(allowOnly, otherAction, key));

        string denyOthers = AllowAll + CreateStatement("Deny", "s3:*", "StringNotEquals", key);
        Assert.True(IsAllowed(denyOthers, action, key));
        Assert.False(IsAllowed(denyOthers, otherAction, key));
        Assert.False(IsAllowed(AllowAll + CreateStatement("Deny", "s3:*", "StringEquals", key), action, key));
    }

    [Theory]
    [InlineData("aws:Referer")]
    [InlineData("s3:x-amz-content-sha256")]
    public void Some_keys_exist_for_every_action(string key) =>
        Assert.True(IsAllowed(CreateStatement("Allow", "s3:*", "StringEquals", key), "GetBucketLocation", key));

    /// <summary>The fields of a POST form become headers, but a form never copies.</summary>
    [Fact]
    public void Only_an_actual_copy_has_a_source()
    {
        const string Key = "s3:x-amz-copy-source";
        Assert.False(IsAllowed(CreateStatement("Allow", "s3:PutObject", "StringEquals", Key), "PutObject", Key));
    }

    [Theory]
    [InlineData("s3:GetObject", "s3:prefix", S3Error.MalformedPolicy)]
    [InlineData("s3:Delete*", "s3:x-amz-acl", S3Error.MalformedPolicy)]
    [InlineData("s3:list*", "s3:prefix", null)]
    [InlineData("*", "s3:x-amz-acl", null)]
    public void A_new_policy_is_refused_if_no_action_of_a_statement_has_its_key(
        string action,
        string key,
        S3Error? expected
    )
    {
        string json = $"{{\"Statement\": {CreateStatement("Deny", action, "StringEquals", key)}}}";
        var refusal = (S3Exception?)Record.Exception(() => Policy.Parse(json, PolicyKind.Bucket, "b"));
        Assert.Equal(expected, refusal?.Error);
    }

    [Theory]
    [InlineData("arn:aws:iam::a*:root", S3Error.MalformedPolicy)]
    [InlineData("arn:aws:iam:::user/al?ce", S3Error.MalformedPolicy)]
    [InlineData("arn:aws:iam::alice:root", null)]
    [InlineData("*", null)]
    public void A_new_policy_is_refused_if_a_principal_contains_a_wildcard(string principal, S3Error? expected)
    {
        string statement = $$"""{"Effect": "Deny", "Principal": "{{principal}}", "Action": "s3:*", "Resource": "*"}""";
        string json = $"{{\"Statement\": {statement}}}";

        var refusal = (S3Exception?)Record.Exception(() => Policy.Parse(json, PolicyKind.Bucket, "b"));

        Assert.Equal(expected, refusal?.Error);
    }

    [Theory]
    [InlineData("\"\"")]
    [InlineData("\"arn:aws:iam:::root\"")]
    [InlineData("\"arn:aws:iam:::user/\"")]
    [InlineData("[]")]
    public void A_new_policy_is_refused_if_a_principal_is_empty(string principals)
    {
        string statement =
            $$"""{"Effect": "Deny", "Principal": {"AWS": {{principals}} }, "Action": "s3:*", "Resource": "*"}""";
        string json = $"{{\"Statement\": {statement}}}";

        S3Exception refusal = Assert.Throws<S3Exception>(() => Policy.Parse(json, PolicyKind.Bucket, "b"));

        Assert.Equal(S3Error.MalformedPolicy, refusal.Error);
    }

    [Theory]
    [InlineData("x-amz-copy-source", "x-amz-copy-source", true, true)]
    [InlineData("x-amz-copy-source", "x-amz-copy-source", false, false)]
    [InlineData(SourceAlgorithm, SourceAlgorithm, true, true)]
    [InlineData(SourceAlgorithm, SourceAlgorithm, false, false)]
    [InlineData(CustomerAlgorithm, SourceAlgorithm, true, true)]
    [InlineData(CustomerAlgorithm, CustomerAlgorithm, true, false)]
    public void A_read_has_only_the_headers_that_it_uses(string key, string header, bool isCopy, bool hasKey)
    {
        using S3Call call = CreateCall(CreateStatement("Allow", "s3:GetObject", "StringEquals", $"s3:{key}"), header);
        if (isCopy)
        {
            call.PolicyContext.Values["s3:x-amz-copy-source"] = "1";
        }

        Assert.Equal(hasKey, S3Authorizer.IsAllowed(call, "GetObject"));
    }

    [Fact]
    public async Task The_tags_and_the_ACL_of_an_upload_are_authorized_with_its_keys()
    {
        string deny = CreateStatement("Deny", "s3:PutObject*", "StringNotEquals", "s3:x-amz-meta-team");
        using S3Call call = CreateCall(AllowAll + deny, "x-amz-meta-team");
        call.Request.Headers["x-amz-tagging"] = "a=b";
        call.Request.Headers["x-amz-acl"] = "private";
        Assert.False(S3Authorizer.IsAllowed(call, "PutObjectTagging"));

        ObjectRecord created = await ObjectAttributes.FromRequestAsync(call);

        Assert.Single(created.Tags);
    }

    [Theory]
    [InlineData("prefix")]
    [InlineData("Prefix")]
    [InlineData("delimiter")]
    [InlineData("max-keys")]
    public async Task Only_an_actual_listing_has_its_parameters(string name)
    {
        string deny = CreateStatement("Deny", "s3:*", "StringEquals", $"s3:{name}");
        Func<S3Call, Task>[] listings = [ListingApi.ListObjectsAsync, ListingApi.ListVersionsAsync];
        foreach (Func<S3Call, Task> list in listings)
        {
            using S3Call call = CreateCall(AllowAll + deny, name.ToLowerInvariant());
            Assert.True(S3Authorizer.IsAllowed(call, "ListBucket"));

            S3Exception refusal = await Assert.ThrowsAsync<S3Exception>(() => list(call));

            Assert.Equal(S3Error.AccessDenied, refusal.Error);
            Assert.True(S3Authorizer.IsAllowed(call, "GetObject"));
            Assert.Equal(name == "max-keys", S3Authorizer.IsAllowed(call, "ListBucketMultipartUploads"));
        }
    }

    private static string CreateStatement(string effect, string action, string comparison, string key) =>
        $$"""
            {"Effect": "{{effect}}", "Principal": "*", "Action": "{{action}}", "Resource": "*",
             "Condition": {"{{comparison}}": {"{{key}}": "1"} } }
            """;

    /// <summary>
    /// Decides an anonymous request that has the value "1" for the key, both as a parameter and as a header.
    /// </summary>
    private static bool IsAllowed(string statements, string action, string key)
    {
        using S3Call call = CreateCall(statements, key.Split(':')[1].ToLowerInvariant());
        return S3Authorizer.IsAllowed(call, action);
    }

    private static S3Call CreateCall(string statements, string name)
    {
        S3Request request = new("GET", $"/b/k?{name}=1", new() { [name] = "1" }, []);
        BucketConfig config = new(
            new()
            {
                Name = "b",
                Owner = "owner",
                Documents = { ["policy"] = $"{{\"Statement\": [{statements}]}}" },
            }
        );
        S3Call call = new(new DefaultHttpContext(), request, gateway: null!);

        // Opening the bucket would need a cluster.
        typeof(S3Call).GetProperty(nameof(S3Call.Config))!.SetValue(call, config);
        return call;
    }
}
