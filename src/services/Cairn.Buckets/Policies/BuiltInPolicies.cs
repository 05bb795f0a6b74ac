namespace Cairn.Buckets.Policies;

/// <summary>The policies that every cluster has. They have the names and the rights of MinIO's and of AWS's.</summary>
public static class BuiltInPolicies
{
    private const string AllOfS3 = Arns.S3Prefix + "*";

    /// <summary>The policies, ordered by name. The records are shared, and must not be changed.</summary>
    public static readonly IReadOnlyList<ManagedPolicyRecord> All =
    [
        Create("AmazonS3FullAccess", "*", "s3:*"),
        Create("AmazonS3ReadOnlyAccess", "*", "s3:Get*", "s3:List*"),
        Create("IAMFullAccess", "*", "iam:*"),
        Create("IAMReadOnlyAccess", "*", "iam:Get*", "iam:List*"),
        Create("readonly", AllOfS3, "s3:GetBucketLocation", "s3:GetObject"),
        Create("readwrite", AllOfS3, "s3:*"),
        Create("writeonly", AllOfS3, "s3:PutObject"),
    ];

    private static readonly Dictionary<string, ManagedPolicyRecord> ByName = All.ToDictionary(static policy =>
        policy.Name
    );

    public static ManagedPolicyRecord? Find(string name) => ByName.GetValueOrDefault(name);

    private static ManagedPolicyRecord Create(string name, string resource, params string[] actions) =>
        new()
        {
            Name = name,
            Id = name,
            Version = 1,
            Document = PolicyJson.Format([PolicyJson.Allow(actions, [resource])]),
            Iam = new IamAttributes(),
        };
}
