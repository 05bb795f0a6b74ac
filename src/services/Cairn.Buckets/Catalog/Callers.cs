using System.Runtime.CompilerServices;
using Cairn.Buckets.Policies;

namespace Cairn.Buckets.Catalog;

/// <summary>Collects the policies that apply to a request from the records of the catalog.</summary>
/// <remarks>
/// A parsed policy lives as long as the cached record that contains it, so a request parses nothing. A user without
/// groups and attached policies, whose key is not restricted, gets the same <see cref="Caller"/> every time.
/// </remarks>
public static class Callers
{
    private static readonly ConditionalWeakTable<UserRecord, Caller> Users = [];

    /// <summary>The keys are the inline policies and the records that contain one document.</summary>
    private static readonly ConditionalWeakTable<IMessage, Policy> Parsed = [];

    /// <summary>Returns the caller of a request that is signed with an access key.</summary>
    /// <exception cref="S3Exception">A group or a policy is missing, so it is unknown what it would deny.</exception>
    public static async ValueTask<Caller> ForKeyAsync(
        S3CatalogView view,
        UserRecord user,
        AccessKeyRecord key,
        CancellationToken token
    )
    {
        Caller caller = Users.GetValue(user, CreateCaller);
        if (key.Restriction.Length > 0)
        {
            caller = caller with { Restrictions = [Load(key, key.Restriction, PolicyKind.Identity)] };
        }

        if (user.Groups.Count == 0 && !IdentityRules.HasPolicies(user.Policies))
        {
            return caller;
        }

        List<Policy> policies = [];
        await AddPoliciesAsync(policies, view, user.Policies, token);
        foreach (string name in user.Groups)
        {
            GroupRecord group = await view.FindGroupAsync(name, token) ?? throw CreateMissing("group", name);
            await AddPoliciesAsync(policies, view, group.Policies, token);
        }

        return caller with
        {
            Policies = policies,
        };
    }

    /// <summary>Returns the inline and the attached policies of a user, a group or a role.</summary>
    /// <exception cref="S3Exception">An attached policy is missing, so it is unknown what it would deny.</exception>
    public static async ValueTask<IReadOnlyList<Policy>> GetPoliciesAsync(
        S3CatalogView view,
        IdentityPolicies? policies,
        CancellationToken token
    )
    {
        List<Policy> parsed = [];
        await AddPoliciesAsync(parsed, view, policies, token);
        return parsed;
    }

    public static Policy GetTrustPolicy(RoleRecord role) => Load(role, role.TrustPolicy, PolicyKind.Trust);

    /// <summary>Refuses to continue a request if the policies of its caller have changed since it was authorized.</summary>
    /// <remarks>The error makes clients repeat the request, which the new policies then decide.</remarks>
    public static void RequireSameRights(Caller authorized, Caller current)
    {
        bool isSame =
            authorized.HasOwnerRights == current.HasOwnerRights
            && authorized.BucketOwner == current.BucketOwner
            && HaveSameDocuments(authorized.Policies, current.Policies)
            && HaveSameDocuments(authorized.Restrictions, current.Restrictions);
        if (!isSame)
        {
            throw new S3Exception(S3Error.ServiceUnavailable, "The caller's policies changed during the request.");
        }
    }

    private static bool HaveSameDocuments(IReadOnlyList<Policy> a, IReadOnlyList<Policy> b) =>
        ReferenceEquals(a, b)
        || a.Select(static policy => policy.Document).SequenceEqual(b.Select(static policy => policy.Document));

    private static Caller CreateCaller(UserRecord user) =>
        Caller.ForUser(user.Name, user.Iam) with
        {
            HasOwnerRights = !user.IsPolicyOnly,
        };

    private static async ValueTask AddPoliciesAsync(
        List<Policy> parsed,
        S3CatalogView view,
        IdentityPolicies? policies,
        CancellationToken token
    )
    {
        if (policies is null)
        {
            return;
        }

        foreach (Pair inline in policies.Inline)
        {
            parsed.Add(Load(inline, inline.Value, PolicyKind.Identity));
        }

        foreach (string name in policies.Attached)
        {
            ManagedPolicyRecord stored = await view.FindPolicyAsync(name, token) ?? throw CreateMissing("policy", name);
            parsed.Add(Load(stored, stored.Document, PolicyKind.Identity));
        }
    }

    private static Policy Load(IMessage record, string document, PolicyKind kind) =>
        Parsed.GetOrAdd(record, static (_, source) => Policy.Load(source.document, source.kind), (document, kind));

    private static S3Exception CreateMissing(string kind, string name) =>
        new(
            S3Error.AccessDenied,
            $"The caller's {kind} '{name}' does not exist. An administrator must create it, or remove the reference."
        );
}
