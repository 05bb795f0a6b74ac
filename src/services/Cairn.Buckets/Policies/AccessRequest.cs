namespace Cairn.Buckets.Policies;

/// <summary>One action of a caller on one resource.</summary>
/// <param name="Resource">An ARN without an account.</param>
/// <param name="GetValues">
/// Returns the values of a condition key that does not describe the caller, which are none if the request lacks it.
/// </param>
public sealed record AccessRequest(
    Caller Caller,
    PolicyAction Action,
    string Resource,
    Func<string, string[]> GetValues
)
{
    /// <summary>
    /// The action whose header has asked for this one, such as PutObject for PutObjectTagging. The request then has the
    /// condition keys of both.
    /// </summary>
    public PolicyAction? MainAction { get; init; }

    /// <summary>The permission in an ACL that allows the request, if there is one.</summary>
    public AclPermission? Permission { get; init; } = Action.Permission;

    /// <summary>The version that the request is about, if it has been read.</summary>
    public ObjectRecord? Version { get; init; }
}
