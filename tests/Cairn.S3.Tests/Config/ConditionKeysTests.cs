using Cairn.S3.Api;
using Cairn.S3.Config;
using Microsoft.AspNetCore.Http;

namespace Cairn.S3.Tests.Config;

public sealed class ConditionKeysTests
{
    [Theory]
    [InlineData("s3:prefix", "ListBucket", "GetObject")]
    [InlineData("S3:Prefix", "ListBucketVersions", "GetBucketPolicy")]
    [InlineData("s3:delimiter", "ListBucketMultipartUploads", "GetObjectAcl")]
    [InlineData("s3:max-keys", "ListBucket", "ListBucketMultipartUploads")]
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

        const string AllowAll = """{"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "*"},""";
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
    public void A_new_policy_is_refused_if_no_action_of_a_statement_has_its_key(string action, string key, S3Error? expected)
    {
        BucketPolicy stored = new($"{{\"Statement\": {CreateStatement("Deny", action, "StringEquals", key)}}}");
        var refusal = (S3Exception?)Record.Exception(stored.RequireApplicableConditions);
        Assert.Equal(expected, refusal?.Error);
    }

    private static string CreateStatement(string effect, string action, string comparison, string key) => $$"""
        {"Effect": "{{effect}}", "Principal": "*", "Action": "{{action}}", "Resource": "*",
         "Condition": {"{{comparison}}": {"{{key}}": "1"} } }
        """;

    /// <summary>Decides an anonymous request that has the value "1" for the key, both as a parameter and as a header.</summary>
    private static bool IsAllowed(string statements, string action, string key)
    {
        string name = key.Split(':')[1].ToLowerInvariant();
        S3Request request = new("GET", $"/b/k?{name}=1", new() { [name] = "1" }, []);
        BucketConfig config = new(new() { Name = "b", Owner = "owner", Documents = { ["policy"] = $"{{\"Statement\": [{statements}]}}" } });
        using S3Call call = new(new DefaultHttpContext(), request, gateway: null!, view: null!);
        try
        {
            call.Authorize(config, "k", versionId: null, new ObjectRecord(), action, permission: null);
            return true;
        }
        catch (S3Exception e) when (e.Error == S3Error.AccessDenied)
        {
            return false;
        }
    }
}
