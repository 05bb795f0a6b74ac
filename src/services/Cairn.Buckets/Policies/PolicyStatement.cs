using System.Collections;

namespace Cairn.Buckets.Policies;

/// <summary>The principals, actions or resources that a statement applies to or, if negated, does not apply to.</summary>
internal sealed record Selector<T>(T[] Items, bool IsNegated);

/// <summary>One statement of a policy.</summary>
internal sealed class PolicyStatement
{
    /// <summary>The principal that stands for all callers, including anonymous ones.</summary>
    public const string Everyone = "*";

    /// <summary>The principal that stands for the account. No user can have this name.</summary>
    public const string AccountRoot = "account/root";

    /// <summary>Its Sid, or its position, for messages.</summary>
    public required string Label { get; init; }

    public required bool IsAllow { get; init; }

    /// <summary>Null in an identity policy, which applies to the identity that has it.</summary>
    public required Selector<string>? Principals { get; init; }

    /// <summary>The patterns for actions, in lowercase.</summary>
    public required Selector<WildcardPattern> ActionPatterns { get; init; }

    /// <summary>Has a bit for each of <see cref="PolicyActions.All"/>, so that a request needs no pattern matching.</summary>
    public required BitArray Actions { get; init; }

    /// <summary>Null in a trust policy, which applies to its role.</summary>
    public required Selector<WildcardPattern>? Resources { get; init; }

    public required PolicyCondition[] Conditions { get; init; }

    public bool IsPublic =>
        IsAllow
        && Principals is not null
        && Principals.Items.Contains(Everyone)
        && !Conditions.Any(static condition => condition.IsRestrictive);

    /// <inheritdoc cref="WildcardPattern.Searches"/>
    public int Searches =>
        Conditions.Sum(static condition => condition.Searches)
        + (Resources?.Items.Sum(static pattern => pattern.Searches) ?? 0);

    /// <summary>The number of principals, actions, resources and values of conditions.</summary>
    public int ValueCount =>
        (Principals?.Items.Length ?? 0)
        + ActionPatterns.Items.Length
        + (Resources?.Items.Length ?? 0)
        + Conditions.Sum(static condition => condition.Values.Count);

    public PolicyEffect Evaluate(AccessRequest request)
    {
        if (!Actions[request.Action.Index])
        {
            return PolicyEffect.None;
        }

        PolicyEffect effect = GetEffectOn(request.Caller);
        if (effect == PolicyEffect.None || !SelectsResource(request))
        {
            return PolicyEffect.None;
        }

        foreach (PolicyCondition condition in Conditions)
        {
            if (!condition.Holds(request))
            {
                return PolicyEffect.None;
            }
        }

        return effect;
    }

    /// <summary>Returns what the statement does to a caller if everything else matches.</summary>
    private PolicyEffect GetEffectOn(Caller caller)
    {
        PolicyEffect effect = IsAllow ? PolicyEffect.Allow : PolicyEffect.Deny;
        if (Principals is null)
        {
            return effect;
        }

        bool isNamed = false;
        bool isInNamedAccount = false;
        foreach (string principal in Principals.Items)
        {
            isNamed |= principal == Everyone || caller.Principals.Contains(principal);
            isInNamedAccount |= principal == AccountRoot && caller.Name is not null;
        }

        // Only a Deny can have NotPrincipal. As in AWS, naming the account does not exempt its users.
        if (Principals.IsNegated)
        {
            return isNamed ? PolicyEffect.None : effect;
        }

        if (isNamed)
        {
            return effect;
        }

        if (!isInNamedAccount)
        {
            return PolicyEffect.None;
        }

        return IsAllow ? PolicyEffect.Delegate : PolicyEffect.Deny;
    }

    private bool SelectsResource(AccessRequest request)
    {
        if (Resources is null)
        {
            return true;
        }

        foreach (WildcardPattern pattern in Resources.Items)
        {
            if (pattern.Matches(request.Resource, request.Caller))
            {
                return !Resources.IsNegated;
            }
        }

        return Resources.IsNegated;
    }
}
