using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Log;

namespace Cairn.Pg.Gates;

/// <summary>
/// Which part of an object's data an operation depends on or changes. One that does more than read and write at given places has the
/// whole object: its size, attributes and existence belong to all of it.
/// </summary>
internal static class OpRange
{
    public static DataRange Of(IReadOnlyList<ObjectOp> steps)
    {
        DataRange range = default;
        for (int i = 0; i < steps.Count; i++)
        {
            range = range.Cover(Of(steps[i]));
        }

        return range;
    }

    /// <summary>
    /// Widens a write's range. A write past the end affects all reads beyond the old end. A write that creates the object affects all
    /// reads.
    /// </summary>
    /// <param name="range">The range that the write's steps name.</param>
    /// <param name="before">The object before the write, or null if it does not exist.</param>
    public static DataRange WithGrowth(DataRange range, ObjectStat? before) =>
        before is not { } stat ? DataRange.Everything
        : range.To > stat.Size ? new DataRange(Math.Min(range.From, stat.Size), DataRange.NoEnd)
        : range;

    private static DataRange Of(ObjectOp step) => step switch
    {
        ReadOp { Length: 0 } read => new DataRange(read.Offset, DataRange.NoEnd),
        ReadOp read => DataRange.Of(read.Offset, read.Length),
        WriteOp { Data.IsEmpty: false } write => DataRange.Of(write.Offset, (ulong)write.Data.Length),
        ZeroOp { Length: > 0 } zero => DataRange.Of(zero.Offset, zero.Length),
        _ => DataRange.Everything,
    };
}
