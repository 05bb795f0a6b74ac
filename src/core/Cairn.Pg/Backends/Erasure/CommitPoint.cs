using Cairn.Maps;
using Cairn.Objects;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// How far the primary of an interval has committed. No later write was acknowledged in that interval. This is kept
/// only in memory, so that a disk that loses writes cannot falsify it.
/// </summary>
/// <param name="Interval">The first epoch of the interval.</param>
/// <param name="Version">The newest write that was committed in it.</param>
public readonly record struct CommitPoint(Epoch Interval, Eversion Version);
