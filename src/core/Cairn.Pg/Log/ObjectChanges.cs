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
    public static ObjectChanges All { get; } = new([DataRange.All], hasXattrs: true, hasOmap: true);

    public bool IsAll => ReferenceEquals(this, All);

    public IReadOnlyList<DataRange> Data => data;

    public bool HasXattrs => hasXattrs;

    public bool HasOmap => hasOmap;

    /// <summary>
    /// The omap keys that changed, or null if any may have. They are not sent to peers: an OSD knows them if it has
    /// applied the write.
    /// </summary>
    public IReadOnlyList<string>? OmapKeys { get; private init; }

    /// <summary>
    /// Returns these changes with the given <see cref="OmapKeys"/>, if they are partial and include the omap.
    /// </summary>
    public ObjectChanges WithOmapKeys(IReadOnlyList<string>? keys)
    {
        if (IsAll || !hasOmap)
        {
            return this;
        }

        return new ObjectChanges(data, hasXattrs, hasOmap) { OmapKeys = keys };
    }

    /// <summary>
    /// Adds the omap keys from the transaction that these changes describe, unless there are too many.
    /// </summary>
    public ObjectChanges WithOmapKeysOf(StoreTransaction changes)
    {
        string[] keys = [.. changes.Ops.Select(static op => GetOmapKey(op)).OfType<string>()];
        int keyChars = keys.Sum(static key => Math.Max(key.Length, 1));
        if (keys.Length == 0 || keyChars > MaxLoggedKeyChars)
        {
            return WithOmapKeys(null);
        }

        // Clearing the omap changes keys that the transaction does not name.
        bool clearsOmap = changes.Ops.OfType<ClearOmap>().Any();
        return WithOmapKeys(clearsOmap ? null : keys);
    }

    private static string? GetOmapKey(StoreOp op) =>
        op switch
        {
            SetOmap set => set.Key,
            RemoveOmap remove => remove.Key,
            _ => null,
        };

    /// <summary>Determines what a transaction changes. The transaction must affect a single object.</summary>
    public static ObjectChanges FromTransaction(StoreTransaction changes)
    {
        // Most transactions are one data write followed by the object's new version, which needs no builder.
        if (changes.Ops is [WriteData onlyWrite, SetVersion])
        {
            DataRange written = DataRange.FromLength(onlyWrite.Offset, (ulong)onlyWrite.Data.Length);
            return new ObjectChanges([written], hasXattrs: false, hasOmap: false);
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
                    return All; // Any other operation, such as a removal, may change everything.
            }
        }

        // The omap keys are recorded too, so that recovery can push only those.
        ObjectChanges result = union.Build(MaxLoggedRanges);
        return union.HasOmap ? result.WithOmapKeysOf(changes) : result;
    }

    /// <summary>Ignores <see cref="OmapKeys"/>, so that a log entry is equal on all OSDs.</summary>
    public bool Equals(ObjectChanges? other)
    {
        if (ReferenceEquals(this, other))
        {
            return true;
        }

        if (other is null || IsAll || other.IsAll)
        {
            return false;
        }

        return hasXattrs == other.HasXattrs && hasOmap == other.HasOmap && data.SequenceEqual(other.Data);
    }

    public override bool Equals(object? obj) => Equals(obj as ObjectChanges);

    public override int GetHashCode() => HashCode.Combine(data.Count, hasXattrs, hasOmap);

    public override string ToString()
    {
        if (IsAll)
        {
            return "all";
        }

        List<string> parts = [.. data.Select(FormatRange)];
        if (hasXattrs)
        {
            parts.Add("xattrs");
        }

        if (hasOmap)
        {
            parts.Add("omap");
        }

        return string.Join(' ', parts);
    }

    private static string FormatRange(DataRange range) =>
        range.To == DataRange.Unbounded ? $"{range.From}-" : $"{range.From}-{range.To}";
}
