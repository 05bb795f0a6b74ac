using System.Collections.Immutable;

namespace Cairn.Crush;

/// <summary>The type of pool that a rule is for. The values are the same as in Ceph.</summary>
public enum CrushRuleType
{
    Replicated = 1,
    Erasure = 3,
}

/// <summary>The steps that lead from a root to the devices that hold a PG.</summary>
public sealed record CrushRule
{
    public required int Id { get; init; }

    public required string Name { get; init; }

    public CrushRuleType Type { get; init; } = CrushRuleType.Replicated;

    /// <summary>
    /// The minimum pool size that the rule was written for. Kept for the text format; later Ceph releases ignore it.
    /// </summary>
    public int MinSize { get; init; } = 1;

    public int MaxSize { get; init; } = 10;

    public ImmutableArray<CrushStep> Steps { get; init; } = [];

    /// <summary>
    /// Returns the <see cref="MinSize"/> and <see cref="MaxSize"/> of a rule that does not specify them.
    /// </summary>
    internal static (int Min, int Max) GetDefaultSizes(CrushRuleType type) =>
        type == CrushRuleType.Replicated ? (1, 10) : (3, 20);

    public bool Equals(CrushRule? other) =>
        other is not null
        && Id == other.Id
        && Name == other.Name
        && Type == other.Type
        && MinSize == other.MinSize
        && MaxSize == other.MaxSize
        && Steps.AsSpan().SequenceEqual(other.Steps.AsSpan());

    public override int GetHashCode() => HashCode.Combine(Id, Type, Steps.Length);
}
