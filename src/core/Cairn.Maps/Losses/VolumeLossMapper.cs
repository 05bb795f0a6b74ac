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
    /// <summary>
    /// The number of objects of one volume whose PGs are computed, which takes a fraction of a second. A thin volume
    /// can have billions, so the rest of it counts as affected. This covers 4 TiB with objects of 4 MiB.
    /// </summary>
    public const long MaxScannedObjects = 1 << 20;

    /// <summary>Whether any part is affected. The search ends at the first one.</summary>
    /// <param name="snapshot">A snapshot, or 0 for the current content.</param>
    public bool IsAffected(ulong snapshot) => EnumerateObjects(snapshot).Any();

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

    /// <summary>Yields the affected ranges of the volume, and then of its ancestors.</summary>
    private IEnumerable<LostRange> EnumerateObjects(ulong snapshot)
    {
        long layerPool = pool;
        ulong layerSnapshot = snapshot;
        long visibleBytes = (long)SizeHistory.GetAtSnapshot(volume, snapshot).Size;
        foreach (VolumeRecord layer in ancestors.Prepend(volume))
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

            long overlap = (long)SizeHistory.GetAtSnapshot(layer, layerSnapshot).ParentSize;
            if (layer.Parent is null || overlap == 0)
            {
                yield break;
            }

            layerPool = layer.Parent.Pool;
            layerSnapshot = layer.Parent.Snapshot;
            visibleBytes = Math.Min(visibleBytes, overlap);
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
