using Cairn.Objects;

namespace Cairn.Pg.Ops;

/// <summary>The bytes that an execution asked for, and the state of the object at that time.</summary>
/// <param name="Base">
/// The object's state when the extents were requested (<see cref="OpOutcome.Before"/>). If it has changed, they are requested again.
/// </param>
/// <param name="Extents">In the order of <see cref="OpOutcome.Needs"/>, each of the length asked for.</param>
public sealed record FetchedData(ObjectStat? Base, IReadOnlyList<ReadOnlyMemory<byte>> Extents)
{
    /// <summary>
    /// Whether writers were kept out of the ranges that were read. The data is then valid even if other parts have changed.
    /// </summary>
    public bool IsHeld { get; init; }
}
