namespace Cairn.Buckets.Policies;

/// <summary>The ARNs of resources and principals. A cluster is one AWS account, and its ARNs leave the account empty.</summary>
public static class Arns
{
    /// <summary>The account ID for tools that need one. In an ARN, it means the same as none.</summary>
    public const string Account = "000000000000";

    public const string S3Prefix = "arn:aws:s3:::";
    public const string IamPrefix = "arn:aws:iam:::";
    public const string StsPrefix = "arn:aws:sts:::";

    /// <summary>Returns the ARN of a bucket, or of an object if the key is not empty.</summary>
    public static string ForS3(string bucket, string key = "") =>
        key.Length == 0 ? S3Prefix + bucket : $"{S3Prefix}{bucket}/{key}";

    /// <summary>Returns the ARN of a user, a group, a role or a policy, which includes its path.</summary>
    public static string ForIam(string type, IamAttributes? iam, string name) =>
        $"{IamPrefix}{type}{GetPath(iam)}{name}";

    /// <summary>Returns the path of a user, a group, a role or a policy. It starts and ends with a slash.</summary>
    public static string GetPath(IamAttributes? iam) => string.IsNullOrEmpty(iam?.Path) ? "/" : iam.Path;

    /// <summary>Removes <see cref="Account"/> from an ARN of IAM or STS. Any other text is returned as it is.</summary>
    public static string Normalize(string arn)
    {
        foreach (string prefix in (ReadOnlySpan<string>)[IamPrefix, StsPrefix])
        {
            string prefixWithAccount = $"{prefix[..^1]}{Account}:";
            if (arn.StartsWith(prefixWithAccount, StringComparison.Ordinal))
            {
                return prefix + arn[prefixWithAccount.Length..];
            }
        }

        return arn;
    }
}
