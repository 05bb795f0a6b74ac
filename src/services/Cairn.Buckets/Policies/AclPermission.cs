namespace Cairn.Buckets.Policies;

/// <summary>A permission in the ACL of a bucket or of an object.</summary>
/// <remarks>Source: Amazon S3 User Guide, "Access control list (ACL) overview".</remarks>
public sealed record AclPermission(string Name, bool IsOfObject)
{
    public const string Read = "READ";
    public const string Write = "WRITE";
    public const string ReadAcl = "READ_ACP";
    public const string WriteAcl = "WRITE_ACP";
    public const string FullControl = "FULL_CONTROL";

    public const string GroupPrefix = "http://acs.amazonaws.com/groups/";
    public const string AllUsers = GroupPrefix + "global/AllUsers";
    public const string AuthenticatedUsers = GroupPrefix + "global/AuthenticatedUsers";

    public static readonly AclPermission ReadBucket = new(Read, IsOfObject: false);
    public static readonly AclPermission WriteBucket = new(Write, IsOfObject: false);
    public static readonly AclPermission ReadBucketAcl = new(ReadAcl, IsOfObject: false);
    public static readonly AclPermission WriteBucketAcl = new(WriteAcl, IsOfObject: false);
    public static readonly AclPermission ReadObject = new(Read, IsOfObject: true);
    public static readonly AclPermission ReadObjectAcl = new(ReadAcl, IsOfObject: true);
    public static readonly AclPermission WriteObjectAcl = new(WriteAcl, IsOfObject: true);

    /// <summary>Whether any of the grants gives this permission to a caller.</summary>
    /// <param name="grants">Pairs of a grantee, which is a user's name or a group's URI, and a permission.</param>
    public bool IsGranted(IEnumerable<Pair> grants, Caller caller, bool ignorePublic)
    {
        foreach (Pair grant in grants)
        {
            bool hasPermission = grant.Value == Name || grant.Value == FullControl;
            if (hasPermission && Includes(grant.Name, caller, ignorePublic))
            {
                return true;
            }
        }

        return false;
    }

    private static bool Includes(string grantee, Caller caller, bool ignorePublic)
    {
        if (grantee == caller.Name)
        {
            return caller.HasOwnerRights;
        }

        if (ignorePublic)
        {
            return false;
        }

        return grantee == AllUsers || (grantee == AuthenticatedUsers && caller.Name is not null);
    }
}
