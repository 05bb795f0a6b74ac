using System.Collections;

namespace Cairn.Volumes.Writing;

/// <summary>
/// Tracks which objects of a volume exist, for the owner of its lock. The map is loaded from the OSDs in chunks, and
/// stays current because nobody else writes. It is never stored, so a crash cannot leave it wrong.
/// </summary>
internal sealed class WriterObjectMap(Volume volume, bool isJob, CancellationToken closing)
{
    /// <summary>Whether a query has timed out, and so may have reported objects that do not exist.</summary>
    private volatile bool _hasTimedOut;

    /// <summary>The objects that exist. This is only maintained for a volume that is not shared.</summary>
    public ObjectBitmap Objects { get; private set; } = new();

    /// <summary>Forgets all objects, because another holder may have changed them. No write may be in flight.</summary>
    public void Reset() => Objects = new ObjectBitmap();

    /// <summary>Records that an object now exists. Its chunk must have been loaded.</summary>
    public void MarkObjectExists(long number)
    {
        if (!volume.IsShared)
        {
            Objects.Add(number);
        }
    }

    /// <summary>Records that an object no longer exists. Its chunk must have been loaded.</summary>
    public void MarkObjectRemoved(long number)
    {
        if (!volume.IsShared)
        {
            Objects.Remove(number);
        }
    }

    /// <summary>
    /// Lists the objects in a range that may exist, in order. The lock must be owned, and no write to the range may be
    /// in flight.
    /// </summary>
    /// <param name="to">The end of the range, exclusive.</param>
    public IAsyncEnumerable<long> ListExistingObjectsAsync(long first, long to) =>
        to - first > ObjectBitmap.MaxProbedObjects ? ScanObjectsAsync(first, to) : ProbeObjectsAsync(first, to);

    public bool IsRangeLoaded(long first, long last)
    {
        for (int chunk = ObjectBitmap.GetChunkIndex(first); chunk <= ObjectBitmap.GetChunkIndex(last); chunk++)
        {
            if (!Objects.IsLoaded((long)chunk * ObjectBitmap.ChunkObjects))
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>Loads the object map for a range of objects. Calls must not be concurrent.</summary>
    public async Task LoadAsync(long first, long last)
    {
        // A shared volume has no object map, because other clients create and remove objects at any time.
        if (volume.IsShared)
        {
            return;
        }

        for (long start = ObjectBitmap.GetChunkStart(first); start <= last; start += ObjectBitmap.ChunkObjects)
        {
            if (!Objects.IsLoaded(start))
            {
                BitArray exists = await QueryChunkAsync(start).NoContext();
                Objects.LoadChunk(ObjectBitmap.GetChunkIndex(start), exists);
            }
        }
    }

    /// <summary>Waits until the PGs reject the previous owner, and loads an object's chunk of the object map.</summary>
    public async Task FencePreviousOwnerAndLoadChunkAsync(long number)
    {
        // The query is also the barrier, after which every PG rejects the previous owner. A PG that has not replied
        // does so before it serves any request of this process, and the object map makes no claims about its objects.
        if (volume.IsShared)
        {
            // A shared volume has no object map, so its query starts beyond the end and names no objects.
            await QueryChunkAsync(start: long.MaxValue).NoContext();
            return;
        }

        BitArray exists = await QueryChunkAsync(ObjectBitmap.GetChunkStart(number)).NoContext();
        Objects.LoadChunk(ObjectBitmap.GetChunkIndex(number), exists);
    }

    /// <summary>Finds the objects in a very large range by listing all objects of the volume.</summary>
    private async IAsyncEnumerable<long> ScanObjectsAsync(long first, long to)
    {
        long[] all = await volume.Changes.ListOwnChangedObjectsAsync(since: null, closing).NoContext();
        foreach (long number in all.Where(n => n >= first && n < to))
        {
            await volume.ExclusiveLock.EnsureAcquiredAsync(number, number).NoContext();
            yield return number;
        }
    }

    /// <summary>
    /// Lists the objects in a range that may exist, according to the object map. That is a bitmap, which is loaded from
    /// the OSDs in chunks. If loading times out, the unanswered objects are assumed to exist.
    /// </summary>
    /// <param name="to">The end of the range, exclusive.</param>
    private async IAsyncEnumerable<long> ProbeObjectsAsync(long first, long to)
    {
        long next = first;
        while (next < to)
        {
            long chunkStart = ObjectBitmap.GetChunkStart(next);
            long endInChunk = Math.Min(to, chunkStart + ObjectBitmap.ChunkObjects);

            // A shared volume uses a temporary map, because other clients create and remove objects at any time.
            ObjectBitmap objectMap = volume.IsShared ? new ObjectBitmap() : Objects;
            if (!objectMap.IsLoaded(chunkStart))
            {
                // If this query times out, it reports the unanswered objects as existing.
                BitArray exists = await QueryChunkAsync(chunkStart).NoContext();
                objectMap.LoadChunk(ObjectBitmap.GetChunkIndex(chunkStart), exists);
            }

            List<long> candidates = objectMap.FindAll(next, endInChunk);
            if (MayIncludeManyAssumedObjects(candidates))
            {
                // An earlier query timed out, so many candidates may be only assumed to exist. Asking again may get an
                // answer now, and costs far less than the caller's work on each absent object.
                BitArray mayExist = await QueryAsync([.. candidates.Select(ObjectNames.Get)]).NoContext();
                foreach (long number in DropAbsentAndCorrectMap(candidates, mayExist, first, to))
                {
                    yield return number;
                }
            }
            else
            {
                foreach (long number in candidates)
                {
                    yield return number;
                }
            }

            next = endInChunk;
        }
    }

    /// <summary>Whether a timeout may have left many objects in the object map that do not exist.</summary>
    private bool MayIncludeManyAssumedObjects(List<long> candidates) =>
        !volume.IsShared && _hasTimedOut && candidates.Count > Volume.ObjectConcurrency;

    /// <summary>Yields the candidates that may exist, and corrects the object map for the others.</summary>
    /// <param name="mayExist">One bit for each candidate.</param>
    private IEnumerable<long> DropAbsentAndCorrectMap(List<long> candidates, BitArray mayExist, long first, long to)
    {
        for (int i = 0; i < candidates.Count; i++)
        {
            if (mayExist[i])
            {
                yield return candidates[i];
            }
            else
            {
                CorrectObjectMap(absentObject: candidates[i], first, to);
            }
        }
    }

    /// <summary>
    /// Records that an object in the listed range turned out not to exist. Otherwise, each later discard of a few
    /// objects would remove them one by one.
    /// </summary>
    private void CorrectObjectMap(long absentObject, long first, long to)
    {
        // The range may cover only a part of its first and last object, so other writes may be creating those.
        long last = to - 1;
        if (absentObject > first && absentObject < last)
        {
            MarkObjectRemoved(absentObject);
        }
    }

    /// <summary>Asks the OSDs which objects of a chunk may exist, up to the end of the volume's data.</summary>
    private Task<BitArray> QueryChunkAsync(long start)
    {
        long remaining = volume.CountObjects(volume.Info.DataEnd) - start;
        int count = (int)Math.Clamp(remaining, 0, ObjectBitmap.ChunkObjects);
        return QueryAsync(ObjectNames.GetRange(start, count));
    }

    /// <summary>Asks the OSDs which of these objects may exist. Only a job waits indefinitely for a PG.</summary>
    private async Task<BitArray> QueryAsync(string[] names)
    {
        TimeSpan timeout = isJob ? Timeout.InfiniteTimeSpan : ObjectBitmap.QueryTimeout;
        (BitArray exists, bool timedOut) = await volume
            .Views.QueryAsync(view => view.Objects.FindObjectsAsync(names, timeout, closing))
            .NoContext();
        if (timedOut)
        {
            _hasTimedOut = true;
        }

        return exists;
    }
}
