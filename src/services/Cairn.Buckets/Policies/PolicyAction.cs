namespace Cairn.Buckets.Policies;

/// <summary>The kind of ARN that an action is authorized against.</summary>
public enum ResourceKind
{
    /// <summary>None in particular. The action is authorized against <see cref="PolicyActions.AllBuckets"/>.</summary>
    AllBuckets,

    Bucket,
    Object,

    /// <summary>A user, a group, a role, a policy or an identity provider.</summary>
    Iam,
}

/// <summary>An action that a policy can name.</summary>
/// <param name="Name">With its service, such as s3:GetObject.</param>
/// <param name="Index">Its position in <see cref="PolicyActions.All"/>.</param>
/// <param name="Permission">The permission in an ACL that allows it, if there is one.</param>
public sealed record PolicyAction(string Name, int Index, ResourceKind Resource, AclPermission? Permission)
{
    public bool IsOfS3 => Resource != ResourceKind.Iam;

    public bool ManagesBucketPolicy => Name is "s3:GetBucketPolicy" or "s3:PutBucketPolicy" or "s3:DeleteBucketPolicy";
}

/// <summary>What the headers of an upload or of a bucket's creation ask for besides that action.</summary>
[Flags]
public enum CreationOptions
{
    None = 0,
    Tags = 1,

    /// <summary>An ACL that names nobody but the owners of the bucket and of the object.</summary>
    PrivateAcl = 2,

    SharedAcl = 4,
    Retention = 8,
    LegalHold = 16,
    ObjectLock = 32,
    Ownership = 64,
}

/// <summary>A further action that a header needs.</summary>
/// <param name="Permission">The permission in an ACL that allows it together with the main action, if there is one.</param>
/// <param name="NeedsAllow">False if it suffices that the action is not denied.</param>
public sealed record FurtherAction(
    PolicyAction Main,
    CreationOptions Option,
    PolicyAction Action,
    AclPermission? Permission = null,
    bool NeedsAllow = true
);
