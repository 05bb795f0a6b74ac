using System.Collections.Immutable;

namespace Cairn.Crush;

/// <summary>
/// The classes and shadow buckets of a map without weight sets, just after all its shadow trees were built.
/// </summary>
internal sealed class ShadowTreeBaseline(CrushMap map)
{
    private readonly ImmutableSortedDictionary<int, string> _classes = map.Classes;
    private readonly ImmutableSortedDictionary<ShadowKey, int> _shadows = map.Shadows;

    public HashSet<int> ShadowIds { get; } = [.. map.Shadows.Values];

    /// <summary>Whether a later map still has the same classes and shadow bucket ids, and no weight sets.</summary>
    public bool IsValidFor(CrushMap later) =>
        ReferenceEquals(_classes, later.Classes)
        && ReferenceEquals(_shadows, later.Shadows)
        && later.ChooseArgs.IsEmpty;
}
