using Cairn.Common;

namespace Cairn.Admin.S3;

/// <summary>The limits of a new access key. A key never has more rights than its user.</summary>
public sealed record S3KeyOptions
{
    /// <summary>An access key and its secret from another system, or null to generate them.</summary>
    public (string AccessKey, string SecretKey)? Existing { get; init; }

    /// <summary>Whether an existing secret may have only 8 to 15 characters, as in MinIO.</summary>
    public bool AllowsShortSecret { get; init; }

    /// <summary>The buckets whose objects the key can use, or none for all. It cannot change their configuration.</summary>
    public IReadOnlyList<string> Buckets { get; init; } = [];

    /// <summary>What the keys of those objects must start with, or null. It needs <see cref="Buckets"/>.</summary>
    public string? Prefix { get; init; }

    /// <summary>Whether the key can only list and read objects.</summary>
    public bool IsReadOnly { get; init; }

    /// <summary>A policy that must allow each request too, or null. It excludes the other restrictions.</summary>
    public string? Policy { get; init; }

    /// <summary>The time from now after which the key expires, or null for never.</summary>
    public TimeSpan? Lifetime { get; init; }
}

/// <summary>What a new user gets besides its attributes.</summary>
public sealed record S3UserCreation
{
    /// <summary>Its first access key, or null for none.</summary>
    public S3KeyOptions? Key { get; init; } = new();

    /// <summary>The stored or built-in policies to attach.</summary>
    public IReadOnlyList<string> Policies { get; init; } = [];

    /// <summary>The groups to which it is added.</summary>
    public IReadOnlyList<string> Groups { get; init; } = [];

    /// <summary>Whether to accept the name of a removed user, whose rights in ACLs and policies the new one gets.</summary>
    public bool ReusesName { get; init; }
}

/// <summary>An access key without its secret.</summary>
/// <param name="State">"active", "disabled", "expired" or "revoked".</param>
/// <param name="Summary">A few words on its restriction, or empty.</param>
/// <param name="Restriction">A policy that must allow each request too, or null.</param>
/// <param name="Created">Null if release 0.1 created it.</param>
/// <param name="CreatedBy">The access key that has created it through the IAM API, or null.</param>
public sealed record S3AccessKey(
    string Id,
    string User,
    string State,
    string Summary,
    string? Restriction,
    DateTimeOffset? Expires,
    DateTimeOffset? Created,
    string? CreatedBy
);

/// <summary>A policy that applies to a user, a group or a role.</summary>
/// <param name="Group">The group through which a user has it, or null.</param>
/// <param name="Document">Null if an attached policy does not exist, which denies everything.</param>
public sealed record S3AppliedPolicy(string Name, bool IsInline, string? Group, string? Document);

/// <summary>A user, a group or a role, with everything that gives it rights.</summary>
/// <param name="Kind">"user", "group" or "role".</param>
/// <param name="Policies">Its inline and attached policies.</param>
public sealed record S3Identity(string Kind, string Name, IReadOnlyList<S3AppliedPolicy> Policies)
{
    /// <summary>Whether a user may do only what policies allow, rather than also create and use its own buckets.</summary>
    public bool IsPolicyOnly { get; init; }

    /// <summary>Whether a user's keys and buckets are blocked.</summary>
    public bool IsSuspended { get; init; }

    /// <summary>The groups of a user.</summary>
    public IReadOnlyList<string> Groups { get; init; } = [];

    /// <summary>Those of the groups that do not exist. Each of them denies everything.</summary>
    public IReadOnlyList<string> MissingGroups { get; init; } = [];

    /// <summary>The members of a group.</summary>
    public IReadOnlyList<string> Members { get; init; } = [];

    /// <summary>The access keys of a user.</summary>
    public IReadOnlyList<S3AccessKey> Keys { get; init; } = [];

    /// <summary>The settings of a role, and otherwise null.</summary>
    public S3RoleDetails? Role { get; init; }

    /// <summary>Describes it for people. A thief may have written any of the texts, so they are escaped.</summary>
    public IReadOnlyList<string> FormatLines() => S3IdentityText.Format(this);
}

/// <summary>The settings of a role.</summary>
/// <param name="TrustPolicy">The policy that says who may assume it.</param>
/// <param name="BucketOwner">The user who owns the buckets that its sessions create, or null if they cannot create any.</param>
/// <param name="RevokedBefore">The sessions that were issued up to this time are revoked. Null if none are.</param>
public sealed record S3RoleDetails(
    string TrustPolicy,
    int MaxSessionSeconds,
    string? BucketOwner,
    DateTimeOffset? RevokedBefore
);

/// <summary>The settings of a role to set. Null or empty leaves one as it is.</summary>
public sealed record S3RoleSettings
{
    /// <summary>The policy that says who may assume the role. It excludes the other ways to say that.</summary>
    public string? TrustPolicy { get; init; }

    /// <summary>The users who may assume the role.</summary>
    public IReadOnlyList<string> TrustedUsers { get; init; } = [];

    /// <summary>The name or the issuer of an identity provider whose <see cref="Subjects"/> may assume the role.</summary>
    public string? TrustedProvider { get; init; }

    /// <summary>Values of the claim sub, in which * and ? are wildcards.</summary>
    public IReadOnlyList<string> Subjects { get; init; } = [];

    /// <summary>The longest duration of a session, from 1 to 12 hours. Initially it is 1 hour.</summary>
    public TimeSpan? MaxSession { get; init; }

    /// <summary>The user who owns the buckets that its sessions create. With an empty text, they cannot create any.</summary>
    public string? BucketOwner { get; init; }
}

/// <summary>A stored or built-in policy.</summary>
/// <param name="AttachedTo">The identities that have it, such as "user/alice".</param>
public sealed record S3StoredPolicy(
    string Name,
    bool IsBuiltIn,
    int Version,
    string Document,
    IReadOnlyList<string> AttachedTo
)
{
    /// <summary>Describes it for people. A thief may have written any of the texts, so they are escaped.</summary>
    public IReadOnlyList<string> FormatLines() => S3IdentityText.Format(this);
}

/// <summary>An OpenID Connect provider whose tokens can be exchanged for the credentials of a role.</summary>
/// <param name="Name">Its issuer without the scheme.</param>
/// <param name="HasKeys">Whether its keys are stored, rather than discovered at the issuer.</param>
/// <param name="HasCa">Whether the discovery trusts CAs of its own, rather than those of the gateway's host.</param>
/// <param name="IsRevoked">Whether it predates a lockout, and is refused.</param>
public sealed record S3Provider(
    string Name,
    string Issuer,
    IReadOnlyList<string> Audiences,
    bool HasKeys,
    bool HasCa,
    bool IsRevoked
);

/// <summary>The settings of an identity provider.</summary>
/// <param name="Audiences">A token must be for one of these. There are 1 to 100.</param>
/// <param name="Keys">A JSON Web Key Set of up to 32 KiB, or null to discover the keys at the issuer.</param>
/// <param name="CaCertificates">The CAs for the discovery in PEM format, or null for those of the gateway's host.</param>
public sealed record S3ProviderSettings(
    IReadOnlyList<string> Audiences,
    string? Keys = null,
    string? CaCertificates = null
);

/// <summary>Everything in the catalog that gives rights, besides the settings of buckets.</summary>
/// <param name="Identities">All users, groups and roles. A user does not repeat the policies of its groups.</param>
public sealed record S3IdentityOverview(
    IReadOnlyList<S3Identity> Identities,
    IReadOnlyList<S3StoredPolicy> Policies,
    IReadOnlyList<S3Provider> Providers
);

/// <summary>Everything that the thief of a gateway's key may have set.</summary>
/// <param name="Buckets">The buckets that a lockout has suspended.</param>
public sealed record S3Review(IReadOnlyList<S3BucketSettings> Buckets, S3IdentityOverview Rights);

/// <summary>A change of rights, as the lines of a description that it has removed and added.</summary>
public sealed record S3RightsChange(string Message, IReadOnlyList<string> Removed, IReadOnlyList<string> Added)
{
    /// <summary>Returns the message, followed by the lines with a minus or a plus sign.</summary>
    public IReadOnlyList<string> FormatLines() =>
        [Message, .. Removed.Select(static line => $"- {line}"), .. Added.Select(static line => $"+ {line}")];

    /// <summary>Compares two descriptions without their headings. Either is empty if its subject did not exist.</summary>
    internal static S3RightsChange Between(string message, IReadOnlyList<string> before, IReadOnlyList<string> after)
    {
        string[] old = [.. before.Skip(1).Select(static line => line.Trim())];
        string[] current = [.. after.Skip(1).Select(static line => line.Trim())];
        return new S3RightsChange(PrintableText.Sanitize(message), [.. old.Except(current)], [.. current.Except(old)]);
    }
}
