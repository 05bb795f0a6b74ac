using System.Collections;
using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Clones;

/// <summary>
/// The data that a cloned volume exposes where it has no object of its own: its parent snapshot. That data is
/// immutable, so everything learned about it is cached. After a loss of data, the whole layer is replaced.
/// </summary>
/// <param name="parent">The parent, opened at the snapshot.</param>
/// <param name="overlap">
/// The parent overlap. The clone exposes none of the parent's data beyond this many bytes.
/// </param>
internal sealed class ParentLayer(Volume parent, long overlap)
{
    /// <summary>The objects that the parent has or inherits.</summary>
    private readonly ObjectBitmap _objects = new();

    /// <summary>The objects that the parent has itself. It is loaded only if the parent is a clone too.</summary>
    private readonly ObjectBitmap _storedObjects = new();
    private readonly SemaphoreSlim _queryLock = new(1, 1);

    /// <summary>
    /// The chunks whose query timed out, here or in an ancestor. They may include objects that do not exist.
    /// </summary>
    private readonly ConcurrentDictionary<int, bool> _inexactChunks = new(concurrencyLevel: 1, capacity: 1);
    private readonly int _objectSizeLog2 = int.Log2(parent.Info.ObjectSize);

    /// <summary>The numbers of all objects that the parent may have or inherit, once they have been listed.</summary>
    private long[]? _allObjects;

    public Volume Volume => parent;

    public long Size => overlap;

    /// <summary>The number of the clone's objects that the parent overlap covers.</summary>
    public long Objects => (Size + (1L << _objectSizeLog2) - 1) >> _objectSizeLog2;

    /// <summary>
    /// Whether the parent has data for this object of the clone. An object that only masks a grandparent's data also
    /// counts.
    /// </summary>
    public ValueTask<bool> HasObjectAsync(long number)
    {
        if (number >= Objects)
        {
            return ValueTask.FromResult(false);
        }

        if (_objects.IsLoaded(number))
        {
            return ValueTask.FromResult(_objects.MayExist(number));
        }

        return new ValueTask<bool>(QueryObjectAsync(number));
    }

    /// <summary>Whether an earlier query has reported that the parent has data for this object.</summary>
    public bool IsKnownToHaveObject(long number) =>
        number < Objects && _objects.IsLoaded(number) && _objects.MayExist(number);

    /// <summary>Reads a range within a single object.</summary>
    /// <returns>The data, which the caller must dispose.</returns>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<ObjectChunk> ReadAsync(long offset, int length, CancellationToken cancellationToken)
    {
        int inOverlap = (int)Math.Clamp(Size - offset, 0, length);
        if (inOverlap == 0)
        {
            return new ObjectChunk(Stored: null, length);
        }

        bool hasObject = await HasObjectAsync(offset >> _objectSizeLog2).NoContext();
        if (!hasObject)
        {
            return new ObjectChunk(Stored: null, length);
        }

        ObjectChunk chunk = await ReadFromHolderAsync(offset, inOverlap, cancellationToken).NoContext();
        return new ObjectChunk(chunk.Stored, length);
    }

    /// <summary>Returns the parent's extents for a range within a single object, in order and without gaps.</summary>
    public async Task<IReadOnlyList<VolumeExtent>> GetExtentsAsync(long offset, long length)
    {
        // Size is the number of bytes at the start of the clone that show the parent's data. The rest is a hole.
        List<VolumeExtent> extents = [];
        long inheritedLength = Math.Clamp(Size - offset, 0, length);
        if (inheritedLength > 0)
        {
            bool hasObject = await HasObjectAsync(offset >> _objectSizeLog2).NoContext();
            if (!hasObject)
            {
                // The inherited part is a hole too, so the whole range is one.
                return [new VolumeExtent(offset, length, IsData: false)];
            }

            await foreach (VolumeExtent extent in parent.MapAsync(offset, inheritedLength).NoContext())
            {
                extents.Add(extent);
            }
        }

        if (inheritedLength < length)
        {
            extents.Add(new VolumeExtent(offset + inheritedLength, length - inheritedLength, IsData: false));
        }

        return extents;
    }

    /// <summary>Lists the numbers of the objects in a range for which a clone's parent has data.</summary>
    /// <param name="to">The end of the range, exclusive.</param>
    public async IAsyncEnumerable<long> ListObjectsAsync(
        long from,
        long to,
        [EnumeratorCancellation] CancellationToken cancellationToken = default
    )
    {
        to = Math.Min(to, Objects);

        // A query that timed out has cached its unanswered objects as existing. For a large range, asking again
        // costs far less than the caller's needless work on each of those objects.
        if (to - from > Volume.ObjectConcurrency)
        {
            await RepeatTimedOutQueriesAsync(from, to).NoContext();
        }

        // A very large range has too many objects to ask for by name, so the parent's objects are listed, only once.
        IEnumerable<long> candidates;
        if (to - from > ObjectBitmap.MaxProbedObjects)
        {
            _allObjects ??= await parent.Extents.ListObjectsAsync(cancellationToken).NoContext();
            candidates = _allObjects.Where(number => number >= from && number < to);
        }
        else
        {
            candidates = EnumerateCandidates(from, to);
        }

        foreach (long number in candidates)
        {
            cancellationToken.ThrowIfCancellationRequested();
            bool hasObject = await HasObjectAsync(number).NoContext();
            if (hasObject)
            {
                yield return number;
            }
        }
    }

    /// <summary>
    /// Lists the numbers of all objects for which the parent has data. <see cref="ListObjectsAsync"/> may include
    /// others, because it assumes that an object exists if its placement group (PG) did not reply in time. This method
    /// confirms each listed object that was queried together with such a one, and waits for its PG.
    /// </summary>
    public async IAsyncEnumerable<long> ListConfirmedObjectsAsync(
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        long confirmations = 0;
        await foreach (long number in ListObjectsAsync(0, long.MaxValue, cancellationToken).NoContext())
        {
            if (!NeedsConfirmation(number))
            {
                yield return number;
                continue;
            }

            bool exists = await ConfirmObjectAsync(number).WaitAsync(cancellationToken).NoContext();
            if (exists)
            {
                yield return number;
            }

            // This queries the object's whole chunk (run of object numbers) again. If all PGs reply, NeedsConfirmation
            // becomes false for the rest of that chunk. The query takes seconds while any PG is down, so it is tried
            // only after 1, 2, 4, 8 and so on confirmations.
            confirmations++;
            if (long.IsPow2(confirmations))
            {
                await QueryObjectAsync(number, isRetry: true).WaitAsync(cancellationToken).NoContext();
            }
        }
    }

    /// <summary>
    /// Whether the parent may only be assumed to have data for this object, because a query timed out.
    /// </summary>
    private bool NeedsConfirmation(long number) => _inexactChunks.ContainsKey(ObjectBitmap.GetChunkIndex(number));

    /// <summary>Asks the OSDs, without a timeout, whether the parent has or inherits an object.</summary>
    private async Task<bool> ConfirmObjectAsync(long number)
    {
        if (number >= Objects)
        {
            return false;
        }

        long? size = await parent.Changes.GetObjectSizeAsync(number).NoContext();
        if (size is not null)
        {
            return true;
        }

        ParentLayer? grandparent = parent.View.Parent;
        return grandparent is not null && await grandparent.ConfirmObjectAsync(number).NoContext();
    }

    /// <summary>
    /// Reads from the nearest ancestor that has the object, without asking the OSDs about the others.
    /// </summary>
    private ValueTask<ObjectChunk> ReadFromHolderAsync(long offset, int length, CancellationToken cancellationToken)
    {
        ParentLayer? grandparent = parent.View.Parent;
        if (grandparent is not null && !_storedObjects.MayExist(offset >> _objectSizeLog2))
        {
            return grandparent.ReadAsync(offset, length, cancellationToken);
        }

        return parent.ReadChunkAsync(offset, length, cancellationToken);
    }

    /// <summary>Repeats the queries that timed out for the chunks that overlap a range of objects.</summary>
    private async Task RepeatTimedOutQueriesAsync(long from, long to)
    {
        foreach (int chunk in _inexactChunks.Keys)
        {
            long start = (long)chunk * ObjectBitmap.ChunkObjects;
            if (start < to && start + ObjectBitmap.ChunkObjects > from)
            {
                await QueryObjectAsync(start, isRetry: true).NoContext();
            }
        }
    }

    /// <summary>Enumerates the objects that the parent has, and those whose state is not known yet.</summary>
    private IEnumerable<long> EnumerateCandidates(long from, long to)
    {
        for (long number = from; number < to; number = _objects.FindNext(number + 1, to))
        {
            yield return number;
        }
    }

    /// <summary>Returns whether the parent may have an object, after loading the object's chunk if necessary.</summary>
    /// <param name="isRetry">Whether to load the chunk again if it is inexact.</param>
    private async Task<bool> QueryObjectAsync(long number, bool isRetry = false)
    {
        await _queryLock.WaitAsync().NoContext();
        try
        {
            int chunk = ObjectBitmap.GetChunkIndex(number);
            if (!_objects.IsLoaded(number) || (isRetry && _inexactChunks.ContainsKey(chunk)))
            {
                await LoadChunkAsync(chunk).NoContext();
            }

            return _objects.MayExist(number);
        }
        finally
        {
            _queryLock.Release();
        }
    }

    /// <summary>
    /// Queries and caches which objects of a chunk (a fixed-size run of object numbers) the parent stores or inherits.
    /// If a query times out, its unanswered objects are assumed to exist, and the chunk is marked as inexact. The
    /// caller holds <see cref="_queryLock"/>.
    /// </summary>
    private async Task LoadChunkAsync(int chunk)
    {
        long firstObject = (long)chunk * ObjectBitmap.ChunkObjects;
        int count = (int)Math.Min(Objects - firstObject, ObjectBitmap.ChunkObjects);
        (BitArray stored, bool timedOut) = await FindStoredObjectsAsync(firstObject, count).NoContext();

        ParentLayer? grandparent = parent.View.Parent;
        if (grandparent is null)
        {
            _objects.ReplaceChunk(chunk, stored);
            RecordExactness(chunk, isInexact: timedOut);
            return;
        }

        // The parent is a clone itself. So _storedObjects records the objects that it stores, and _objects records
        // those together with the ones that it inherits from the grandparent.
        _storedObjects.ReplaceChunk(chunk, stored);

        BitArray storedOrInherited = new(stored);
        await foreach (long inherited in grandparent.ListObjectsAsync(firstObject, firstObject + count).NoContext())
        {
            storedOrInherited[(int)(inherited - firstObject)] = true;
        }

        _objects.ReplaceChunk(chunk, storedOrInherited);
        RecordExactness(chunk, isInexact: timedOut || grandparent._inexactChunks.ContainsKey(chunk));
    }

    /// <summary>Asks the OSDs which of a run of objects the parent has itself, as opposed to inheriting them.</summary>
    private Task<(BitArray MayExist, bool TimedOut)> FindStoredObjectsAsync(long firstObject, int count) =>
        parent.Views.QueryAsync(view =>
            view.Objects.FindObjectsAsync(ObjectNames.GetRange(firstObject, count), ObjectBitmap.QueryTimeout)
        );

    /// <summary>Records whether a chunk may include objects that do not exist, and so needs another query.</summary>
    private void RecordExactness(int chunk, bool isInexact)
    {
        if (isInexact)
        {
            _inexactChunks[chunk] = true;
        }
        else
        {
            _inexactChunks.TryRemove(chunk, out _);
        }
    }
}
