using System.Text.Json.Nodes;

namespace Cairn.Buckets.Policies;

/// <summary>Builds the policies of the access keys that are restricted to some buckets, to a prefix or to reading.</summary>
/// <remarks>
/// None of them allows a change to a configuration or an ACL, IAM, or STS, with which a key could widen its own access.
/// </remarks>
public static class KeyRestrictions
{
    /// <summary>Backup programs read these settings before they use a bucket.</summary>
    private static readonly string[] SettingReads =
    [
        "s3:GetBucketLocation",
        "s3:GetBucketObjectLockConfiguration",
        "s3:GetBucketVersioning",
        "s3:GetEncryptionConfiguration",
    ];

    private static readonly string[] ObjectReads = ["s3:GetObject*", "s3:ListMultipartUploadParts"];

    /// <summary>A retention can only be extended with these, whereas a legal hold could also be removed.</summary>
    private static readonly string[] ObjectWrites =
    [
        "s3:AbortMultipartUpload",
        "s3:DeleteObject*",
        "s3:PutObject",
        "s3:PutObjectRetention",
        "s3:PutObjectTagging",
        "s3:PutObjectVersionTagging",
    ];

    /// <param name="buckets">The names of the buckets, or none for all.</param>
    /// <param name="prefix">What the keys of objects must start with, or empty. It has no wildcards.</param>
    public static string Create(IReadOnlyList<string> buckets, string prefix, bool isReadOnly)
    {
        IReadOnlyList<string> names = buckets.Count > 0 ? buckets : ["*"];
        string keyPattern = string.Concat(prefix.Select(Escape)) + "*";
        string[] bucketArns = [.. names.Select(static name => Arns.ForS3(name))];
        string[] objectArns = [.. names.Select(name => Arns.ForS3(name, keyPattern))];

        JsonObject listing = PolicyJson.Allow(["s3:ListBucket*"], bucketArns);
        if (prefix.Length > 0)
        {
            listing["Condition"] = PolicyJson.CreateLikeCondition("s3:prefix", [keyPattern]);
        }

        string[] objectActions = isReadOnly ? ObjectReads : [.. ObjectReads, .. ObjectWrites];
        return PolicyJson.Format([
            PolicyJson.Allow(["s3:ListAllMyBuckets"], ["*"]),
            PolicyJson.Allow(SettingReads, bucketArns),
            listing,
            PolicyJson.Allow(objectActions, objectArns),
        ]);
    }

    private static string Escape(char c) => c is '*' or '?' or '$' ? $"${{{c}}}" : $"{c}";
}
