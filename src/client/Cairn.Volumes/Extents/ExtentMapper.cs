using System.Collections;
using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Objects;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Extents;

/// <summary>
/// Determines which ranges of a volume contain data. Where a cloned volume has no object of its own, it queries the parent.
/// </summary>
internal sealed class ExtentMapper(Volume volume, PoolContext data, ExclusiveLock exclusiveLock)
{
    /// <summary>The number of objects that are mapped concurrently.</summary>
    public const int MapBatchSize = 256;

    /// <summary>The number of objects whose existence is checked in one query. Every PG has to process each query.</summary>
    private const int FindBatchSize = ObjectBitmap.ChunkObjects;

    private readonly int _shift = int.Log2(volume.Info.ObjectSize);

    /// <inheritdoc cref="Volume.MapAsync"/>
    public async IAsyncEnumerable<VolumeExtent> GetExtentsAsync(
        long offset, long length, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        ArgumentOutOfRangeException.ThrowIfNegative(length);
        long end = Math.Min(offset + length, volume.Size);
        VolumeExtent last = new(offset, 0, false);
        BitArray exists = new(0);
        for (long first = offset >> _shift, found = first;
            offset < end;
            offset = Math.Min(end, ((offset >> _shift) + MapBatchSize) << _shift))
        {
            cancellationToken.ThrowIfCancellationRequested();
            long next = Math.Min(end, ((offset >> _shift) + MapBatchSize) << _shift);
            if (((next - 1) >> _shift) >= found)
            {
                first = offset >> _shift;
                found = Math.Min(((end - 1) >> _shift) + 1, first + FindBatchSize);
                exists = await exclusiveLock.FindObjectsAsync(first, (int)(found - first)).NoContext();
            }

            foreach (VolumeExtent extent in await GetBatchExtentsAsync(offset, next, exists, first).NoContext())
            {
                if (extent.IsData == last.IsData || last.Length == 0)
                {
                    last = new VolumeExtent(last.Offset, last.Length + extent.Length, extent.IsData);
                    continue;
                }

                yield return last;
                last = extent;
            }
        }

        if (last.Length > 0)
        {
            yield return last;
        }
    }

    /// <param name="exists">Which objects exist, starting at <paramref name="first"/>.</param>
    private async Task<IEnumerable<VolumeExtent>> GetBatchExtentsAsync(long from, long to, BitArray exists, long first)
    {
        List<Task<IEnumerable<VolumeExtent>>> maps = [];
        for (long number = from >> _shift; number << _shift < to; number++)
        {
            long start = Math.Max(from, number << _shift);
            long end = Math.Min(to, (number + 1) << _shift);
            maps.Add(exists[(int)(number - first)]
                ? GetObjectExtentsAsync(start, end)
                : GetParentExtentsAsync(start, end));
        }

        return (await Task.WhenAll(maps).NoContext()).SelectMany(static m => m);
    }

    public async Task<IEnumerable<VolumeExtent>> GetObjectExtentsAsync(long start, long end)
    {
        List<VolumeExtent> extents = [];
        long at = start;
        try
        {
            long origin = start - volume.GetOffsetInObject(start);
            foreach (StoredRange stored in await data.GetAllocatedRangesAsync(
                VolumeNames.GetObjectName(start >> _shift), (ulong)volume.GetOffsetInObject(start), (ulong)(end - start),
                CancellationToken.None).NoContext())
            {
                (long from, long to) = (Math.Max(at, origin + (long)stored.Offset), Math.Min(end, origin + (long)stored.End));
                if (from < to)
                {
                    AddExtent(extents, at, from, isData: false);
                    AddExtent(extents, from, to, isData: true);
                    at = to;
                }
            }
        }
        catch (ObjectNotFoundException)
        {
            return await GetParentExtentsAsync(start, end).NoContext(); // The object was removed concurrently.
        }
        catch (CairnException e) when (e.Status == CairnStatus.NotSupported)
        {
            // An older OSD cannot map data, so assume that the entire range contains data.
            return [new VolumeExtent(start, end - start, true)];
        }

        AddExtent(extents, at, end, isData: false);
        return extents;
    }

    private static void AddExtent(List<VolumeExtent> extents, long from, long to, bool isData)
    {
        if (from < to)
        {
            extents.Add(new VolumeExtent(from, to - from, isData));
        }
    }

    private async Task<IEnumerable<VolumeExtent>> GetParentExtentsAsync(long start, long end) => volume.Parent is { } parent
        ? await parent.GetExtentsAsync(start, end - start).NoContext()
        : [new VolumeExtent(start, end - start, false)];
}
