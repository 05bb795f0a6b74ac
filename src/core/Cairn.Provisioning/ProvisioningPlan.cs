using System.Collections.Immutable;

namespace Cairn.Provisioning;

/// <summary>What to do for a goal. The steps are applied in order, and a failure ends the plan.</summary>
public sealed record ProvisioningPlan
{
    /// <summary>Asks for another observation, which includes the map. Some goals must work without monitors.</summary>
    public static ProvisioningPlan NeedsMap { get; } = new() { IsWaitingForMap = true };

    /// <summary>Asks for the states of the PGs in addition to the map.</summary>
    public static ProvisioningPlan NeedsPgs { get; } = new() { IsWaitingForPgs = true };

    public bool IsWaitingForMap { get; private init; }

    public bool IsWaitingForPgs { get; private init; }

    public ImmutableArray<Step> Steps { get; init; } = [];

    /// <summary>The goals to pursue after the steps, each with a new observation.</summary>
    public ImmutableArray<Goal> Next { get; init; } = [];

    /// <summary>The goal that cleans up if one of the steps fails. After a kill, the next command does that.</summary>
    public Goal? Cleanup { get; init; }

    /// <summary>Why the goal cannot be reached. Such a plan has no steps.</summary>
    public ProvisioningRefusal? Refusal { get; private init; }

    public static ProvisioningPlan Do(params IEnumerable<Step> steps) => new() { Steps = [.. steps] };

    public static ProvisioningPlan Pursue(params IEnumerable<Goal> goals) => new() { Next = [.. goals] };

    public static ProvisioningPlan Refuse(ErrorCode code, string message) => new() { Refusal = new(code, message) };

    public ProvisioningPlan Then(params IEnumerable<Goal> goals) => this with { Next = [.. Next, .. goals] };
}

/// <summary>The reason why a goal cannot be reached, and what to do about it.</summary>
public sealed record ProvisioningRefusal(ErrorCode Code, string Message);
