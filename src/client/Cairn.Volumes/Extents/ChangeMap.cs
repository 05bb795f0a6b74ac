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

/// <summary>Finds out what has changed in a volume since a snapshot, and can undo those changes.</summary>
internal sealed class ChangeMap(Volume volume, PoolContext data, VolumeHold hold)
{
    private readonly int _shift = int.Log2(volume.Info.ObjectSize);

    private readonly ConcurrentDictionary<long, long[]> _changedSince = [];

    /// <inheritdoc cref="Volume.MapChangesAsync"/>
    public async IAsyncEnumerable<VolumeExtent> MapChangesAsync(
        long? since, long offset, long length, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        ArgumentOutOfRangeException.ThrowIfNegative(length);
        if (since is not { } from)
        {
            await foreach (VolumeExtent extent in volume.MapAsync(offset, length, cancellationToken).ConfigureAwait(false))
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
        long[] changed = await ChangedObjectsAsync(from, cancellationToken).ConfigureAwait(false);
        foreach (long[] some in changed.Where(n => (n + 1) << _shift > offset && n << _shift < end).Chunk(ExtentMap.MappedAtATime))
        {
            cancellationToken.ThrowIfCancellationRequested();
            foreach (VolumeExtent extent in (await Task.WhenAll(some.Select(n => MapChangedObjectAsync(n, from))).ConfigureAwait(false))
                .SelectMany(static e => e).Select(e => Cut(e, offset, end)).Where(static e => e.Length > 0))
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
    public async Task<long[]> ChangedObjectsAsync(long since, CancellationToken cancellationToken)
    {
        if (_changedSince.TryGetValue(since, out long[]? known))
        {
            return known;
        }

        HashSet<long> numbers = [];
        await foreach (string name in data.ListChangesAsync(since, cancellationToken).ConfigureAwait(false))
        {
            if (long.TryParse(name, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out long number))
            {
                numbers.Add(number);
            }
        }

        await AddShownOnceAsync(numbers, since, cancellationToken).ConfigureAwait(false);
        long[] changed = [.. numbers.Order()];
        if (volume.Info.Snapshot.Length > 0)
        {
            _changedSince[since] = changed; // Nothing of this changes any more, and backups ask for it piece by piece.
        }

        return changed;
    }

    /// <summary>
    /// Adds the objects that a clone has at neither instant, and that its parent showed at only one of them. That happens when the clone
    /// has become independent in between, or has been restored to a time before that.
    /// </summary>
    private async Task AddShownOnceAsync(HashSet<long> numbers, long since, CancellationToken cancellationToken)
    {
        if (volume.ParentAt is null)
        {
            return;
        }

        await using ParentLayer? then = await volume.ParentAt(since, cancellationToken).ConfigureAwait(false);
        (long sizeThen, long sizeNow) = (then?.Size ?? 0, volume.Parent?.Size ?? 0);
        if (sizeThen != sizeNow)
        {
            ParentLayer larger = sizeThen > sizeNow ? then! : volume.Parent!;
            long first = Math.Min(sizeThen, sizeNow) >> _shift;
            await foreach (long number in larger.ListAsync(first, larger.Objects, cancellationToken).ConfigureAwait(false))
            {
                numbers.Add(number);
            }
        }
    }

    /// <summary>Makes every object what it was at a snapshot. The volume is held, and nobody writes it.</summary>
    public async Task RestoreObjectsAsync(long snapshot, IProgress<long>? progress, CancellationToken cancellationToken)
    {
        await hold.EnsureAsync(0, 0).ConfigureAwait(false);
        await Parallel.ForEachAsync(
            await ChangedObjectsAsync(snapshot, cancellationToken).ConfigureAwait(false),
            new ParallelOptions { MaxDegreeOfParallelism = Volume.ObjectsAtATime, CancellationToken = cancellationToken },
            async (number, _) =>
            {
                await volume.ChangeAsync(number, new RestoreOp((ulong)snapshot)).ConfigureAwait(false);
                progress?.Report(volume.Info.ObjectSize);
            }).ConfigureAwait(false);
    }

    /// <summary>Returns the ranges of the volume in which an object holds data. The data of a clone's parent does not count.</summary>
    public async Task<RangeSet> MapOwnAsync(long number)
    {
        long start = number << _shift;
        try
        {
            return new RangeSet((await data.MapDataAsync(
                VolumeNames.ObjectName(number), 0, (ulong)volume.Info.ObjectSize, CancellationToken.None).ConfigureAwait(false))
                .Select(r => (start + (long)r.Offset, start + (long)r.End)));
        }
        catch (ObjectNotFoundException)
        {
            return new RangeSet([]);
        }
    }

    /// <summary>Returns the ranges of the volume in which an object may have changed since a snapshot.</summary>
    public async Task<RangeSet> MapDifferenceAsync(long number, long since)
    {
        string name = VolumeNames.ObjectName(number);
        (long start, long end) = (number << _shift, (number + 1) << _shift);
        long size;
        IReadOnlyList<StoredRange> changed;
        try
        {
            size = (await data.StatAsync(name).ConfigureAwait(false)).Size;
            changed = await data.MapChangesAsync(
                name, (ulong)since, 0, (ulong)volume.Info.ObjectSize, CancellationToken.None).ConfigureAwait(false);
        }
        catch (ObjectNotFoundException)
        {
            return new RangeSet([(start, end)]);
        }

        List<(long, long)> ranges = [.. changed.Select(r => (start + (long)r.Offset, start + (long)r.End))];
        if (size < volume.Info.ObjectSize && await SizeAtAsync(name, since).ConfigureAwait(false) is var before && before > size)
        {
            ranges.Add((start + size, start + before)); // It ends earlier by now: what lay behind that end is zero.
        }

        return new RangeSet(ranges);
    }

    /// <summary>
    /// Returns the size of an object at a snapshot. If a clone lacked the object then, all of the parent's object may have shown.
    /// </summary>
    private async Task<long> SizeAtAsync(string name, long snapshot)
    {
        try
        {
            return (await data.AtSnapshot(snapshot).StatAsync(name).ConfigureAwait(false)).Size;
        }
        catch (ObjectNotFoundException)
        {
            return volume.Info.IsClone ? volume.Info.ObjectSize : 0;
        }
    }

    private async Task<IEnumerable<VolumeExtent>> MapChangedObjectAsync(long number, long since)
    {
        RangeSet changed = await MapDifferenceAsync(number, since).ConfigureAwait(false);
        if (changed.IsEmpty)
        {
            return [];
        }

        long start = number << _shift;
        RangeSet held = new((await volume.Extents.MapObjectAsync(start, start + volume.Info.ObjectSize).ConfigureAwait(false))
            .Where(static e => e.IsData).Select(static e => (e.Offset, e.Offset + e.Length)));
        return changed.And(held).Ranges.Select(static r => new VolumeExtent(r.Start, r.End - r.Start, true))
            .Concat(changed.Except(held).Ranges.Select(static r => new VolumeExtent(r.Start, r.End - r.Start, false)))
            .OrderBy(static e => e.Offset);
    }

    private static VolumeExtent Cut(VolumeExtent extent, long from, long to)
    {
        (long start, long end) = (Math.Max(extent.Offset, from), Math.Min(extent.Offset + extent.Length, to));
        return new VolumeExtent(start, Math.Max(0, end - start), extent.IsData);
    }
}
