using System.Collections;
using System.Runtime.CompilerServices;
using Cairn.Client;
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

    private readonly int _objectSizeLog2 = int.Log2(volume.Info.ObjectSize);

    /// <summary>
    /// Lists the data extents and holes of a range, exact to the byte. It works in batches of objects: it first finds
    /// out which of them exist, and then asks those for their extents.
    /// </summary>
    public async IAsyncEnumerable<VolumeExtent> GetExtentsAsync(
        long offset,
        long end,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        ExistenceCache existence = new(end);
        if (HasTooManyObjectsToProbe(end - offset))
        {
            // A listing of the volume's objects reveals the holes between them, which then need no queries.
            existence.Listing = await ListObjectsAsync(cancellationToken).NoContext();
        }

        while (offset < end)
        {
            cancellationToken.ThrowIfCancellationRequested();

            long holeEnd = SkipKnownHole(existence, offset);
            if (holeEnd > offset)
            {
                yield return new VolumeExtent(offset, holeEnd - offset, IsData: false);
                offset = holeEnd;
                continue;
            }

            // QueryAsync repeats the batch with a new view of the volume if it has been moved or flattened meanwhile.
            long batchEnd = Math.Min(end, GetBatchEnd(offset));
            IEnumerable<VolumeExtent> batch = await volume
                .Views.QueryAsync(view => MapBatchAsync(view, offset, batchEnd, existence))
                .WaitAsync(cancellationToken)
                .NoContext();
            foreach (VolumeExtent extent in batch)
            {
                yield return extent;
            }

            offset = batchEnd;
        }
    }

    /// <summary>Returns the numbers of all objects that the volume may have or inherit, in ascending order.</summary>
    public Task<long[]> ListObjectsAsync(CancellationToken cancellationToken) =>
        volume.Views.QueryAsync(view => ListObjectsAsync(view, cancellationToken));

    /// <summary>
    /// Returns the ranges in which an object, or the parent in its place, has data within the volume's size.
    /// </summary>
    public async Task<RangeSet> GetDataRangesAsync(long number)
    {
        long start = GetObjectStart(number);
        long end = Math.Min(GetObjectStart(number + 1), volume.Size);
        if (start >= end)
        {
            return new RangeSet([]);
        }

        IEnumerable<VolumeExtent> extents = await volume
            .Views.QueryAsync(view => GetObjectExtentsAsync(view, start, end))
            .NoContext();
        IEnumerable<VolumeExtent> data = extents.Where(static e => e.IsData);
        return new RangeSet(data.Select(static e => new VolumeRange(e.Offset, e.Offset + e.Length)));
    }

    private async Task<long[]> ListObjectsAsync(ReadView view, CancellationToken cancellationToken)
    {
        long[] own = await volume.Changes.ListOwnChangedObjectsAsync(since: null, cancellationToken).NoContext();
        SortedSet<long> numbers = [.. own];
        if (view.Parent is not null)
        {
            await foreach (long number in view.Parent.ListObjectsAsync(0, long.MaxValue, cancellationToken).NoContext())
            {
                numbers.Add(number);
            }
        }

        return [.. numbers];
    }

    /// <summary>Returns the extents of a batch, after finding out which of its objects exist if necessary.</summary>
    private async Task<IEnumerable<VolumeExtent>> MapBatchAsync(ReadView view, long from, long to, ExistenceCache cache)
    {
        long lastInBatch = GetObjectNumber(to - 1);
        bool isBatchCached = lastInBatch < cache.Found.End && cache.Found.Parent == view.Parent;
        if (!isBatchCached)
        {
            cache.Found = await FindObjectsAsync(view, from, cache.RangeEnd, cache.ObjectsPerQuery).NoContext();
        }

        return await GetBatchExtentsAsync(view, from, to, cache.Found).NoContext();
    }

    private bool HasTooManyObjectsToProbe(long length) => (length >> _objectSizeLog2) > ObjectBitmap.MaxProbedObjects;

    private long GetBatchEnd(long offset) => GetObjectStart(GetObjectNumber(offset) + MapBatchSize);

    /// <summary>Returns the end of the hole that the listing shows at an offset, or else that offset.</summary>
    private long SkipKnownHole(ExistenceCache cache, long offset) =>
        cache.Listing is null ? offset : SkipUnlistedObjects(cache.Listing, offset, cache.RangeEnd);

    /// <summary>Returns the first offset in a range that is within a listed object, or else the range's end.</summary>
    private long SkipUnlistedObjects(long[] listed, long offset, long end)
    {
        int index = Array.BinarySearch(listed, GetObjectNumber(offset));
        if (index >= 0)
        {
            return offset;
        }

        int nextIndex = ~index;
        if (nextIndex == listed.Length)
        {
            return end;
        }

        return Math.Min(end, GetObjectStart(listed[nextIndex]));
    }

    /// <summary>Checks which of the first <paramref name="maxCount"/> objects of a range of bytes exist.</summary>
    private async Task<FoundObjects> FindObjectsAsync(ReadView view, long from, long to, int maxCount)
    {
        long first = GetObjectNumber(from);
        long last = GetObjectNumber(to - 1);
        int count = (int)Math.Min(last - first + 1, maxCount);
        BitArray exists = await volume.ExclusiveLock.FindObjectsAsync(view, first, count).NoContext();
        return new FoundObjects(view.Parent, first, exists);
    }

    /// <summary>
    /// Returns the extents of a range of bytes by querying its objects concurrently. Where the volume has no object,
    /// the extents are those of its parent, or a hole.
    /// </summary>
    /// <param name="found">Which objects of the range exist.</param>
    private async Task<IEnumerable<VolumeExtent>> GetBatchExtentsAsync(
        ReadView view,
        long from,
        long to,
        FoundObjects found
    )
    {
        List<Task<IEnumerable<VolumeExtent>>> queries = [];
        for (long number = GetObjectNumber(from); GetObjectStart(number) < to; number++)
        {
            long start = Math.Max(from, GetObjectStart(number));
            long end = Math.Min(to, GetObjectStart(number + 1));
            Task<IEnumerable<VolumeExtent>> query = found.Contains(number)
                ? GetObjectExtentsAsync(view, start, end)
                : GetParentExtentsAsync(view, start, end);
            queries.Add(query);
        }

        IEnumerable<VolumeExtent>[] extentsByObject = await Task.WhenAll(queries).NoContext();
        return extentsByObject.SelectMany(static extents => extents);
    }

    /// <summary>Returns the data extents and holes of a range within a single object, in order.</summary>
    private async Task<IEnumerable<VolumeExtent>> GetObjectExtentsAsync(ReadView view, long start, long end)
    {
        string name = ObjectNames.Get(GetObjectNumber(start));
        long offsetInObject = volume.GetOffsetInObject(start);
        IReadOnlyList<ObjectRange> allocated;
        try
        {
            allocated = await view.Objects.GetAllocatedRangesAsync(name, offsetInObject, end - start).NoContext();
        }
        catch (ObjectNotFoundException)
        {
            // The object was removed concurrently. The range then shows the parent's data in a clone, or else a hole.
            return await GetParentExtentsAsync(view, start, end).NoContext();
        }

        // The allocated ranges are relative to the object, and are converted to offsets in the volume. They are data,
        // and the gaps around them are holes. AddExtent skips a gap that is empty.
        List<VolumeExtent> extents = [];
        long objectStart = start - offsetInObject;
        long position = start;
        foreach (ObjectRange range in allocated)
        {
            long from = Math.Max(position, objectStart + range.Offset);
            long to = Math.Min(end, objectStart + range.End);
            if (from < to)
            {
                AddExtent(extents, position, from, isData: false);
                AddExtent(extents, from, to, isData: true);
                position = to;
            }
        }

        AddExtent(extents, position, end, isData: false);
        return extents;
    }

    private long GetObjectNumber(long offset) => offset >> _objectSizeLog2;

    private long GetObjectStart(long number) => number << _objectSizeLog2;

    private static void AddExtent(List<VolumeExtent> extents, long from, long to, bool isData)
    {
        if (from < to)
        {
            extents.Add(new VolumeExtent(from, to - from, isData));
        }
    }

    private static async Task<IEnumerable<VolumeExtent>> GetParentExtentsAsync(ReadView view, long start, long end)
    {
        if (view.Parent is null)
        {
            return [new VolumeExtent(start, end - start, IsData: false)];
        }

        return await view.Parent.GetExtentsAsync(start, end - start).NoContext();
    }

    /// <summary>Which of a run of consecutive objects exist.</summary>
    /// <param name="Parent">The parent at the time of the query. The result is valid only with that parent.</param>
    private readonly record struct FoundObjects(ParentLayer? Parent, long First, BitArray Exists)
    {
        /// <summary>The number of the first object after the run.</summary>
        public long End => First + Exists.Length;

        public bool Contains(long number) => Exists[(int)(number - First)];
    }

    /// <summary>Holds the result of the latest query for which objects exist. It can cover several batches.</summary>
    private sealed class ExistenceCache(long rangeEnd)
    {
        /// <summary>The end of the whole range of bytes that is being mapped.</summary>
        public long RangeEnd => rangeEnd;

        /// <summary>The numbers of all objects that may exist, or null if they have not been listed.</summary>
        public long[]? Listing { get; set; }

        /// <summary>
        /// A query covers many batches at once. With a listing, it covers only one, because the next may be skipped.
        /// </summary>
        public int ObjectsPerQuery => Listing is null ? FindBatchSize : MapBatchSize;

        public FoundObjects Found { get; set; } = new(Parent: null, First: 0, new BitArray(0));
    }
}
