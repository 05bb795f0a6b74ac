using Cairn.Objects;

namespace Cairn.Pg.Ops;

/// <summary>The data that an execution requested, and the state of the object at that time.</summary>
/// <param name="Base">
/// The object's state when the extents were requested (<see cref="OpOutcome.Before"/>). If it has changed, they are
/// requested again.
/// </param>
/// <param name="Extents">
/// The data, in the order of <see cref="OpOutcome.RequiredExtents"/> and with the requested lengths.
/// </param>
public sealed record FetchedData(ObjectStat? Base, IReadOnlyList<ReadOnlyMemory<byte>> Extents)
{
    /// <summary>
    /// Whether writes to the ranges were blocked while they were read. The data is then valid even if other parts have
    /// changed.
    /// </summary>
    public bool IsRangeLocked { get; init; }
}
