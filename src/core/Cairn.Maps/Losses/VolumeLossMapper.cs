using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;

namespace Cairn.Maps.Losses;

/// <summary>A range of bytes in a volume.</summary>
public readonly record struct LostRange(long Offset, long Length)
{
    public long End => Offset + Length;
}

/// <summary>Finds the parts of a volume that losses can have affected, from the names of its objects.</summary>
/// <remarks>
/// Nothing records which objects of a volume existed. The result therefore also includes ranges that were never
/// written, and ranges of a parent that its clone has overwritten.
/// </remarks>
/// <param name="ancestors">The volume's parent, its parent, and so on.</param>
public sealed class VolumeLossMapper(
    LossScope scope,
    long pool,
    VolumeRecord volume,
    IReadOnlyList<VolumeRecord> ancestors
)
{
    /// <summary>This takes a fraction of a second, and covers 4 TiB with objects of 4 MiB.</summary>
    public const long DefaultMaxScannedObjects = 1 << 20;

    /// <summary>
    /// The number of objects of one volume whose PGs are computed. A thin volume can have billions, so the rest of it
    /// counts as affected.
    /// </summary>
    public long MaxScannedObjects { get; init; } = DefaultMaxScannedObjects;

    /// <summary>Whether any part is affected. The search ends at the first one.</summary>
    /// <param name="snapshot">A snapshot, or 0 for the current content.</param>
    public bool IsAffected(ulong snapshot) => EnumerateObjects(snapshot).Any();

    /// <summary>
    /// Whether the volume or any of its snapshots is affected, or an object that a shrink has removed, and that a loss
    /// of the latest writes can bring back.
    /// </summary>
    public bool IsAnythingAffected()
    {
        // The snapshots have the volume's own objects, and the same parent. Only their sizes and overlaps differ.
        ulong overlap = volume.Parent?.Size ?? 0;
        foreach (SizeHistoryEntry entry in volume.SizeHistory)
        {
            overlap = Math.Max(overlap, entry.ParentSize);
        }

        return EnumerateObjects((long)volume.LargestSize, (long)overlap).Any();
    }

    /// <summary>Lists the affected ranges in order. Adjacent ones are merged.</summary>
    /// <inheritdoc cref="IsAffected"/>
    public List<LostRange> ListRanges(ulong snapshot)
    {
        List<LostRange> merged = [];
        foreach (LostRange range in EnumerateObjects(snapshot).OrderBy(static range => range.Offset))
        {
            if (merged.Count == 0 || range.Offset > merged[^1].End)
            {
                merged.Add(range);
                continue;
            }

            LostRange last = merged[^1];
            merged[^1] = last with { Length = Math.Max(last.End, range.End) - last.Offset };
        }

        return merged;
    }

    private IEnumerable<LostRange> EnumerateObjects(ulong snapshot)
    {
        SizeHistoryEntry sizes = SizeHistory.GetAtSnapshot(volume, snapshot);
        return EnumerateObjects((long)sizes.Size, (long)sizes.ParentSize);
    }

    /// <summary>Yields the affected ranges of the volume, and then of its ancestors.</summary>
    /// <param name="overlap">The number of bytes at the start of the volume in which its parent is visible.</param>
    private IEnumerable<LostRange> EnumerateObjects(long size, long overlap)
    {
        foreach (LostRange range in EnumerateOwnObjects(pool, volume, size))
        {
            yield return range;
        }

        VolumeParent? link = volume.Parent;
        long visibleBytes = Math.Min(size, overlap);
        foreach (VolumeRecord ancestor in ancestors)
        {
            if (link is null || visibleBytes == 0)
            {
                yield break;
            }

            foreach (LostRange range in EnumerateOwnObjects(link.Pool, ancestor, visibleBytes))
            {
                yield return range;
            }

            long ancestorOverlap = (long)SizeHistory.GetAtSnapshot(ancestor, link.Snapshot).ParentSize;
            visibleBytes = Math.Min(visibleBytes, ancestorOverlap);
            link = ancestor.Parent;
        }
    }

    /// <summary>Yields the affected ranges among the first bytes of one volume, without those of its parent.</summary>
    private IEnumerable<LostRange> EnumerateOwnObjects(long layerPool, VolumeRecord layer, long visibleBytes)
    {
        long scannedBytes = visibleBytes;
        if (scope.HasUnnamedObjects(layerPool))
        {
            scannedBytes = Math.Min(visibleBytes, MaxScannedObjects * layer.ObjectSize);
        }

        if (scannedBytes < visibleBytes)
        {
            yield return new LostRange(scannedBytes, visibleBytes - scannedBytes);
        }

        foreach (long number in EnumerateNumbers(layerPool, layer, scannedBytes))
        {
            long offset = number * layer.ObjectSize;
            yield return new LostRange(offset, Math.Min(layer.ObjectSize, visibleBytes - offset));
        }
    }

    /// <summary>Yields the numbers of the affected objects that hold the first bytes of one volume.</summary>
    private IEnumerable<long> EnumerateNumbers(long layerPool, VolumeRecord layer, long bytes)
    {
        string nspace = VolumeNamespace.GetName(layer.Id);
        long count = (bytes + layer.ObjectSize - 1) / layer.ObjectSize;
        if (scope.HasUnnamedObjects(layerPool))
        {
            for (long number = 0; number < count; number++)
            {
                if (scope.Includes(layerPool, nspace, VolumeNamespace.GetObjectName(number)))
                {
                    yield return number;
                }
            }

            yield break;
        }

        foreach (string name in scope.ListNames(layerPool, nspace))
        {
            if (VolumeNamespace.TryParseObjectName(name, out long number) && number < count)
            {
                yield return number;
            }
        }
    }
}
