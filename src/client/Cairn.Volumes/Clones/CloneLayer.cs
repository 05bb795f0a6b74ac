using System.Collections;
using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Common;
using Cairn.Volumes.Copying;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Clones;

/// <summary>Layers a cloned volume's own objects over those of its parent.</summary>
/// <remarks>
/// An object of the clone masks all of the parent's data in its range. The first write to part of an object therefore
/// copies up the rest from the parent, and a discard leaves an empty object. No object is removed while the volume is
/// open, because other clients may still read it as a clone after the last object has been copied up.
/// </remarks>
internal sealed class CloneLayer(Volume volume, ParentLayer parent, ExclusiveLock exclusiveLock)
{
    /// <summary>
    /// A shorter run of zeros between two data extents is written with them, because each separate extent also has a
    /// cost.
    /// </summary>
    private const int MinGapBytes = 32 << 10;

    /// <summary>
    /// The maximum number of bytes being copied up concurrently. Thousands of first writes may arrive at the same time.
    /// </summary>
    private const int MaxCopyUpBytes = 32 << 20;

    private readonly int _shift = int.Log2(volume.Info.ObjectSize);

    /// <summary>
    /// The copy-ups in progress by object number. Each task completes, without error, when its copy-up ends.
    /// </summary>
    private readonly ConcurrentDictionary<long, Task> _pendingCopyUps = [];
    private readonly SemaphoreSlim _concurrentCopyUpLimit = new(Math.Max(1, MaxCopyUpBytes / volume.Info.ObjectSize));

    /// <summary>
    /// The objects that the clone is known to have. An object that the cluster reports as existing may have been
    /// removed, because a PG's primary cannot know that while the object is missing on it. Treating such an object as
    /// the clone's own would mask the parent's data.
    /// </summary>
    private readonly ObjectBitmap _owned = new();
    private volatile bool _isFlat;

    public ParentLayer Parent => parent;

    /// <summary>
    /// Records that every object of the parent has been copied up. Later writes do not access the parent.
    /// </summary>
    public void MarkFlat() => _isFlat = true;

    /// <summary>
    /// Copies an object from the parent into the clone (a copy-up), unless the clone already has it or the parent has
    /// no data for it.
    /// </summary>
    /// <param name="isHint">
    /// Whether the copy-up serves an optional request (a hint), which fails instead of waiting if the pool is full.
    /// </param>
    /// <param name="cancellationToken">
    /// Abandons the I/O of this call. See <see cref="Volume.ModifyObjectAsync"/>.
    /// </param>
    public async ValueTask CopyUpAsync(long number, bool isHint = false, CancellationToken cancellationToken = default)
    {
        await exclusiveLock.EnsureAcquiredAsync(first: number, last: number).NoContext();
        while (!IsCopiedUp(number))
        {
            bool isInherited = await IsInheritedAsync(number).NoContext();
            if (!isInherited)
            {
                break;
            }

            // Only one call at a time copies up an object: the one that succeeds in registering its task.
            TaskCompletionSource completion = new(TaskCreationOptions.RunContinuationsAsynchronously);
            Task registeredCopyUp = _pendingCopyUps.GetOrAdd(number, completion.Task);
            bool isAnotherCallCopying = registeredCopyUp != completion.Task;
            if (isAnotherCallCopying)
            {
                // If that copy-up fails, the next iteration retries it.
                await registeredCopyUp.NoContext();
                continue;
            }

            try
            {
                // On success, this marks the object as copied up, which ends the loop.
                await CopyUpIfMissingAsync(number, isHint, cancellationToken).NoContext();
            }
            finally
            {
                _pendingCopyUps.TryRemove(number, out _);
                completion.SetResult();
            }
        }
    }

    /// <summary>
    /// Writes within a single object. The object is copied up first, unless the write replaces all of the parent's data
    /// in it.
    /// </summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    public async ValueTask WriteWithCopyUpAsync(long offset, ReadOnlyMemory<byte> data)
    {
        long number = offset >> _shift;
        long offsetInObject = volume.GetOffsetInObject(offset);
        long inheritedEnd = Math.Min((number + 1) << _shift, parent.Size);
        bool coversObject = offsetInObject == 0 && offset + data.Length >= inheritedEnd;
        if (!coversObject)
        {
            await CopyUpAsync(number).NoContext();
        }

        // Other clients can read the write before it is acknowledged, so this client must be able to read it too.
        exclusiveLock.ObjectMap.MarkObjectExists(number);
        ObjectOperation write = new ObjectOperation().Write(offsetInObject, data);
        await volume.ModifyObjectAsync(number, write).NoContext();

        // The object is marked only after success. If the write had failed, it would still need a copy-up.
        MarkCopiedUp(number);
    }

    /// <summary>
    /// Lists the objects in a range that the clone has or inherits from its parent, for a caller that will change them.
    /// Only the volume's writer can know which objects exist, so that cache (the object map) is part of the lock.
    /// </summary>
    /// <param name="to">The end of the range, exclusive.</param>
    public async IAsyncEnumerable<long> ListOwnOrInheritedObjectsAsync(long from, long to)
    {
        IAsyncEnumerable<long> inheritedObjects = _isFlat
            ? AsyncEnumerable.Empty<long>()
            : parent.ListObjectsAsync(from, to);

        // The clone's own objects are listed for the gaps between the inherited ones, which keeps the result in order.
        long next = from;
        await foreach (long inherited in inheritedObjects.NoContext())
        {
            await foreach (long own in exclusiveLock.ObjectMap.ListExistingObjectsAsync(next, inherited).NoContext())
            {
                yield return own;
            }

            // The caller will change the object, which requires its part of the object map to be loaded.
            await exclusiveLock.EnsureAcquiredAsync(first: inherited, last: inherited).NoContext();
            yield return inherited;
            next = inherited + 1;
        }

        await foreach (long own in exclusiveLock.ObjectMap.ListExistingObjectsAsync(next, to).NoContext())
        {
            yield return own;
        }
    }

    /// <summary>
    /// Zeroes the part of a clone's object that is in a range, so that the parent's data no longer shows there.
    /// </summary>
    /// <param name="isHint">
    /// Whether the request is an optional discard, which fails instead of waiting if the pool is full.
    /// </param>
    /// <param name="from">The start of the range, as an offset in the volume.</param>
    /// <param name="to">The end of the range, exclusive.</param>
    /// <returns>
    /// False if the parent has no data there. The caller then clears the object as in any other volume.
    /// </returns>
    public async ValueTask<bool> TryZeroInheritedRangeAsync(long number, long from, long to, bool isHint)
    {
        bool isInherited = await IsInheritedAsync(number).NoContext();
        if (!isInherited)
        {
            return false;
        }

        // Even an optional discard hides the parent's data, because a file system on a loop device relies on the zeros.
        long objectStart = GetObjectStart(number);
        long objectEnd = objectStart + volume.Info.ObjectSize;
        bool coversObject = from <= objectStart && to >= objectEnd;
        if (coversObject)
        {
            // An empty object masks all of the parent's data in its range, so nothing needs to be copied. The lock's
            // owner keeps a map of the objects that exist, which must include the new one.
            exclusiveLock.ObjectMap.MarkObjectExists(number);
            ObjectOperation writeEmpty = new ObjectOperation().WriteFull(ReadOnlyMemory<byte>.Empty);
            await volume.ModifyObjectAsync(number, writeEmpty, isHint).NoContext();
            MarkCopiedUp(number);
        }
        else
        {
            // The rest of the object must keep the parent's data, so that is copied up first.
            await CopyUpAsync(number, isHint).NoContext();
            long startInObject = Math.Max(from, objectStart) - objectStart;
            long endInObject = Math.Min(to, objectEnd) - objectStart;
            ObjectOperation zero = new ObjectOperation().Zero(startInObject, endInObject - startInObject);
            await volume.ModifyObjectAsync(number, zero, isHint).NoContext();
        }

        return true;
    }

    /// <summary>
    /// Whether the parent may have data for an object, which must therefore be copied up, and masked instead of
    /// removed.
    /// </summary>
    private ValueTask<bool> IsInheritedAsync(long number)
    {
        // The parent of a flat clone may have been removed, so only what is already known about it can be used.
        if (_isFlat)
        {
            return new ValueTask<bool>(IsCopiedUp(number) && parent.IsKnownToHaveObject(number));
        }

        return parent.HasObjectAsync(number);
    }

    private long GetObjectStart(long number) => number << _shift;

    private bool IsCopiedUp(long number) => _owned.IsLoaded(number) && _owned.MayExist(number);

    private void MarkCopiedUp(long number)
    {
        exclusiveLock.ObjectMap.Objects.Add(number);
        if (!_owned.IsLoaded(number))
        {
            _owned.LoadChunk(ObjectBitmap.GetChunkIndex(number), new BitArray(ObjectBitmap.ChunkObjects));
        }

        _owned.Add(number);
    }

    /// <summary>
    /// Creates an object of the clone with the parent's data (a copy-up), unless it exists. No other copy-up of it may
    /// be running. With <paramref name="isHint"/>, it fails instead of waiting if the pool is full.
    /// </summary>
    private async Task CopyUpIfMissingAsync(long number, bool isHint, CancellationToken cancellationToken)
    {
        Invariant.Require(
            _pendingCopyUps.ContainsKey(number),
            $"object {number} of volume {volume.Info} is copied up without excluding other copy-ups"
        );

        // The local map of existing objects has false positives, so the OSD is asked to confirm that the object exists.
        if (exclusiveLock.ObjectMap.Objects.MayExist(number))
        {
            long? size = await volume.Changes.GetObjectSizeAsync(number).WaitAsync(cancellationToken).NoContext();
            bool exists = size is not null;
            if (exists)
            {
                MarkCopiedUp(number);
                return;
            }
        }

        await _concurrentCopyUpLimit.WaitAsync().NoContext();
        try
        {
            long objectStart = GetObjectStart(number);
            ObjectChunk chunk = await parent
                .ReadAsync(objectStart, volume.Info.ObjectSize, cancellationToken)
                .NoContext();
            try
            {
                await volume.ModifyObjectAsync(number, BuildCopyUp(chunk.Data), isHint, cancellationToken).NoContext();
            }
            catch (ObjectExistsException)
            {
                // An earlier attempt or a full-object write has created the object, and must not be overwritten.
            }

            // The buffer is not disposed in a finally block, because after an error a request may still be using it.
            chunk.Dispose();
        }
        finally
        {
            _concurrentCopyUpLimit.Release();
        }

        MarkCopiedUp(number);
    }

    /// <summary>Returns the operation that creates an object with this data, skipping long runs of zeros.</summary>
    private static ObjectOperation BuildCopyUp(ReadOnlyMemory<byte> data)
    {
        ObjectOperation create = new ObjectOperation().Create(exclusive: true);
        foreach (Range range in ZeroBlocks.FindData(data.Span, MinGapBytes))
        {
            create.Write(range.Start.Value, data[range]);
        }

        return create;
    }
}
