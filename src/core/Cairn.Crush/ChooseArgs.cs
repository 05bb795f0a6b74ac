using System.Collections.Immutable;

namespace Cairn.Crush;

/// <summary>
/// Weights and ids that straw2 uses instead of those in the hierarchy. A balancer uses them to correct placement.
/// </summary>
/// <param name="Buckets">The replacements, by bucket id.</param>
public sealed record ChooseArgs(ImmutableSortedDictionary<int, ChooseArg> Buckets)
{
    /// <summary>The id of the weight set for pools that do not have their own.</summary>
    public const long DefaultSet = -1;

    public bool Equals(ChooseArgs? other) => other is not null && Buckets.SequenceEqual(other.Buckets);

    public override int GetHashCode() => Buckets.Count;
}

/// <summary>The weights and ids that replace those of one bucket.</summary>
public sealed record ChooseArg
{
    /// <summary>
    /// One list of weights per position, each with one weight per item. Positions beyond the last use the last list. If
    /// empty, the bucket's own weights are used.
    /// </summary>
    public ImmutableArray<ImmutableArray<uint>> WeightSet { get; init; } = [];

    /// <summary>The ids that are hashed in place of the items' own. If this is empty, their own are used.</summary>
    public ImmutableArray<int> Ids { get; init; } = [];

    /// <summary>Whether this entry replaces neither weights nor ids.</summary>
    internal bool IsEmpty => WeightSet.IsEmpty && Ids.IsEmpty;

    public bool Equals(ChooseArg? other) =>
        other is not null
        && Ids.AsSpan().SequenceEqual(other.Ids.AsSpan())
        && WeightSet.Length == other.WeightSet.Length
        && WeightSet.Zip(other.WeightSet).All(pair => pair.First.AsSpan().SequenceEqual(pair.Second.AsSpan()));

    public override int GetHashCode() => HashCode.Combine(WeightSet.Length, Ids.Length);
}
