using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Volumes.Clones;
using Cairn.Volumes.Copying;

namespace Cairn.Volumes.Extents;

/// <summary>Determines what has changed in a volume since a snapshot, and can roll back those changes.</summary>
internal sealed class VolumeDiffCalculator(Volume volume)
{
    /// <summary>
    /// The number of objects whose data is compared concurrently. Each needs two buffers of the object size.
    /// </summary>
    private const int CompareConcurrency = 4;

    /// <summary>The size of each write that copies an object from a snapshot.</summary>
    private const int CopyPieceBytes = 1 << 20;

    private readonly int _objectSizeLog2 = int.Log2(volume.Info.ObjectSize);
    private readonly SemaphoreSlim _compareSlots = new(CompareConcurrency);

    /// <summary>
    /// The latest comparison of two snapshots. They are immutable, and backups query them range by range.
    /// </summary>
    private volatile ChangedObjects? _cached;

    /// <summary>Lists the extents that have changed since a snapshot, in all objects that overlap a range.</summary>
    public async IAsyncEnumerable<VolumeExtent> GetChangedExtentsAsync(
        long since,
        long offset,
        long end,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        // The volume's record is refreshed after each new listing, and so shows any loss that has affected the list.
        (Volume earlier, long[] changed) = await ListChangedObjectsAsync(since, cancellationToken).NoContext();

        // A loss changes the volume and its snapshots alike, so comparing them would not reveal it.
        IAsyncEnumerable<VolumeExtent> extents = volume.Record.MayHaveLostDataSince((ulong)since)
            ? volume.Extents.GetExtentsAsync(offset, end, cancellationToken)
            : CompareObjectsAsync(earlier, changed, offset, end, cancellationToken);
        await foreach (VolumeExtent extent in extents.NoContext())
        {
            yield return extent;
        }
    }

    /// <summary>Lists the changed extents of those objects that overlap a range.</summary>
    private async IAsyncEnumerable<VolumeExtent> CompareObjectsAsync(
        Volume earlier,
        long[] changed,
        long offset,
        long end,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        IEnumerable<long> inRange = changed.Where(number => ObjectOverlaps(number, offset, end));
        foreach (long[] batch in inRange.Chunk(ExtentMapper.MapBatchSize))
        {
            cancellationToken.ThrowIfCancellationRequested();
            IEnumerable<Task<IEnumerable<VolumeExtent>>> queries = batch.Select(number =>
                GetChangedObjectExtentsAsync(number, earlier)
            );
            IEnumerable<VolumeExtent>[] extentsByObject = await Task.WhenAll(queries)
                .WaitAsync(cancellationToken)
                .NoContext();
            foreach (VolumeExtent extent in extentsByObject.SelectMany(static extents => extents))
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
        volume.Views.QueryAsync(view => ListOwnChangedObjectsAsync(view, since, cancellationToken));

    /// <summary>
    /// Rolls back every object to a snapshot. The exclusive lock is held, and no client is writing to the volume.
    /// </summary>
    public async Task RestoreObjectsAsync(
        long snapshot,
        long startOffset,
        IProgress<CopyProgress>? progress,
        CancellationToken cancellationToken
    )
    {
        long[] changed = await ListOwnChangedObjectsAsync(snapshot, cancellationToken).NoContext();
        ObjectCopy rollback = new(volume, _ => changed.ToAsyncEnumerable(), RestoreObjectAsync)
        {
            StartOffset = startOffset,
        };
        await rollback.RunAsync(new CopyEngine(progress), Volume.ObjectConcurrency, cancellationToken).NoContext();

        async Task RestoreObjectAsync(long number)
        {
            await volume.ExclusiveLock.EnsureAcquiredAsync(first: number, last: number).NoContext();
            volume.ExclusiveLock.ObjectMap.MarkObjectExists(number);
            try
            {
                await volume.ModifyObjectAsync(number, new ObjectOperation().Restore(snapshot)).NoContext();
            }
            catch (CairnException e) when (e.Status == CairnStatus.TooLarge)
            {
                // The object has too many scattered changes for the OSD to restore it in one operation.
                await CopyFromSnapshotAsync(number, snapshot, cancellationToken).NoContext();
            }
        }
    }

    /// <summary>
    /// Returns the size of an object, or null if the volume does not have it. The object map is not consulted.
    /// </summary>
    public Task<long?> GetObjectSizeAsync(long number)
    {
        return QueryObjectAsync(GetSizeAsync, ifMissing: null);

        async Task<long?> GetSizeAsync(PoolContext objects)
        {
            ObjectInfo info = await objects.StatAsync(ObjectNames.Get(number)).NoContext();
            return info.Size;
        }
    }

    /// <summary>
    /// Returns an object's ranges, as volume offsets, that may have changed since a snapshot, including everything
    /// beyond the object's end.
    /// </summary>
    public async Task<RangeSet> GetChangedRangesAsync(long number, long since)
    {
        ObjectRange all = new(0, volume.Info.ObjectSize);
        IReadOnlyList<ObjectRange> changed = await QueryObjectAsync(GetRangesAsync, ifMissing: [all]).NoContext();
        long? size = await GetObjectSizeAsync(number).NoContext();
        ObjectRange beyondEnd = all with { Offset = size ?? 0 };
        return ToVolumeRanges(number, [.. changed, beyondEnd]);

        Task<IReadOnlyList<ObjectRange>> GetRangesAsync(PoolContext objects) =>
            objects.GetChangedRangesAsync(ObjectNames.Get(number), since, all.End);
    }

    /// <summary>Returns the part of the block at an offset that is within the data. It may be empty.</summary>
    private static ReadOnlySpan<byte> GetBlock(ReadOnlySpan<byte> data, int offset)
    {
        int start = Math.Min(offset, data.Length);
        int end = Math.Min(offset + Volume.SectorBytes, data.Length);
        return data[start..end];
    }

    /// <summary>
    /// Whether two blocks read the same. Either may be shorter than the other, and continues with zeros.
    /// </summary>
    private static bool AreEqual(ReadOnlySpan<byte> left, ReadOnlySpan<byte> right)
    {
        int common = Math.Min(left.Length, right.Length);
        return left[..common].SequenceEqual(right[..common])
            && !left[common..].ContainsAnyExcept((byte)0)
            && !right[common..].ContainsAnyExcept((byte)0);
    }

    /// <summary>Whether a volume is a clone that does not have an object of its own with this number.</summary>
    private static async Task<bool> IsInheritedAsync(Volume volume, long number)
    {
        if (volume.View.Parent is null)
        {
            return false;
        }

        long? size = await volume.Changes.GetObjectSizeAsync(number).NoContext();
        return size is null;
    }

    private static IEnumerable<VolumeExtent> ToExtents(RangeSet set, bool isData) =>
        set.Ranges.Select(range => new VolumeExtent(range.Start, range.Length, isData));

    private bool ObjectOverlaps(long number, long offset, long end)
    {
        long objectStart = number << _objectSizeLog2;
        long objectEnd = (number + 1) << _objectSizeLog2;
        return objectEnd > offset && objectStart < end;
    }

    private async Task<long[]> ListOwnChangedObjectsAsync(
        ReadView view,
        long? since,
        CancellationToken cancellationToken
    )
    {
        SortedSet<long> numbers = [];
        await foreach (string name in view.Objects.ListChangesAsync(since, cancellationToken).NoContext())
        {
            if (ObjectNames.TryParse(name, volume.Info.ObjectSize, out long number))
            {
                numbers.Add(number);
            }
        }

        return [.. numbers];
    }

    /// <summary>
    /// Restores an object that has too many scattered changes for one operation. This need not be atomic, because the
    /// volume cannot be used until the whole restore is complete.
    /// </summary>
    private async Task CopyFromSnapshotAsync(long number, long snapshot, CancellationToken cancellationToken)
    {
        string name = ObjectNames.Get(number);
        ObjectInfo info = await StatAtSnapshotAsync(name, snapshot, cancellationToken).NoContext();

        // The object first becomes a hole of its former size, so only the ranges that had data need to be copied.
        ObjectOperation clear = new ObjectOperation().Truncate(0).Truncate(info.Size);
        await volume.ModifyObjectAsync(number, clear).NoContext();

        IReadOnlyList<ObjectRange> allocated = await GetAllocatedAtSnapshotAsync(
                name,
                snapshot,
                info.Size,
                cancellationToken
            )
            .NoContext();
        foreach (ObjectRange range in allocated)
        {
            for (long offset = range.Offset; offset < range.End; offset += CopyPieceBytes)
            {
                long length = Math.Min(CopyPieceBytes, range.End - offset);
                byte[] data = await ReadAtSnapshotAsync(name, snapshot, offset, length, cancellationToken).NoContext();
                await volume.ModifyObjectAsync(number, new ObjectOperation().Write(offset, data)).NoContext();
            }
        }
    }

    private Task<ObjectInfo> StatAtSnapshotAsync(string name, long snapshot, CancellationToken token) =>
        volume.Views.QueryAsync(view => view.Objects.AtSnapshot(snapshot).StatAsync(name, token));

    private Task<IReadOnlyList<ObjectRange>> GetAllocatedAtSnapshotAsync(
        string name,
        long snapshot,
        long size,
        CancellationToken token
    ) =>
        volume.Views.QueryAsync(view =>
            view.Objects.AtSnapshot(snapshot).GetAllocatedRangesAsync(name, 0, size, token)
        );

    private Task<byte[]> ReadAtSnapshotAsync(
        string name,
        long snapshot,
        long offset,
        long length,
        CancellationToken token
    ) => volume.Views.QueryAsync(view => view.Objects.AtSnapshot(snapshot).ReadAsync(name, offset, length, token));

    private RangeSet ToVolumeRanges(long number, IEnumerable<ObjectRange> ranges)
    {
        long objectStart = number << _objectSizeLog2;
        return new RangeSet(ranges.Select(r => new VolumeRange(objectStart + r.Offset, objectStart + r.End)));
    }

    /// <summary>Runs a query on one object, and returns <paramref name="ifMissing"/> if it does not exist.</summary>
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

    /// <summary>
    /// Lists the objects that may read differently than they did at a snapshot. For a clone, that includes objects
    /// whose data comes from its parent.
    /// </summary>
    private async Task<ChangedObjects> ListChangedObjectsAsync(long since, CancellationToken cancellationToken)
    {
        ChangedObjects? cached = _cached;
        if (cached is not null && cached.Earlier.Info.SnapshotId == since)
        {
            return cached;
        }

        long[] ownChanged = await ListOwnChangedObjectsAsync(since, cancellationToken).NoContext();
        SortedSet<long> numbers = [.. ownChanged];

        // AtSnapshot needs the volume's size at the snapshot from the volume's record. The cached record is updated
        // only periodically, and so may predate the snapshot.
        await volume.RefreshAsync().NoContext();
        Volume earlier = volume.AtSnapshot(since);

        await AddObjectsBeyondEarlierEndAsync(numbers, earlier, cancellationToken).NoContext();
        await AddObjectsWithChangedInheritanceAsync(numbers, earlier, cancellationToken).NoContext();

        // Only the result for a snapshot can be cached, because the live volume keeps changing.
        ChangedObjects result = new(earlier, [.. numbers]);
        bool isSnapshot = volume.Info.SnapshotId > 0;
        _cached = isSnapshot ? result : null;
        return result;
    }

    /// <summary>
    /// Adds the objects beyond the end of a snapshot that was taken during a shrink. They still had data then, which a
    /// restore can make visible without changing them.
    /// </summary>
    private async Task AddObjectsBeyondEarlierEndAsync(
        SortedSet<long> numbers,
        Volume earlier,
        CancellationToken cancellationToken
    )
    {
        bool wasShrinking = earlier.Info.DataEnd > earlier.Size;
        if (wasShrinking && volume.Size > earlier.Size)
        {
            long[] all = await ListOwnChangedObjectsAsync(since: null, cancellationToken).NoContext();
            long firstBeyondEnd = earlier.Size >> _objectSizeLog2;
            numbers.UnionWith(all.Where(number => number >= firstBeyondEnd));
        }
    }

    /// <summary>
    /// Adds the objects that a clone inherits from its parent either now or at a snapshot, but not at both times,
    /// because it was flattened, shrunk or restored in between.
    /// </summary>
    private async Task AddObjectsWithChangedInheritanceAsync(
        SortedSet<long> numbers,
        Volume earlier,
        CancellationToken cancellationToken
    )
    {
        // A parent's Size is its overlap: the number of bytes at the start of the volume that show its data.
        ParentLayer? earlierParent = earlier.View.Parent;
        ParentLayer? currentParent = volume.View.Parent;
        long earlierOverlap = earlierParent?.Size ?? 0;
        long currentOverlap = currentParent?.Size ?? 0;
        ParentLayer? larger = earlierOverlap > currentOverlap ? earlierParent : currentParent;
        if (larger is null || earlierOverlap == currentOverlap)
        {
            return;
        }

        // The objects in question are between the ends of the two overlaps, which only the larger one covers. Its
        // Objects property is the number of objects that it covers, and so marks its end.
        long first = Math.Min(earlierOverlap, currentOverlap) >> _objectSizeLog2;
        await foreach (long number in larger.ListObjectsAsync(first, larger.Objects, cancellationToken).NoContext())
        {
            numbers.Add(number);
        }
    }

    /// <summary>
    /// Returns the extents of an object that have been written or zeroed since the snapshot, in order. All ranges are
    /// offsets in the volume.
    /// </summary>
    /// <param name="earlier">The volume as it was at the snapshot.</param>
    private async Task<IEnumerable<VolumeExtent>> GetChangedObjectExtentsAsync(long number, Volume earlier)
    {
        RangeSet data = await volume.Extents.GetDataRangesAsync(number).NoContext();
        RangeSet earlierData = await earlier.Extents.GetDataRangesAsync(number).NoContext();

        bool isEverInherited = await IsInheritedAsync(earlier, number).NoContext();
        if (!isEverInherited)
        {
            isEverInherited = await IsInheritedAsync(volume, number).NoContext();
        }

        // A clone copies an inherited object from its parent before the first write, so the OSD reports all of it as
        // changed. Only a comparison shows which data is the same. That is pointless if either version has no data.
        bool bothHaveData = !earlierData.IsEmpty && !data.IsEmpty;
        bool mustCompareData = isEverInherited && bothHaveData;
        RangeSet changed = mustCompareData
            ? await CompareAsync(number, earlier).NoContext()
            : await GetChangedRangesAsync(number, earlier.Info.SnapshotId).NoContext();

        // This adds the whole range by which the volume has grown. The last call then keeps only the parts where this
        // object has or had data.
        RangeSet changedOrGrown = IncludeVolumeGrowth(changed, earlier);
        return ToWrittenAndZeroedExtents(changedOrGrown, data, earlierData);
    }

    /// <summary>Adds the range by which the volume has grown since the snapshot. It is empty if it has not.</summary>
    private RangeSet IncludeVolumeGrowth(RangeSet changed, Volume earlier)
    {
        VolumeRange growth = new(earlier.Size, volume.Size);
        return new RangeSet([.. changed.Ranges, growth]);
    }

    /// <summary>Divides changed ranges into data extents and holes, in order.</summary>
    private static IEnumerable<VolumeExtent> ToWrittenAndZeroedExtents(
        RangeSet changed,
        RangeSet data,
        RangeSet earlierData
    )
    {
        // A changed range was written if it has data now, and zeroed if it had data only at the snapshot.
        RangeSet written = changed.Intersect(data);
        RangeSet zeroed = changed.Except(data).Intersect(earlierData);
        IEnumerable<VolumeExtent> extents = ToExtents(written, isData: true).Concat(ToExtents(zeroed, isData: false));
        return extents.OrderBy(static e => e.Offset);
    }

    /// <summary>Returns the blocks of an object that read differently than they did at the snapshot.</summary>
    private async Task<RangeSet> CompareAsync(long number, Volume earlier)
    {
        long start = number << _objectSizeLog2;
        await _compareSlots.WaitAsync().NoContext();
        try
        {
            using ObjectChunk now = await volume.ReadChunkAsync(start, volume.Info.ObjectSize).NoContext();
            int earlierLength = earlier.GetLengthInObject(start, earlier.Size - start);
            using ObjectChunk before = await earlier.ReadChunkAsync(start, earlierLength).NoContext();
            return FindDifferentBlocks(start, now.Data.Span, before.Data.Span);
        }
        finally
        {
            _compareSlots.Release();
        }
    }

    /// <summary>
    /// Compares two versions of an object, and returns the blocks that differ as ranges of the volume.
    /// </summary>
    private RangeSet FindDifferentBlocks(long objectStart, ReadOnlySpan<byte> now, ReadOnlySpan<byte> before)
    {
        List<VolumeRange> different = [];
        int blockCount = volume.Info.ObjectSize / Volume.SectorBytes;
        for (int block = 0; block < blockCount; block++)
        {
            int offset = block * Volume.SectorBytes;
            if (!AreEqual(GetBlock(now, offset), GetBlock(before, offset)))
            {
                long blockStart = objectStart + offset;
                different.Add(new VolumeRange(blockStart, blockStart + Volume.SectorBytes));
            }
        }

        return new RangeSet(different);
    }

    /// <param name="Earlier">The volume at the snapshot.</param>
    /// <param name="Numbers">The numbers of the objects that may have changed since, in ascending order.</param>
    private sealed record ChangedObjects(Volume Earlier, long[] Numbers);
}
