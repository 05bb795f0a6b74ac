using Cairn.Objects.Transactions;

namespace Cairn.Pg.Log;

/// <summary>
/// What of an object changed, from one version to another. A copy that has the older version needs no more than this, and the object's
/// size, to have the newer one.
/// </summary>
/// <param name="data">The ranges are sorted, and don't touch each other.</param>
/// <param name="hasXattrs">Some xattr changed.</param>
/// <param name="hasOmap">Some omap entry changed.</param>
public sealed class ObjectChanges(IReadOnlyList<DataRange> data, bool hasXattrs, bool hasOmap) : IEquatable<ObjectChanges>
{
    /// <summary>A log entry names at most this many ranges, because an OSD keeps hundreds of thousands of entries.</summary>
    internal const int LoggedRangesMax = 8;

    /// <summary>Everything changed, or it is not known what did.</summary>
    public static ObjectChanges All { get; } = new([DataRange.Everything], true, true);

    public bool IsAll => ReferenceEquals(this, All);

    /// <summary>Whether the object itself is unchanged, and only older states of it were trimmed.</summary>
    public bool IsNothing => !IsAll && data.Count == 0 && !hasXattrs && !hasOmap;

    public IReadOnlyList<DataRange> Data => data;

    public bool HasXattrs => hasXattrs;

    public bool HasOmap => hasOmap;

    /// <summary>Works out what a transaction changes. The transaction must be about a single object.</summary>
    public static ObjectChanges Of(StoreTransaction changes)
    {
        if (changes.Ops is [WriteData only, SetVersion])
        {
            return new ObjectChanges([DataRange.Of(only.Offset, (ulong)only.Data.Length)], false, false); // The common case.
        }

        var union = new ChangeUnion();
        foreach (StoreOp op in changes)
        {
            switch (op)
            {
                case WriteData write:
                    union.Add(DataRange.Of(write.Offset, (ulong)write.Data.Length));
                    break;
                case ZeroData zero:
                    union.Add(DataRange.Of(zero.Offset, zero.Length));
                    break;
                case TruncateData truncate:
                    union.Add(new DataRange(truncate.Size, DataRange.NoEnd));
                    break;
                case SetXattr or RemoveXattr or ClearXattrs:
                    union.HasXattrs = true;
                    break;
                case SetOmap or RemoveOmap or ClearOmap:
                    union.HasOmap = true;
                    break;
                case TouchObject or SetVersion or SetShown or CloneObject:
                    break; // Keeping an older state does not change the current one.
                default:
                    return All; // The transaction removes the object and creates it again.
            }
        }

        return union.ToChanges(LoggedRangesMax);
    }

    public bool Equals(ObjectChanges? other) =>
        ReferenceEquals(this, other)
        || (other is { IsAll: false } && !IsAll
            && hasXattrs == other.HasXattrs && hasOmap == other.HasOmap && data.SequenceEqual(other.Data));

    public override bool Equals(object? obj) => Equals(obj as ObjectChanges);

    public override int GetHashCode() => HashCode.Combine(data.Count, hasXattrs, hasOmap);

    public override string ToString() => IsAll ? "all"
        : string.Join(' ', data.Select(static r => r.To == DataRange.NoEnd ? $"{r.From}-" : $"{r.From}-{r.To}")
            .Concat(hasXattrs ? ["xattrs"] : []).Concat(hasOmap ? ["omap"] : []));
}
