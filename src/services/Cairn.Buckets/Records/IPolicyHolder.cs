namespace Cairn.Buckets.Records;

/// <summary>The record of a user, a group or a role, all of which can have policies.</summary>
public interface IPolicyHolder : IMessage
{
    string Name { get; }

    string Id { get; set; }

    /// <summary>Null if it has none.</summary>
    IdentityPolicies? Policies { get; set; }

    /// <summary>Null for a user of release 0.1.</summary>
    IamAttributes? Iam { get; set; }
}

public sealed partial class UserRecord : IPolicyHolder;

public sealed partial class GroupRecord : IPolicyHolder;

public sealed partial class RoleRecord : IPolicyHolder;
