using System.Collections.Immutable;

namespace Cairn.Provisioning;

/// <summary>A state that a host should reach.</summary>
public abstract record Goal
{
    /// <summary>The devices and directories that must be inspected for this goal.</summary>
    public virtual IEnumerable<string> NamedDisks => [];

    /// <summary>Whether all disks of the host must be inspected. That is avoided, as a failing one can hang.</summary>
    public virtual bool NeedsAllDisks => false;

    /// <summary>Whether the host must stay locked, because another command would undo this one's creation.</summary>
    public virtual bool HasLiveIntent => false;
}

/// <summary>Goals that are all pursued, even if some of them fail.</summary>
public sealed record IndependentGoals(ImmutableArray<Goal> Goals) : Goal;
