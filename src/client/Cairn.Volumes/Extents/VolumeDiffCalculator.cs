using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Volumes.Clones;

namespace Cairn.Volumes.Extents;

/// <summary>Determines what has changed in a volume since a snapshot, and can roll back those changes.</summary>
internal sealed class VolumeDiffCalculator(Volume volume)
{
    /// <summary>
    /// The number of objects whose data is compared concurrently. Each needs two buffers of the object size.
    /// </summary>
    private const int CompareConcurrency = 4;

    private readonly int _shift = int.Log2(volume.Info.ObjectSize);
    private readonly SemaphoreSlim _compareSlots = new(CompareConcurrency);

    /// <summary>
    /// The latest comparison of two snapshots. They are immutable, and backups query them range by range.
    /// </summary>
    private volatile Tuple<Volume, long[]>? _cached;

    /// <summary>Lists the extents that have changed since a snapshot, in all objects that overlap a range.</summary>
    public async IAsyncEnumerable<VolumeExtent> GetChangedExtentsAsync(
        long since,
        long offset,
        long end,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        (Volume earlier, long[] changed) = await ListChangedObjectsAsync(since, cancellationToken).NoContext();
        foreach (
            long[] batch in changed
                .Where(n => (n + 1) << _shift > offset && n << _shift < end)
                .Chunk(ExtentMapper.MapBatchSize)
        )
        {
            cancellationToken.ThrowIfCancellationRequested();
            foreach (
                VolumeExtent extent in (
                    await Task.WhenAll(batch.Select(n => GetChangedObjectExtentsAsync(n, earlier))).NoContext()
                ).SelectMany(static e => e)
            )
            {
                yield return extent;
            }
        }
    }

    /// <summary>
    /// Returns the numbers of the volume's own objects that may have changed since a snapshot, in ascending order.
    /// </summary>
    /// <param name="since">The snapshot, or null to list all objects.</param>
    public Task<long[]> ListOwnChangedObjectsAsync(long? since, CancellationToken cancellationToken) =>
        volume.Views.QueryAsync(async view =>
        {
            SortedSet<long> numbers = [];
            await foreach (string name in view.Objects.ListChangesAsync(since, cancellationToken).NoContext())
            {
                if (ObjectNames.TryParse(name, volume.Info.ObjectSize, out long number))
                {
                    numbers.Add(number);
                }
            }

            return numbers.ToArray();
        });

    /// <summary>
    /// Rolls back every object to a snapshot. The exclusive lock is held, and no client is writing to the volume.
    /// </summary>
    public async Task RestoreObjectsAsync(
        long snapshot,
        IProgress<long>? progress,
        CancellationToken cancellationToken
    ) =>
        await Concurrency
            .ForEachAsync(
                await ListOwnChangedObjectsAsync(snapshot, cancellationToken).NoContext(),
                Volume.ObjectConcurrency,
                async number =>
                {
                    await volume.ExclusiveLock.EnsureAcquiredAsync(number, number).NoContext();
                    volume.ExclusiveLock.MarkObjectExists(number);
                    try
                    {
                        await volume.ModifyObjectAsync(number, new ObjectOperation().Restore(snapshot)).NoContext();
                    }
                    catch (CairnException e) when (e.Status == CairnStatus.TooLarge)
                    {
                        await CopyFromSnapshotAsync(number, snapshot, cancellationToken).NoContext();
                    }

                    progress?.Report(volume.Info.ObjectSize);
                },
                cancellationToken
            )
            .NoContext();

    /// <summary>
    /// Returns the size of an object, or null if the volume does not have it. The object map is not consulted.
    /// </summary>
    public Task<long?> GetObjectSizeAsync(long number) =>
        QueryObjectAsync<long?>(
            async objects => (await objects.StatAsync(ObjectNames.Get(number)).NoContext()).Size,
            null
        );

    /// <summary>
    /// Returns the ranges of the volume in which an object has data, excluding data inherited from a parent.
    /// </summary>
    public async Task<RangeSet> GetAllocatedRangesAsync(long number) =>
        ToVolumeRanges(
            number,
            await QueryObjectAsync(
                    objects => objects.GetAllocatedRangesAsync(ObjectNames.Get(number), 0, volume.Info.ObjectSize),
                    []
                )
                .NoContext()
        );

    /// <summary>
    /// Returns an object's ranges, as volume offsets, that may have changed since a snapshot, including everything
    /// beyond the object's end.
    /// </summary>
    public async Task<RangeSet> GetChangedRangesAsync(long number, long since)
    {
        ObjectRange all = new(0, volume.Info.ObjectSize);
        IReadOnlyList<ObjectRange> changed = await QueryObjectAsync(
                objects => objects.GetChangedRangesAsync(ObjectNames.Get(number), since, all.End),
                [all]
            )
            .NoContext();
        return ToVolumeRanges(
            number,
            [.. changed, all with { Offset = await GetObjectSizeAsync(number).NoContext() ?? 0 }]
        );
    }

    /// <summary>
    /// Whether two blocks read the same. Either may be shorter than the other, and continues with zeros.
    /// </summary>
    private static bool AreEqual(ReadOnlySpan<byte> a, ReadOnlySpan<byte> b, int at)
    {
        a = a[Math.Min(at, a.Length)..Math.Min(at + Volume.SectorBytes, a.Length)];
        b = b[Math.Min(at, b.Length)..Math.Min(at + Volume.SectorBytes, b.Length)];
        int common = Math.Min(a.Length, b.Length);
        return a[..common].SequenceEqual(b[..common])
            && !a[common..].ContainsAnyExcept((byte)0)
            && !b[common..].ContainsAnyExcept((byte)0);
    }

    /// <summary>
    /// Restores an object that has too many scattered changes for one operation. This need not be atomic, because the
    /// volume cannot be used until the whole restore is complete.
    /// </summary>
    private async Task CopyFromSnapshotAsync(long number, long snapshot, CancellationToken cancellationToken)
    {
        const int PieceBytes = 1 << 20;
        string name = ObjectNames.Get(number);
        Task<T> QueryAsync<T>(Func<PoolContext, Task<T>> query) =>
            volume.Views.QueryAsync(v => query(v.Objects.AtSnapshot(snapshot)));
        long size = (await QueryAsync(o => o.StatAsync(name, cancellationToken)).NoContext()).Size;
        await volume.ModifyObjectAsync(number, new ObjectOperation().Truncate(0).Truncate(size)).NoContext();
        foreach (
            ObjectRange range in await QueryAsync(o => o.GetAllocatedRangesAsync(name, 0, size, cancellationToken))
                .NoContext()
        )
        {
            for (long at = range.Offset; at < range.End; at += PieceBytes)
            {
                long length = Math.Min(PieceBytes, range.End - at);
                byte[] data = await QueryAsync(o => o.ReadAsync(name, at, length, cancellationToken)).NoContext();
                await volume.ModifyObjectAsync(number, new ObjectOperation().Write(at, data)).NoContext();
            }
        }
    }

    private RangeSet ToVolumeRanges(long number, IEnumerable<ObjectRange> ranges) =>
        new(ranges.Select(r => ((number << _shift) + r.Offset, (number << _shift) + r.End)));

    private Task<T> QueryObjectAsync<T>(Func<PoolContext, Task<T>> query, T ifMissing) =>
        volume.Views.QueryAsync(async view =>
        {
            try
            {
                return await query(view.Objects).NoContext();
            }
            catch (ObjectNotFoundException)
            {
                return ifMissing;
            }
        });

    /// <returns>
    /// The volume at the snapshot, and the numbers of the objects that may have changed since, in ascending order.
    /// </returns>
    private async Task<Tuple<Volume, long[]>> ListChangedObjectsAsync(long since, CancellationToken cancellationToken)
    {
        if (_cached is { } cached && cached.Item1.Info.SnapshotId == since)
        {
            return cached;
        }

        SortedSet<long> numbers = [.. await ListOwnChangedObjectsAsync(since, cancellationToken).NoContext()];

        // The record has the sizes at the snapshot, which may be newer than the last heartbeat.
        await volume.RefreshAsync().NoContext();
        Volume earlier = volume.AtSnapshot(since);

        // During a shrink, objects still have data beyond the end. A restore can make that data visible without
        // changing them.
        if (earlier.Info.DataEnd > earlier.Size && volume.Size > earlier.Size)
        {
            long[] all = await ListOwnChangedObjectsAsync(null, cancellationToken).NoContext();
            numbers.UnionWith(all.Where(n => n >= earlier.Size >> _shift));
        }

        // A clone may have an object at neither time, but inherit it at only one, because it was flattened, shrunk or
        // restored in between.
        (ParentLayer? before, ParentLayer? now) = (earlier.View.Parent, volume.View.Parent);
        if ((before?.Size ?? 0) != (now?.Size ?? 0))
        {
            (ParentLayer larger, ParentLayer? smaller) =
                before?.Size > (now?.Size ?? 0) ? (before!, now) : (now!, before);
            long first = (smaller?.Size ?? 0) >> _shift;
            await foreach (long number in larger.ListObjectsAsync(first, larger.Objects, cancellationToken).NoContext())
            {
                numbers.Add(number);
            }
        }

        Tuple<Volume, long[]> result = new(earlier, [.. numbers]);
        _cached = volume.Info.SnapshotId > 0 ? result : null;
        return result;
    }

    private async Task<IEnumerable<VolumeExtent>> GetChangedObjectExtentsAsync(long number, Volume earlier)
    {
        RangeSet data = await volume.Extents.GetDataRangesAsync(number).NoContext();
        RangeSet earlierData = await earlier.Extents.GetDataRangesAsync(number).NoContext();

        // To an OSD, a copy-up has changed the entire object. Only the data shows what the volume's user changed.
        bool isInherited =
            (earlier.View.Parent is not null && await earlier.Changes.GetObjectSizeAsync(number).NoContext() is null)
            || (volume.View.Parent is not null && await GetObjectSizeAsync(number).NoContext() is null);
        RangeSet changed = await (
            isInherited && !earlierData.IsEmpty && !data.IsEmpty
                ? CompareAsync(number, earlier)
                : GetChangedRangesAsync(number, earlier.Info.SnapshotId)
        ).NoContext();
        changed = new RangeSet([.. changed.Ranges, (earlier.Size, volume.Size)]);
        (RangeSet written, RangeSet zeroed) = (changed.Intersect(data), changed.Except(data).Intersect(earlierData));
        return written
            .Ranges.Select(static r => new VolumeExtent(r.Start, r.End - r.Start, true))
            .Concat(zeroed.Ranges.Select(static r => new VolumeExtent(r.Start, r.End - r.Start, false)))
            .OrderBy(static e => e.Offset);
    }

    /// <summary>Returns the blocks of an object that read differently than they did at the snapshot.</summary>
    private async Task<RangeSet> CompareAsync(long number, Volume earlier)
    {
        long start = number << _shift;
        await _compareSlots.WaitAsync().NoContext();
        try
        {
            using ObjectChunk now = await volume.ReadChunkAsync(start, volume.Info.ObjectSize).NoContext();
            using ObjectChunk before = await earlier
                .ReadChunkAsync(start, earlier.GetLengthInObject(start, earlier.Size - start))
                .NoContext();
            return new RangeSet(
                from block in Enumerable.Range(0, volume.Info.ObjectSize / Volume.SectorBytes)
                let at = block * Volume.SectorBytes
                where !AreEqual(now.Data.Span, before.Data.Span, at)
                select (start + at, start + at + Volume.SectorBytes)
            );
        }
        finally
        {
            _compareSlots.Release();
        }
    }
}
