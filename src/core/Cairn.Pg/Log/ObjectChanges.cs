using Cairn.Objects.Transactions;

namespace Cairn.Pg.Log;

/// <summary>
/// The parts of an object that changed between two versions. A replica that has the older version needs only these
/// parts and the object's size to reach the newer one.
/// </summary>
/// <param name="data">The changed data ranges, sorted and not adjacent.</param>
/// <param name="hasXattrs">Whether any xattr changed.</param>
/// <param name="hasOmap">Whether any omap entry changed.</param>
public sealed class ObjectChanges(IReadOnlyList<DataRange> data, bool hasXattrs, bool hasOmap)
    : IEquatable<ObjectChanges>
{
    /// <summary>
    /// The maximum number of ranges in a log entry. It is small because an OSD keeps hundreds of thousands of entries.
    /// </summary>
    internal const int MaxLoggedRanges = 8;

    /// <summary>The maximum total length of the omap keys in a log entry. It admits any single key.</summary>
    private const int MaxLoggedKeyChars = 4096;

    /// <summary>Everything changed, or the changes are unknown.</summary>
    public static ObjectChanges All { get; } = new([DataRange.All], true, true);

    public bool IsAll => ReferenceEquals(this, All);

    public IReadOnlyList<DataRange> Data => data;

    public bool HasXattrs => hasXattrs;

    public bool HasOmap => hasOmap;

    /// <summary>
    /// The omap keys that changed, or null if any may have. They are not sent to peers: an OSD knows them if it has
    /// applied the write.
    /// </summary>
    public IReadOnlyList<string>? OmapKeys { get; private init; }

    public ObjectChanges WithOmapKeys(IReadOnlyList<string>? keys) =>
        IsAll || !hasOmap ? this : new ObjectChanges(data, hasXattrs, hasOmap) { OmapKeys = keys };

    /// <summary>
    /// Adds the omap keys from the transaction that these changes describe, unless there are too many.
    /// </summary>
    public ObjectChanges WithOmapKeysOf(StoreTransaction changes)
    {
        string[] keys =
        [
            .. changes.Ops.Select(static op => (op as SetOmap)?.Key ?? (op as RemoveOmap)?.Key).OfType<string>(),
        ];
        bool isKnown =
            keys.Sum(static k => Math.Max(k.Length, 1)) is > 0 and <= MaxLoggedKeyChars
            && !changes.Ops.OfType<ClearOmap>().Any();
        return WithOmapKeys(isKnown ? keys : null);
    }

    /// <summary>Determines what a transaction changes. The transaction must affect a single object.</summary>
    public static ObjectChanges FromTransaction(StoreTransaction changes)
    {
        if (changes.Ops is [WriteData only, SetVersion])
        {
            // The common case.
            return new ObjectChanges([DataRange.FromLength(only.Offset, (ulong)only.Data.Length)], false, false);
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

        return union.HasOmap ? union.Build(MaxLoggedRanges).WithOmapKeysOf(changes) : union.Build(MaxLoggedRanges);
    }

    /// <summary>Ignores <see cref="OmapKeys"/>, so that a log entry is equal on all OSDs.</summary>
    public bool Equals(ObjectChanges? other) =>
        ReferenceEquals(this, other)
        || (
            other is { IsAll: false }
            && !IsAll
            && hasXattrs == other.HasXattrs
            && hasOmap == other.HasOmap
            && data.SequenceEqual(other.Data)
        );

    public override bool Equals(object? obj) => Equals(obj as ObjectChanges);

    public override int GetHashCode() => HashCode.Combine(data.Count, hasXattrs, hasOmap);

    public override string ToString() =>
        IsAll
            ? "all"
            : string.Join(
                ' ',
                data.Select(static r => r.To == DataRange.Unbounded ? $"{r.From}-" : $"{r.From}-{r.To}")
                    .Concat(hasXattrs ? ["xattrs"] : [])
                    .Concat(hasOmap ? ["omap"] : [])
            );
}
