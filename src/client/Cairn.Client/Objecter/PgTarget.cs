using Cairn.Maps;
using Cairn.Objects;

namespace Cairn.Client.Objecter;

/// <summary>The destination of one PG's operations according to one map.</summary>
internal sealed class PgTarget(PgId pg, PgMapping mapping, Pool pool, Epoch epoch)
{
    public PgId Pg { get; } = pg;

    public PgMapping Mapping { get; } = mapping;

    public Pool Pool { get; } = pool;

    /// <summary>
    /// The newest position that the PG is known to reach before it executes a write that is sent now. See
    /// <see cref="Objects.Operations.OsdOp.Position"/>.
    /// </summary>
    public Eversion Position { get; private set; } = new(epoch, 0);

    /// <summary>Records the position in a reply of the PG.</summary>
    public void RecordPosition(Eversion position)
    {
        if (position > Position)
        {
            Position = position;
        }
    }

    /// <summary>
    /// Whether the PG is in the same interval in both maps. If so, its primary keeps the operations that it has
    /// received, and nothing is resent.
    /// </summary>
    /// <remarks>
    /// Source: Ceph documentation, "interval": up set, acting set, their primaries, size, min_size, and no split.
    /// </remarks>
    public bool IsSameIntervalAs(PgTarget other) =>
        Pg == other.Pg
        && Mapping.ActingPrimary == other.Mapping.ActingPrimary
        && Mapping.UpPrimary == other.Mapping.UpPrimary
        && Mapping.Acting.AsSpan().SequenceEqual(other.Mapping.Acting.AsSpan())
        && Mapping.Up.AsSpan().SequenceEqual(other.Mapping.Up.AsSpan())
        && Pool.Size == other.Pool.Size
        && Pool.MinSize == other.Pool.MinSize
        && Pool.PgNum == other.Pool.PgNum;
}
