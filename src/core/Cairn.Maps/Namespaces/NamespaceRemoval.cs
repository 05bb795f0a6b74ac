using System.Collections.Immutable;

namespace Cairn.Maps.Namespaces;

/// <summary>Marks a namespace as being in the trash. Nobody may write it, and the OSDs remove its objects when its time is over.</summary>
/// <param name="DueMs">When the removal is due, by the cluster's own time. Changes of a wall clock don't affect that.</param>
/// <param name="OrderedUnixMs">When it was put in the trash, by the monitors' wall clock. This is only for display.</param>
/// <param name="Label">What people knew it as.</param>
/// <param name="Note">Whatever its owner needs to restore it.</param>
public sealed record NamespaceRemoval(long DueMs, long OrderedUnixMs, string Label, ImmutableArray<byte> Note)
{
    /// <summary>
    /// The epoch from which its objects are being removed for good. If it is not set, the namespace can still be restored.
    /// </summary>
    public Epoch GoingSince { get; init; }

    public bool IsGoing => GoingSince > Epoch.None;
}
