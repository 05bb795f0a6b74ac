using System.Collections.Concurrent;
using System.Globalization;
using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Volumes.Clones;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Snapshots;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Extents;

/// <summary>Determines what has changed in a volume since a snapshot, and can roll back those changes.</summary>
internal sealed class VolumeDiffCalculator(Volume volume, PoolContext data, ExclusiveLock exclusiveLock)
{
    private readonly int _shift = int.Log2(volume.Info.ObjectSize);

    private readonly ConcurrentDictionary<long, long[]> _changedObjectsCache = [];

    /// <inheritdoc cref="Volume.MapChangesAsync"/>
    public async IAsyncEnumerable<VolumeExtent> GetChangedExtentsAsync(
        long? since, long offset, long length, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        ArgumentOutOfRangeException.ThrowIfNegative(length);
        if (since is not { } from)
        {
            await foreach (VolumeExtent extent in volume.MapAsync(offset, length, cancellationToken).NoContext())
            {
                if (extent.IsData)
                {
                    yield return extent;
                }
            }

            yield break;
        }

        long end = Math.Min(offset + length, volume.Size);
        VolumeExtent last = default;
        long[] changed = await ListChangedObjectsAsync(from, cancellationToken).NoContext();
        foreach (long[] batch in changed.Where(n => (n + 1) << _shift > offset && n << _shift < end).Chunk(ExtentMapper.MapBatchSize))
        {
            cancellationToken.ThrowIfCancellationRequested();
            foreach (VolumeExtent extent in (await Task.WhenAll(batch.Select(n => GetChangedObjectExtentsAsync(n, from))).NoContext())
                .SelectMany(static e => e).Select(e => Clip(e, offset, end)).Where(static e => e.Length > 0))
            {
                if (extent.IsData == last.IsData && extent.Offset == last.Offset + last.Length)
                {
                    last = last with { Length = last.Length + extent.Length };
                    continue;
                }

                if (last.Length > 0)
                {
                    yield return last;
                }

                last = extent;
            }
        }

        if (last.Length > 0)
        {
            yield return last;
        }
    }

    /// <summary>Returns the numbers of the objects that may have changed since a snapshot, in ascending order.</summary>
    public async Task<long[]> ListChangedObjectsAsync(long since, CancellationToken cancellationToken)
    {
        if (_changedObjectsCache.TryGetValue(since, out long[]? cached))
        {
            return cached;
        }

        HashSet<long> numbers = [];
        await foreach (string name in data.ListChangesAsync(since, cancellationToken).NoContext())
        {
            if (long.TryParse(name, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out long number))
            {
                numbers.Add(number);
            }
        }

        await AddParentOverlapChangesAsync(numbers, since, cancellationToken).NoContext();
        long[] changed = [.. numbers.Order()];
        if (volume.Info.Snapshot.Length > 0)
        {
            _changedObjectsCache[since] = changed; // A snapshot is immutable, and backups query it range by range.
        }

        return changed;
    }

    /// <summary>
    /// Adds the objects that a cloned volume has at neither point in time but inherited from its parent at only one of them. This happens
    /// if the clone was flattened in between, or was restored to a time before it was flattened.
    /// </summary>
    private async Task AddParentOverlapChangesAsync(HashSet<long> numbers, long since, CancellationToken cancellationToken)
    {
        if (volume.OpenParentAt is null)
        {
            return;
        }

        await using ParentLayer? previous = await volume.OpenParentAt(since, cancellationToken).NoContext();
        (long previousOverlap, long currentOverlap) = (previous?.Size ?? 0, volume.Parent?.Size ?? 0);
        if (previousOverlap != currentOverlap)
        {
            ParentLayer larger = previousOverlap > currentOverlap ? previous! : volume.Parent!;
            long first = Math.Min(previousOverlap, currentOverlap) >> _shift;
            await foreach (long number in larger.ListObjectsAsync(first, larger.Objects, cancellationToken).NoContext())
            {
                numbers.Add(number);
            }
        }
    }

    /// <summary>Rolls back every object to a snapshot. The exclusive lock is held, and no client is writing to the volume.</summary>
    public async Task RestoreObjectsAsync(long snapshot, IProgress<long>? progress, CancellationToken cancellationToken)
    {
        await exclusiveLock.EnsureAcquiredAsync(0, 0).NoContext();
        await Parallel.ForEachAsync(
            await ListChangedObjectsAsync(snapshot, cancellationToken).NoContext(),
            new ParallelOptions { MaxDegreeOfParallelism = Volume.ObjectConcurrency, CancellationToken = cancellationToken },
            async (number, _) =>
            {
                await volume.ModifyObjectAsync(number, new RollbackOp((ulong)snapshot)).NoContext();
                progress?.Report(volume.Info.ObjectSize);
            }).NoContext();
    }

    /// <summary>Returns the ranges of the volume in which an object has data, excluding data inherited from a parent.</summary>
    public async Task<RangeSet> GetAllocatedRangesAsync(long number)
    {
        long start = number << _shift;
        try
        {
            return new RangeSet((await data.GetAllocatedRangesAsync(
                VolumeNames.GetObjectName(number), 0, (ulong)volume.Info.ObjectSize, CancellationToken.None).NoContext())
                .Select(r => (start + (long)r.Offset, start + (long)r.End)));
        }
        catch (ObjectNotFoundException)
        {
            return new RangeSet([]);
        }
    }

    /// <summary>Returns the ranges of the volume in which an object may have changed since a snapshot.</summary>
    public async Task<RangeSet> GetChangedRangesAsync(long number, long since)
    {
        string name = VolumeNames.GetObjectName(number);
        (long start, long end) = (number << _shift, (number + 1) << _shift);
        long size;
        IReadOnlyList<StoredRange> changed;
        try
        {
            size = (await data.StatAsync(name).NoContext()).Size;
            changed = await data.GetChangedRangesAsync(
                name, (ulong)since, 0, (ulong)volume.Info.ObjectSize, CancellationToken.None).NoContext();
        }
        catch (ObjectNotFoundException)
        {
            return new RangeSet([(start, end)]);
        }

        List<(long, long)> ranges = [.. changed.Select(r => (start + (long)r.Offset, start + (long)r.End))];
        if (size < volume.Info.ObjectSize && await GetSizeAtSnapshotAsync(name, since).NoContext() is var before && before > size)
        {
            ranges.Add((start + size, start + before)); // The object has been truncated since, so the range beyond its new end is now zero.
        }

        return new RangeSet(ranges);
    }

    /// <summary>
    /// Returns the size of an object at a snapshot. If a clone did not have the object then, the parent's entire object may have been
    /// visible.
    /// </summary>
    private async Task<long> GetSizeAtSnapshotAsync(string name, long snapshot)
    {
        try
        {
            return (await data.AtSnapshot(snapshot).StatAsync(name).NoContext()).Size;
        }
        catch (ObjectNotFoundException)
        {
            return volume.Info.IsClone ? volume.Info.ObjectSize : 0;
        }
    }

    private async Task<IEnumerable<VolumeExtent>> GetChangedObjectExtentsAsync(long number, long since)
    {
        RangeSet changed = await GetChangedRangesAsync(number, since).NoContext();
        if (changed.IsEmpty)
        {
            return [];
        }

        long start = number << _shift;
        RangeSet allocated = new((await volume.Extents.GetObjectExtentsAsync(start, start + volume.Info.ObjectSize).NoContext())
            .Where(static e => e.IsData).Select(static e => (e.Offset, e.Offset + e.Length)));
        return changed.Intersect(allocated).Ranges.Select(static r => new VolumeExtent(r.Start, r.End - r.Start, true))
            .Concat(changed.Except(allocated).Ranges.Select(static r => new VolumeExtent(r.Start, r.End - r.Start, false)))
            .OrderBy(static e => e.Offset);
    }

    private static VolumeExtent Clip(VolumeExtent extent, long from, long to)
    {
        (long start, long end) = (Math.Max(extent.Offset, from), Math.Min(extent.Offset + extent.Length, to));
        return new VolumeExtent(start, Math.Max(0, end - start), extent.IsData);
    }
}
