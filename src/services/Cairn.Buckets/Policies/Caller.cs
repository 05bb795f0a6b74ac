using System.Collections.ObjectModel;

namespace Cairn.Buckets.Policies;

/// <summary>Who makes a request, and the policies that belong to that identity and to its credential.</summary>
public sealed record Caller
{
    /// <summary>The condition key that has the ARN of the user or of the role.</summary>
    public const string ArnKey = "aws:PrincipalArn";

    public static readonly Caller Anonymous = new()
    {
        Name = null,
        Attributes = CreateAttributes(("aws:PrincipalType", "Anonymous")),
    };

    /// <summary>The name of a user, role/NAME for all sessions of a role, or null for an anonymous caller.</summary>
    public required string? Name { get; init; }

    /// <summary>
    /// The names by which the Principal of a statement can refer to the caller: the name of a user, role/NAME,
    /// assumed-role/NAME/SESSION or oidc-provider/HOST/PATH.
    /// </summary>
    public IReadOnlyList<string> Principals { get; init; } = [];

    /// <summary>The user who will own the buckets that the caller creates, or null if it cannot create any.</summary>
    public string? BucketOwner { get; init; }

    /// <summary>
    /// Whether the caller needs no policy to create buckets, and to use what it owns or what an ACL grants to it.
    /// </summary>
    public bool HasOwnerRights { get; init; }

    /// <summary>The policies of the user and of its groups, or those of the role. Any of them can allow a request.</summary>
    public IReadOnlyList<Policy> Policies { get; init; } = [];

    /// <summary>
    /// The policies of the access key or of the session. They allow nothing by themselves, but each of them must
    /// allow a request.
    /// </summary>
    public IReadOnlyList<Policy> Restrictions { get; init; } = [];

    /// <summary>
    /// The user whose access key has assumed the role, or null. The variables in the restriction of that key still refer
    /// to this user.
    /// </summary>
    public Caller? AssumedBy { get; init; }

    /// <summary>
    /// The condition keys that describe the caller, such as aws:username or a claim of its token. Only these can be
    /// policy variables. The dictionary must ignore case.
    /// </summary>
    public IReadOnlyDictionary<string, string[]> Attributes { get; init; } = ReadOnlyDictionary<string, string[]>.Empty;

    /// <summary>Returns a user who has owner rights and no policies.</summary>
    public static Caller ForUser(string name, IamAttributes? iam = null) =>
        new()
        {
            Name = name,
            Principals = [name],
            BucketOwner = name,
            HasOwnerRights = true,
            Attributes = CreateAttributes(
                ("aws:username", name),
                ("aws:userid", name),
                ("aws:PrincipalType", "User"),
                (ArnKey, Arns.ForIam("user", iam, name))
            ),
        };

    /// <summary>Creates <see cref="Attributes"/> that have one value each.</summary>
    public static Dictionary<string, string[]> CreateAttributes(params ReadOnlySpan<(string Key, string Value)> pairs)
    {
        Dictionary<string, string[]> attributes = new(pairs.Length, StringComparer.OrdinalIgnoreCase);
        foreach ((string key, string value) in pairs)
        {
            attributes[key] = [value];
        }

        return attributes;
    }
}
