using System.Text;
using Cairn.Buckets.Policies;

namespace Cairn.Buckets.Catalog;

/// <summary>The rules and limits for the names, policies and attributes of identities. Each function is pure.</summary>
/// <remarks>No limit is lower than AWS's. Together they keep each record below the size that one operation can write.</remarks>
public static class IdentityRules
{
    public const int MaxUsers = 100_000;
    public const int MaxGroups = 1000;
    public const int MaxRoles = 5000;
    public const int MaxStoredPolicies = 5000;
    public const int MaxProviders = 100;
    public const int MaxGroupsPerUser = 20;
    public const int MaxAttachedPolicies = 20;
    public const int MaxInlinePolicies = 20;

    /// <summary>The limit on all inline policies of one identity together.</summary>
    public const int MaxInlineBytes = 2 * Policy.MaxLength;

    private const int MaxNameLength = 128;
    private const int MaxPathLength = 512;
    private const int MaxDescriptionLength = 1000;
    private const int MaxTags = 50;
    private const int MaxTagNameLength = 128;
    private const int MaxTagValueLength = 256;

    /// <summary>Whether a text can be the name of a group, a role or a policy.</summary>
    public static bool IsValidName(string name) =>
        name.Length is > 0 and <= MaxNameLength
        && name.All(static c => char.IsAsciiLetterOrDigit(c) || "_+=,.@-".Contains(c, StringComparison.Ordinal));

    /// <summary>Parses a new policy, and refuses it if it is too large, or if a statement can never apply.</summary>
    public static Policy ParsePolicy(string document, PolicyKind kind = PolicyKind.Identity)
    {
        RequireWithinLimit(Encoding.UTF8.GetByteCount(document) <= Policy.MaxLength, "A policy can have 20 KiB.");
        return Policy.Parse(document, kind);
    }

    /// <summary>Whether there is any inline or attached policy.</summary>
    public static bool HasPolicies(IdentityPolicies? policies) =>
        policies is not null && policies.Inline.Count + policies.Attached.Count > 0;

    /// <param name="kind">Such as "group".</param>
    public static S3Exception CreateNoSuchEntity(string kind, string name) =>
        new(S3Error.NoSuchEntity, $"The {kind} '{name}' does not exist.");

    internal static void ValidateName(string kind, string name) =>
        Require(
            IsValidName(name),
            $"The {kind} name '{name}' is not 1 to {MaxNameLength} letters, digits and characters from _+=,.@-."
        );

    /// <summary>Validates what a change has set. What it has kept is not checked again, so it can always be removed.</summary>
    /// <param name="before">Null if the identity is new.</param>
    internal static void ValidateChange(IPolicyHolder? before, IPolicyHolder after)
    {
        if (!Equals(before?.Iam, after.Iam))
        {
            ValidateAttributes(after.Iam);
        }

        IdentityPolicies old = before?.Policies ?? new IdentityPolicies();
        IdentityPolicies policies = after.Policies ?? new IdentityPolicies();
        ValidateInline(old, policies);
        ValidateNames("policy", old.Attached, policies.Attached, MaxAttachedPolicies);
        if (after is UserRecord user)
        {
            ValidateNames("group", (before as UserRecord)?.Groups ?? [], user.Groups, MaxGroupsPerUser);
        }
    }

    internal static void ValidateAttributes(IamAttributes? iam)
    {
        if (iam is null)
        {
            return;
        }

        Require(IsValidPath(iam.Path), "A path has up to 512 ASCII characters, and starts and ends with a slash.");
        Require(iam.Description.Length <= MaxDescriptionLength, "A description has up to 1000 characters.");
        RequireWithinLimit(iam.Tags.Count <= MaxTags, $"An identity can have {MaxTags} tags.");
        foreach (Pair tag in iam.Tags)
        {
            bool isValid = tag.Name.Length is > 0 and <= MaxTagNameLength && tag.Value.Length <= MaxTagValueLength;
            Require(isValid, "The key of a tag has 1 to 128 characters, and its value up to 256.");
        }

        Require(iam.Tags.DistinctBy(static tag => tag.Name).Count() == iam.Tags.Count, "Two tags have the same key.");
    }

    internal static void Require(bool isValid, string message)
    {
        if (!isValid)
        {
            throw new S3Exception(S3Error.InvalidArgument, message);
        }
    }

    internal static void RequireWithinLimit(bool isWithinLimit, string message)
    {
        if (!isWithinLimit)
        {
            throw new S3Exception(S3Error.LimitExceeded, message);
        }
    }

    internal static void RequireNew(object? existing, string kind, string name)
    {
        if (existing is not null)
        {
            throw new S3Exception(S3Error.EntityAlreadyExists, $"The {kind} '{name}' already exists.");
        }
    }

    private static bool IsValidPath(string path)
    {
        if (path.Length == 0)
        {
            return true;
        }

        bool isPrintable = !path.AsSpan().ContainsAnyExceptInRange('!', '~');
        return isPrintable && path.Length <= MaxPathLength && path.StartsWith('/') && path.EndsWith('/');
    }

    private static void ValidateInline(IdentityPolicies old, IdentityPolicies policies)
    {
        Pair[] added = [.. policies.Inline.Except(old.Inline)];
        if (added.Length == 0)
        {
            return;
        }

        foreach (Pair policy in added)
        {
            ValidateName("policy", policy.Name);
            ParsePolicy(policy.Value);
        }

        int bytes = policies.Inline.Sum(static policy => Encoding.UTF8.GetByteCount(policy.Value));
        RequireWithinLimit(
            policies.Inline.Count <= MaxInlinePolicies && bytes <= MaxInlineBytes,
            $"An identity can have {MaxInlinePolicies} inline policies, with {MaxInlineBytes >> 10} KiB together."
        );
    }

    private static void ValidateNames(string kind, IEnumerable<string> old, IList<string> names, int maxCount)
    {
        foreach (string name in names.Except(old))
        {
            ValidateName(kind, name);
            RequireWithinLimit(
                names.Count <= maxCount,
                $"The {kind} '{name}' cannot be added, because an identity can have only {maxCount}."
            );
        }
    }
}
