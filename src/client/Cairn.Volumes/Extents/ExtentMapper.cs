using System.Collections;
using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Objects;
using Cairn.Volumes.Clones;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Extents;

/// <summary>
/// Determines which ranges of a volume contain data. Where a cloned volume has no object of its own, it queries the
/// parent.
/// </summary>
internal sealed class ExtentMapper(Volume volume)
{
    /// <summary>The number of objects that are mapped concurrently.</summary>
    public const int MapBatchSize = 256;

    /// <summary>
    /// The number of objects whose existence is checked in one query. Every PG has to process each query.
    /// </summary>
    private const int FindBatchSize = ObjectBitmap.ChunkObjects;

    private readonly int _shift = int.Log2(volume.Info.ObjectSize);

    /// <summary>Lists the data extents and holes of a range, exact to the byte.</summary>
    public async IAsyncEnumerable<VolumeExtent> GetExtentsAsync(
        long offset,
        long end,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        (ParentLayer? Parent, long First, BitArray Exists) found = (null, 0, new BitArray(0));
        long[]? listed =
            (end - offset) >> _shift > ObjectBitmap.MaxProbedObjects
                ? await ListObjectsAsync(cancellationToken).NoContext()
                : null;
        for (long next; offset < end; offset = next)
        {
            cancellationToken.ThrowIfCancellationRequested();
            int index = listed is null ? 0 : Array.BinarySearch(listed, offset >> _shift);
            long batchEnd =
                index >= 0 ? ((offset >> _shift) + MapBatchSize) << _shift
                : ~index < listed!.Length ? listed[~index] << _shift
                : end;
            next = Math.Min(end, batchEnd);
            IEnumerable<VolumeExtent> batch =
                index < 0
                    ? [new VolumeExtent(offset, next - offset, false)]
                    : await volume
                        .Views.QueryAsync(async view =>
                        {
                            if (
                                ((next - 1) >> _shift) >= found.First + found.Exists.Length
                                || found.Parent != view.Parent
                            )
                            {
                                long first = offset >> _shift;
                                int count = (int)
                                    Math.Min(
                                        ((end - 1) >> _shift) + 1 - first,
                                        listed is null ? FindBatchSize : MapBatchSize
                                    );
                                found = (
                                    view.Parent,
                                    first,
                                    await volume.ExclusiveLock.FindObjectsAsync(view, first, count).NoContext()
                                );
                            }

                            return await GetBatchExtentsAsync(view, offset, next, found.Exists, found.First)
                                .NoContext();
                        })
                        .NoContext();
            foreach (VolumeExtent extent in batch)
            {
                yield return extent;
            }
        }
    }

    /// <summary>Returns the numbers of all objects that the volume may have or inherit, in ascending order.</summary>
    public Task<long[]> ListObjectsAsync(CancellationToken cancellationToken) =>
        volume.Views.QueryAsync(async view =>
        {
            SortedSet<long> numbers =
            [
                .. await volume.Changes.ListOwnChangedObjectsAsync(null, cancellationToken).NoContext(),
            ];
            IAsyncEnumerable<long>? inherited = view.Parent?.ListObjectsAsync(0, long.MaxValue, cancellationToken);
            await foreach (long number in (inherited ?? AsyncEnumerable.Empty<long>()).NoContext())
            {
                numbers.Add(number);
            }

            return numbers.ToArray();
        });

    /// <param name="exists">Which objects exist, starting at <paramref name="first"/>.</param>
    private async Task<IEnumerable<VolumeExtent>> GetBatchExtentsAsync(
        ReadView view,
        long from,
        long to,
        BitArray exists,
        long first
    )
    {
        List<Task<IEnumerable<VolumeExtent>>> maps = [];
        for (long number = from >> _shift; number << _shift < to; number++)
        {
            long start = Math.Max(from, number << _shift);
            long end = Math.Min(to, (number + 1) << _shift);
            maps.Add(
                exists[(int)(number - first)]
                    ? GetObjectExtentsAsync(view, start, end)
                    : GetParentExtentsAsync(view, start, end)
            );
        }

        return (await Task.WhenAll(maps).NoContext()).SelectMany(static m => m);
    }

    /// <summary>
    /// Returns the ranges in which an object, or the parent in its place, has data within the volume's size.
    /// </summary>
    public async Task<RangeSet> GetDataRangesAsync(long number)
    {
        (long start, long end) = (number << _shift, Math.Min((number + 1) << _shift, volume.Size));
        IEnumerable<VolumeExtent> extents =
            start < end
                ? await volume.Views.QueryAsync(view => GetObjectExtentsAsync(view, start, end)).NoContext()
                : [];
        return new RangeSet(extents.Where(static e => e.IsData).Select(static e => (e.Offset, e.Offset + e.Length)));
    }

    private async Task<IEnumerable<VolumeExtent>> GetObjectExtentsAsync(ReadView view, long start, long end)
    {
        List<VolumeExtent> extents = [];
        long at = start;
        try
        {
            long origin = start - volume.GetOffsetInObject(start);
            foreach (
                ObjectRange stored in await view
                    .Objects.GetAllocatedRangesAsync(
                        ObjectNames.Get(start >> _shift),
                        volume.GetOffsetInObject(start),
                        end - start
                    )
                    .NoContext()
            )
            {
                (long from, long to) = (Math.Max(at, origin + stored.Offset), Math.Min(end, origin + stored.End));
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
            return await GetParentExtentsAsync(view, start, end).NoContext(); // The object was removed concurrently.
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

    private static async Task<IEnumerable<VolumeExtent>> GetParentExtentsAsync(ReadView view, long start, long end) =>
        view.Parent is { } parent
            ? await parent.GetExtentsAsync(start, end - start).NoContext()
            : [new VolumeExtent(start, end - start, false)];
}
