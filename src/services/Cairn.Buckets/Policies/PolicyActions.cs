using System.Collections.Frozen;

namespace Cairn.Buckets.Policies;

/// <summary>
/// The table of actions: the resource of each, the permission in an ACL that allows it, and the further actions that its
/// headers need. <see cref="ConditionKeys"/> has their condition keys.
/// </summary>
/// <remarks>
/// Source: Service Authorization Reference, "Actions, resources, and condition keys for Amazon S3", and Amazon S3 User
/// Guide, "Required permissions for Amazon S3 API operations".
/// </remarks>
public static class PolicyActions
{
    /// <summary>The resource of s3:ListAllMyBuckets.</summary>
    public const string AllBuckets = Arns.S3Prefix + "*";

    public static readonly IReadOnlyList<PolicyAction> All = CreateTable();

    private static readonly FrozenDictionary<string, PolicyAction> ByName = All.ToFrozenDictionary(static action =>
        action.Name
    );

    private static readonly FrozenDictionary<string, PolicyAction> ByS3Name = All.Where(static action => action.IsOfS3)
        .ToFrozenDictionary(static action => action.Name["s3:".Length..]);

    private static readonly FurtherAction[] FurtherActions =
    [
        new(S3("PutObject"), CreationOptions.Tags, S3("PutObjectTagging"), AclPermission.WriteBucket),
        new(S3("PutObject"), CreationOptions.SharedAcl, S3("PutObjectAcl"), AclPermission.WriteBucket),
        new(S3("PutObject"), CreationOptions.PrivateAcl, S3("PutObjectAcl"), NeedsAllow: false),
        new(S3("PutObject"), CreationOptions.Retention, S3("PutObjectRetention")),
        new(S3("PutObject"), CreationOptions.LegalHold, S3("PutObjectLegalHold")),
        new(S3("CreateBucket"), CreationOptions.SharedAcl, S3("PutBucketAcl")),
        new(S3("CreateBucket"), CreationOptions.ObjectLock, S3("PutBucketObjectLockConfiguration")),
        new(S3("CreateBucket"), CreationOptions.ObjectLock, S3("PutBucketVersioning")),
        new(S3("CreateBucket"), CreationOptions.Ownership, S3("PutBucketOwnershipControls")),
    ];

    /// <summary>Returns the action that has a full name, such as iam:CreateUser.</summary>
    public static PolicyAction Get(string name) => ByName[name];

    /// <summary>Returns an action of S3 by its name without the service, such as GetObject.</summary>
    public static PolicyAction S3(string name) => ByS3Name[name];

    /// <summary>Lists the further actions that the headers of a request for an action need.</summary>
    public static IEnumerable<FurtherAction> GetFurtherActions(PolicyAction main, CreationOptions options) =>
        FurtherActions.Where(further => further.Main == main && options.HasFlag(further.Option));

    private static List<PolicyAction> CreateTable()
    {
        List<PolicyAction> table = [];
        AddS3(table, ResourceKind.AllBuckets, permission: null, "ListAllMyBuckets");
        AddBucketActions(table);
        AddObjectActions(table);
        AddUnimplementedActions(table);
        foreach (string name in IdentityActions.Names)
        {
            table.Add(new PolicyAction(name, table.Count, ResourceKind.Iam, Permission: null));
        }

        return table;
    }

    private static void AddBucketActions(List<PolicyAction> table)
    {
        const ResourceKind Kind = ResourceKind.Bucket;
        AddS3(table, Kind, AclPermission.ReadBucket, "ListBucket", "ListBucketVersions", "ListBucketMultipartUploads");
        AddS3(table, Kind, AclPermission.ReadBucketAcl, "GetBucketAcl");
        AddS3(table, Kind, AclPermission.WriteBucketAcl, "PutBucketAcl");
        AddS3(
            table,
            Kind,
            permission: null,
            "CreateBucket",
            "DeleteBucket",
            "DeleteBucketPolicy",
            "GetBucketCORS",
            "GetBucketLocation",
            "GetBucketNotification",
            "GetBucketObjectLockConfiguration",
            "GetBucketOwnershipControls",
            "GetBucketPolicy",
            "GetBucketPolicyStatus",
            "GetBucketPublicAccessBlock",
            "GetBucketTagging",
            "GetBucketVersioning",
            "GetEncryptionConfiguration",
            "GetLifecycleConfiguration",
            "PutBucketCORS",
            "PutBucketNotification",
            "PutBucketObjectLockConfiguration",
            "PutBucketOwnershipControls",
            "PutBucketPolicy",
            "PutBucketPublicAccessBlock",
            "PutBucketTagging",
            "PutBucketVersioning",
            "PutEncryptionConfiguration",
            "PutLifecycleConfiguration"
        );
    }

    private static void AddObjectActions(List<PolicyAction> table)
    {
        const ResourceKind Kind = ResourceKind.Object;
        AddS3(table, Kind, AclPermission.WriteBucket, "PutObject", "DeleteObject");
        AddS3(table, Kind, AclPermission.ReadObject, "GetObject", "GetObjectVersion");
        AddS3(table, Kind, AclPermission.ReadObjectAcl, "GetObjectAcl", "GetObjectVersionAcl");
        AddS3(table, Kind, AclPermission.WriteObjectAcl, "PutObjectAcl", "PutObjectVersionAcl");
        AddS3(
            table,
            Kind,
            permission: null,
            "AbortMultipartUpload",
            "BypassGovernanceRetention",
            "DeleteObjectTagging",
            "DeleteObjectVersion",
            "DeleteObjectVersionTagging",
            "GetObjectAttributes",
            "GetObjectLegalHold",
            "GetObjectRetention",
            "GetObjectTagging",
            "GetObjectVersionAttributes",
            "GetObjectVersionTagging",
            "ListMultipartUploadParts",
            "PutObjectLegalHold",
            "PutObjectRetention",
            "PutObjectTagging",
            "PutObjectVersionTagging"
        );
    }

    /// <summary>No request needs these actions, but common policies name them.</summary>
    private static void AddUnimplementedActions(List<PolicyAction> table)
    {
        AddS3(
            table,
            ResourceKind.Bucket,
            permission: null,
            "DeleteBucketWebsite",
            "GetAccelerateConfiguration",
            "GetAnalyticsConfiguration",
            "GetBucketLogging",
            "GetBucketRequestPayment",
            "GetBucketWebsite",
            "GetIntelligentTieringConfiguration",
            "GetInventoryConfiguration",
            "GetMetricsConfiguration",
            "GetReplicationConfiguration",
            "ListenBucketNotification",
            "PutAccelerateConfiguration",
            "PutAnalyticsConfiguration",
            "PutBucketLogging",
            "PutBucketRequestPayment",
            "PutBucketWebsite",
            "PutIntelligentTieringConfiguration",
            "PutInventoryConfiguration",
            "PutMetricsConfiguration",
            "PutReplicationConfiguration"
        );
        AddS3(
            table,
            ResourceKind.Object,
            permission: null,
            "GetObjectTorrent",
            "GetObjectVersionForReplication",
            "GetObjectVersionTorrent",
            "ObjectOwnerOverrideToBucketOwner",
            "ReplicateDelete",
            "ReplicateObject",
            "ReplicateTags",
            "RestoreObject"
        );
    }

    private static void AddS3(
        List<PolicyAction> table,
        ResourceKind resource,
        AclPermission? permission,
        params string[] names
    )
    {
        foreach (string name in names)
        {
            table.Add(new PolicyAction($"s3:{name}", table.Count, resource, permission));
        }
    }
}
