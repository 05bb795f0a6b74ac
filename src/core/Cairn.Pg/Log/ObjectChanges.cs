using Cairn.Objects.Transactions;

namespace Cairn.Pg.Log;

/// <summary>
/// The parts of an object that changed between two versions. A replica that has the older version needs only these parts and the object's
/// size to reach the newer one.
/// </summary>
/// <param name="data">The changed data ranges, sorted and not adjacent.</param>
/// <param name="hasXattrs">Whether any xattr changed.</param>
/// <param name="hasOmap">Whether any omap entry changed.</param>
public sealed class ObjectChanges(IReadOnlyList<DataRange> data, bool hasXattrs, bool hasOmap) : IEquatable<ObjectChanges>
{
    /// <summary>The maximum number of ranges in a log entry. It is small because an OSD keeps hundreds of thousands of entries.</summary>
    internal const int MaxLoggedRanges = 8;

    /// <summary>Everything changed, or the changes are unknown.</summary>
    public static ObjectChanges All { get; } = new([DataRange.All], true, true);

    public bool IsAll => ReferenceEquals(this, All);

    public IReadOnlyList<DataRange> Data => data;

    public bool HasXattrs => hasXattrs;

    public bool HasOmap => hasOmap;

    /// <summary>Determines what a transaction changes. The transaction must affect a single object.</summary>
    public static ObjectChanges FromTransaction(StoreTransaction changes)
    {
        if (changes.Ops is [WriteData only, SetVersion])
        {
            return new ObjectChanges([DataRange.FromLength(only.Offset, (ulong)only.Data.Length)], false, false); // The common case.
        }

        var union = new ObjectChangesBuilder();
        foreach (StoreOp op in changes)
        {
            switch (op)
            {
                case WriteData write:
                    union.Add(DataRange.FromLength(write.Offset, (ulong)write.Data.Length));
                    break;
                case ZeroData zero:
                    union.Add(DataRange.FromLength(zero.Offset, zero.Length));
                    break;
                case TruncateData truncate:
                    union.Add(new DataRange(truncate.Size, DataRange.Unbounded));
                    break;
                case SetXattr or RemoveXattr or ClearXattrs:
                    union.HasXattrs = true;
                    break;
                case SetOmap or RemoveOmap or ClearOmap:
                    union.HasOmap = true;
                    break;
                case TouchObject or SetVersion or SetSnapshotInfo or CloneObject:
                    break; // Creating a clone does not change the head.
                default:
                    return All; // The transaction removes and recreates the object.
            }
        }

        return union.Build(MaxLoggedRanges);
    }

    public bool Equals(ObjectChanges? other) =>
        ReferenceEquals(this, other)
        || (other is { IsAll: false } && !IsAll
            && hasXattrs == other.HasXattrs && hasOmap == other.HasOmap && data.SequenceEqual(other.Data));

    public override bool Equals(object? obj) => Equals(obj as ObjectChanges);

    public override int GetHashCode() => HashCode.Combine(data.Count, hasXattrs, hasOmap);

    public override string ToString() => IsAll ? "all"
        : string.Join(' ', data.Select(static r => r.To == DataRange.Unbounded ? $"{r.From}-" : $"{r.From}-{r.To}")
            .Concat(hasXattrs ? ["xattrs"] : []).Concat(hasOmap ? ["omap"] : []));
}
