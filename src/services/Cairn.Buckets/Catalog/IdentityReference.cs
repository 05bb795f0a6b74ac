using Cairn.Common;

namespace Cairn.Buckets.Catalog;

/// <summary>What can have policies.</summary>
public enum IdentityKind
{
    User,
    Group,
    Role,
}

/// <summary>What a removal does if a user, a group or a role still has policies, access keys or groups.</summary>
public enum Dependents
{
    /// <summary>They are removed in the same transaction.</summary>
    Remove,

    /// <summary>The removal fails with <see cref="S3Error.DeleteConflict"/>, as in the IAM API.</summary>
    Refuse,
}

/// <summary>Names a user, a group or a role.</summary>
public readonly record struct IdentityReference(IdentityKind Kind, ResourceReference Reference)
{
    /// <summary>The word for its kind, such as "user".</summary>
    public string KindName => $"{Kind}".ToLowerInvariant();

    internal string EntryName => $"{KindName}/{Reference.Name}";

    public static IdentityReference Of(IPolicyHolder holder)
    {
        IdentityKind kind = holder switch
        {
            UserRecord => IdentityKind.User,
            GroupRecord => IdentityKind.Group,
            _ => IdentityKind.Role,
        };
        return new IdentityReference(kind, holder.Name);
    }

    /// <summary>Returns a text such as "user 'alice'".</summary>
    public override string ToString() => $"{KindName} '{Reference}'";

    /// <summary>Parses the name of an entry of the catalog, or returns null if it has another kind of record.</summary>
    internal static IdentityReference? FromEntryName(string entryName) =>
        entryName.Split('/') switch
        {
            ["user", string name] => new IdentityReference(IdentityKind.User, name),
            ["group", string name] => new IdentityReference(IdentityKind.Group, name),
            ["role", string name] => new IdentityReference(IdentityKind.Role, name),
            _ => null,
        };
}
