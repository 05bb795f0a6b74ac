using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Log;

namespace Cairn.Pg.Locking;

/// <summary>
/// Computes the range of an object's data that an operation depends on or modifies. Anything other than a read or write
/// at a fixed offset covers the entire object, because size, attributes and existence are properties of the entire
/// object.
/// </summary>
internal static class OpRange
{
    public static DataRange GetRange(IReadOnlyList<ObjectOp> steps)
    {
        DataRange range = default;
        for (int i = 0; i < steps.Count; i++)
        {
            range = range.Union(GetRange(steps[i]));
        }

        return range;
    }

    /// <summary>
    /// Widens a write's range. A write past the end affects all reads beyond the old end. A write that creates the
    /// object affects all reads.
    /// </summary>
    /// <param name="range">The range that the write's steps specify.</param>
    /// <param name="before">The object before the write, or null if it does not exist.</param>
    public static DataRange ExpandForSizeChange(DataRange range, ObjectStat? before)
    {
        if (before is null)
        {
            return DataRange.All;
        }

        ulong oldSize = before.Value.Size;
        if (range.To > oldSize)
        {
            return new DataRange(Math.Min(range.From, oldSize), DataRange.Unbounded);
        }

        return range;
    }

    private static DataRange GetRange(ObjectOp step) =>
        step switch
        {
            ReadOp { Length: 0 } read => new DataRange(read.Offset, DataRange.Unbounded),
            ReadOp read => DataRange.FromLength(read.Offset, read.Length),
            WriteOp { Data.IsEmpty: false } write => DataRange.FromLength(write.Offset, (ulong)write.Data.Length),
            WriteSameOp { Length: > 0 } same => DataRange.FromLength(same.Offset, same.Length),
            ZeroOp { Length: > 0 } zero => DataRange.FromLength(zero.Offset, zero.Length),
            _ => DataRange.All,
        };
}
