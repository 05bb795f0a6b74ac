namespace Cairn.Buckets.Policies;

/// <summary>The outcome of an authorization.</summary>
public enum AccessDecision
{
    /// <summary>Nothing allows the request, and nothing forbids it.</summary>
    NotAllowed,

    Allowed,

    /// <summary>A statement denies the request, or it is outside of what its credential is restricted to.</summary>
    Denied,
}

/// <summary>The settings of a bucket that decide who can access it.</summary>
public sealed record BucketAccess(string Owner, IReadOnlyList<Pair> Grants, Policy? Policy)
{
    /// <summary>Whether the policy allows nothing to anyone but the owner, because of RestrictPublicBuckets.</summary>
    public bool RestrictsPolicy { get; init; }

    /// <summary>Whether the bucket's owner owns all objects, and no ACL has any effect.</summary>
    public bool AreAclsDisabled { get; init; }

    public bool IgnoresPublicAcls { get; init; }
}

/// <summary>Makes every decision on access to S3, IAM and STS. It is a pure function of its arguments.</summary>
/// <remarks>
/// The rules are those of AWS for a single account: a denial in any policy wins, each restriction of the credential must
/// allow the request, and then one source of rights suffices. Source: IAM User Guide, "Policy evaluation logic".
/// </remarks>
public static class AccessEvaluator
{
    /// <summary>Decides an action on an existing bucket, or on one of its keys.</summary>
    public static AccessDecision Decide(AccessRequest request, BucketAccess bucket)
    {
        PolicyEffect identity = EvaluateIdentity(request);
        PolicyEffect resource = EvaluateBucketPolicy(request, bucket);
        if (identity == PolicyEffect.Deny || resource == PolicyEffect.Deny)
        {
            return AccessDecision.Denied;
        }

        if (identity == PolicyEffect.Allow || resource == PolicyEffect.Allow)
        {
            return AccessDecision.Allowed;
        }

        return IsAllowedByOwnershipOrAcl(request, bucket) ? AccessDecision.Allowed : AccessDecision.NotAllowed;
    }

    /// <summary>Decides an action whose resource has no policy: creating or listing buckets, and all of IAM.</summary>
    public static AccessDecision Decide(AccessRequest request)
    {
        PolicyEffect identity = EvaluateIdentity(request);
        if (identity == PolicyEffect.Deny)
        {
            return AccessDecision.Denied;
        }

        bool isOwnerRight = request.Caller.HasOwnerRights && request.Action.IsOfS3;
        return identity == PolicyEffect.Allow || isOwnerRight ? AccessDecision.Allowed : AccessDecision.NotAllowed;
    }

    /// <summary>
    /// Whether a Deny applies. Unlike <see cref="AccessDecision.Denied"/>, this excludes a restriction that merely does
    /// not mention the action.
    /// </summary>
    /// <param name="bucket">Null if the action is not on an existing bucket.</param>
    public static bool IsExplicitlyDenied(AccessRequest request, BucketAccess? bucket)
    {
        IEnumerable<PolicyEffect> ofPolicies = request.Caller.Policies.Select(policy => policy.Evaluate(request));
        IEnumerable<PolicyEffect> ofRestrictions = request.Caller.Restrictions.Select(restriction =>
            EvaluateRestriction(restriction, request)
        );
        if (ofPolicies.Concat(ofRestrictions).Contains(PolicyEffect.Deny))
        {
            return true;
        }

        return bucket is not null && EvaluateBucketPolicy(request, bucket) == PolicyEffect.Deny;
    }

    /// <summary>Decides whether a caller may assume a role. Its own policies alone can never allow that.</summary>
    public static AccessDecision DecideTrust(AccessRequest request, Policy trustPolicy)
    {
        PolicyEffect identity = EvaluateIdentity(request);
        PolicyEffect trust = trustPolicy.Evaluate(request);
        if (identity == PolicyEffect.Deny || trust == PolicyEffect.Deny)
        {
            return AccessDecision.Denied;
        }

        bool isDelegated = trust == PolicyEffect.Delegate && identity == PolicyEffect.Allow;
        return trust == PolicyEffect.Allow || isDelegated ? AccessDecision.Allowed : AccessDecision.NotAllowed;
    }

    private static PolicyEffect EvaluateIdentity(AccessRequest request)
    {
        IReadOnlyList<Policy> restrictions = request.Caller.Restrictions;
        for (int i = 0; i < restrictions.Count; i++)
        {
            if (EvaluateRestriction(restrictions[i], request) != PolicyEffect.Allow)
            {
                return PolicyEffect.Deny;
            }
        }

        IReadOnlyList<Policy> policies = request.Caller.Policies;
        PolicyEffect strongest = PolicyEffect.None;
        for (int i = 0; i < policies.Count; i++)
        {
            PolicyEffect effect = policies[i].Evaluate(request);
            strongest = effect > strongest ? effect : strongest;
        }

        return strongest;
    }

    private static PolicyEffect EvaluateRestriction(Policy restriction, AccessRequest request)
    {
        Caller? user = request.Caller.AssumedBy;
        if (user is not null && user.Restrictions.Contains(restriction))
        {
            return restriction.Evaluate(request with { Caller = user });
        }

        return restriction.Evaluate(request);
    }

    private static PolicyEffect EvaluateBucketPolicy(AccessRequest request, BucketAccess bucket)
    {
        if (bucket.Policy is null)
        {
            return PolicyEffect.None;
        }

        // No policy can lock out the owner, who can always replace it.
        bool isOwner = request.Caller.Name == bucket.Owner;
        if (isOwner && request.Action.ManagesBucketPolicy)
        {
            return PolicyEffect.None;
        }

        PolicyEffect effect = isOwner ? bucket.Policy.EvaluateReadable(request) : bucket.Policy.Evaluate(request);
        if (effect == PolicyEffect.Allow && bucket.RestrictsPolicy && !isOwner)
        {
            return PolicyEffect.None;
        }

        return effect;
    }

    private static bool IsAllowedByOwnershipOrAcl(AccessRequest request, BucketAccess bucket)
    {
        // An action that no permission in an object's ACL covers is up to the owner of the bucket.
        bool isUpToObject = request.Permission is { IsOfObject: true } && !bucket.AreAclsDisabled;
        ObjectRecord? version = isUpToObject ? request.Version : null;
        string owner = version?.Owner ?? bucket.Owner;
        if (request.Caller.HasOwnerRights && request.Caller.Name == owner)
        {
            return true;
        }

        if (request.Permission is null || bucket.AreAclsDisabled)
        {
            return false;
        }

        IEnumerable<Pair> grants = isUpToObject ? version?.Grants ?? [] : bucket.Grants;
        return request.Permission.IsGranted(grants, request.Caller, bucket.IgnoresPublicAcls);
    }
}
