using System.Collections;
using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Objects;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Extents;

/// <summary>Finds out where a volume holds data. Where a clone has no object of its own, it asks the clone's parent.</summary>
internal sealed class ExtentMap(Volume volume, PoolContext data, VolumeHold hold)
{
    /// <summary>This many objects are mapped at the same time.</summary>
    public const int MappedAtATime = 256;

    /// <summary>One question asks whether this many objects exist. Every PG has to answer each such question.</summary>
    private const int FoundAtATime = ObjectBitmap.ChunkObjects;

    private readonly int _shift = int.Log2(volume.Info.ObjectSize);

    /// <inheritdoc cref="Volume.MapAsync"/>
    public async IAsyncEnumerable<VolumeExtent> MapAsync(
        long offset, long length, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        ArgumentOutOfRangeException.ThrowIfNegative(length);
        long end = Math.Min(offset + length, volume.Size);
        VolumeExtent last = new(offset, 0, false);
        BitArray exist = new(0);
        for (long first = offset >> _shift, found = first;
            offset < end;
            offset = Math.Min(end, ((offset >> _shift) + MappedAtATime) << _shift))
        {
            cancellationToken.ThrowIfCancellationRequested();
            long next = Math.Min(end, ((offset >> _shift) + MappedAtATime) << _shift);
            if (((next - 1) >> _shift) >= found)
            {
                first = offset >> _shift;
                found = Math.Min(((end - 1) >> _shift) + 1, first + FoundAtATime);
                exist = await hold.FindAsync(first, (int)(found - first)).ConfigureAwait(false);
            }

            foreach (VolumeExtent extent in await MapObjectsAsync(offset, next, exist, first).ConfigureAwait(false))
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

    /// <param name="exist">Says which objects exist, from <paramref name="first"/> on.</param>
    private async Task<IEnumerable<VolumeExtent>> MapObjectsAsync(long from, long to, BitArray exist, long first)
    {
        List<Task<IEnumerable<VolumeExtent>>> maps = [];
        for (long number = from >> _shift; number << _shift < to; number++)
        {
            long start = Math.Max(from, number << _shift);
            long end = Math.Min(to, (number + 1) << _shift);
            maps.Add(exist[(int)(number - first)]
                ? MapObjectAsync(start, end)
                : MapBelowAsync(start, end));
        }

        return (await Task.WhenAll(maps).ConfigureAwait(false)).SelectMany(static m => m);
    }

    public async Task<IEnumerable<VolumeExtent>> MapObjectAsync(long start, long end)
    {
        List<VolumeExtent> extents = [];
        long at = start;
        try
        {
            long origin = start - volume.InObject(start);
            foreach (StoredRange stored in await data.MapDataAsync(
                VolumeNames.ObjectName(start >> _shift), (ulong)volume.InObject(start), (ulong)(end - start),
                CancellationToken.None).ConfigureAwait(false))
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
            return await MapBelowAsync(start, end).ConfigureAwait(false); // It was removed meanwhile.
        }
        catch (CairnException e) when (e.Status == CairnStatus.NotSupported)
        {
            return [new VolumeExtent(start, end - start, true)]; // An older OSD: there may be data anywhere.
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

    private async Task<IEnumerable<VolumeExtent>> MapBelowAsync(long start, long end) => volume.Parent is { } parent
        ? await parent.MapAsync(start, end - start).ConfigureAwait(false)
        : [new VolumeExtent(start, end - start, false)];
}
