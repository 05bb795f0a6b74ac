using System.Collections;
using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Cairn.Client;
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

    private readonly ConcurrentDictionary<long, Task> _pendingCopyUps = [];
    private readonly SemaphoreSlim _copyUpSlots = new(Math.Max(1, MaxCopyUpBytes / volume.Info.ObjectSize));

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

    /// <summary>Copies up the parent's data for an object, unless the clone already has the object.</summary>
    /// <param name="isHint">See <see cref="Volume.ModifyObjectAsync"/>.</param>
    /// <param name="cancellationToken">
    /// Abandons the I/O of this call. See <see cref="Volume.ModifyObjectAsync"/>.
    /// </param>
    /// <returns>True if the object was copied up.</returns>
    public async ValueTask<bool> CopyUpAsync(
        long number,
        bool isHint = false,
        CancellationToken cancellationToken = default
    )
    {
        bool didCopy = false;
        await exclusiveLock.EnsureAcquiredAsync(number, number).NoContext();
        while (!IsCopiedUp(number) && await IsInheritedAsync(number).NoContext())
        {
            TaskCompletionSource completion = new(TaskCreationOptions.RunContinuationsAsynchronously);
            Task first = _pendingCopyUps.GetOrAdd(number, completion.Task);
            if (first != completion.Task)
            {
                await first.NoContext();
                continue; // If that copy-up failed, this call has to retry it.
            }

            try
            {
                didCopy = await CopyUpCoreAsync(number, isHint, cancellationToken).NoContext();
            }
            finally
            {
                _pendingCopyUps.TryRemove(number, out _);
                completion.SetResult();
            }
        }

        return didCopy;
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    public async ValueTask WriteWithCopyUpAsync(long offset, ReadOnlyMemory<byte> data)
    {
        long number = offset >> _shift;
        bool coversObject =
            volume.GetOffsetInObject(offset) == 0
            && offset + data.Length >= Math.Min((number + 1) << _shift, parent.Size);
        if (!coversObject)
        {
            await CopyUpAsync(number).NoContext();
        }

        // Other clients can read the write before it is acknowledged, so this one must too.
        exclusiveLock.MarkObjectExists(number);
        await volume
            .ModifyObjectAsync(number, new ObjectOperation().Write(volume.GetOffsetInObject(offset), data))
            .NoContext();

        // Only after success: if the write had failed, the parent's data would still need a copy-up.
        MarkCopiedUp(number);
    }

    /// <summary>Lists the objects in a range that the clone has or inherits from its parent.</summary>
    /// <param name="to">The end of the range, exclusive.</param>
    public async IAsyncEnumerable<long> ListOwnOrInheritedObjectsAsync(long next, long to)
    {
        await foreach (
            long inherited in (_isFlat ? AsyncEnumerable.Empty<long>() : parent.ListObjectsAsync(next, to)).NoContext()
        )
        {
            await foreach (long own in exclusiveLock.ListExistingObjectsAsync(next, inherited).NoContext())
            {
                yield return own;
            }

            await exclusiveLock.EnsureAcquiredAsync(inherited, inherited).NoContext();
            yield return inherited;
            next = inherited + 1;
        }

        await foreach (long own in exclusiveLock.ListExistingObjectsAsync(next, to).NoContext())
        {
            yield return own;
        }
    }

    /// <summary>Clears part of an object so that none of the parent's data is visible there.</summary>
    /// <param name="isHint">
    /// Whether the request is only a discard hint. The parent is masked regardless, because a file system on a loop
    /// device does rely on the zeros, and its discards and write-zeroes requests are indistinguishable here.
    /// </param>
    /// <returns>
    /// False if the parent has no data there. The caller then clears the object as in any other volume.
    /// </returns>
    public async ValueTask<bool> TryZeroInheritedRangeAsync(long number, long from, long to, bool isHint)
    {
        if (!await IsInheritedAsync(number).NoContext())
        {
            return false;
        }

        long start = number << _shift;
        bool coversObject = from <= start && to >= start + volume.Info.ObjectSize;
        if (coversObject)
        {
            exclusiveLock.MarkObjectExists(number);
            await volume.ModifyObjectAsync(number, new ObjectOperation().WriteFull(default), isHint).NoContext();
            MarkCopiedUp(number);
        }
        else
        {
            await CopyUpAsync(number, isHint).NoContext();
            from = Math.Max(from, start);
            to = Math.Min(to, start + volume.Info.ObjectSize);
            await volume
                .ModifyObjectAsync(number, new ObjectOperation().Zero(from - start, to - from), isHint)
                .NoContext();
        }

        return true;
    }

    /// <summary>
    /// Whether the parent may have data for an object, which must therefore be copied up, and masked instead of
    /// removed.
    /// </summary>
    private ValueTask<bool> IsInheritedAsync(long number) =>
        _isFlat ? new(IsCopiedUp(number) && parent.IsKnownToHaveObject(number)) : parent.HasObjectAsync(number);

    private bool IsCopiedUp(long number) => _owned.IsLoaded(number) && _owned.MayExist(number);

    private void MarkCopiedUp(long number)
    {
        exclusiveLock.Objects.Add(number);
        if (!_owned.IsLoaded(number))
        {
            _owned.LoadChunk(ObjectBitmap.GetChunkIndex(number), new BitArray(ObjectBitmap.ChunkObjects));
        }

        _owned.Add(number);
    }

    /// <returns>False if the clone already had the object.</returns>
    private async Task<bool> CopyUpCoreAsync(long number, bool isHint, CancellationToken cancellationToken)
    {
        if (
            exclusiveLock.Objects.MayExist(number)
            && await volume.Changes.GetObjectSizeAsync(number).WaitAsync(cancellationToken).NoContext() is not null
        )
        {
            MarkCopiedUp(number);
            return false;
        }

        await _copyUpSlots.WaitAsync().NoContext();
        try
        {
            // The buffer is returned to its pool only after it has been sent. After an error, it may still be in use.
            ObjectChunk chunk = await parent
                .ReadAsync(number << _shift, volume.Info.ObjectSize, cancellationToken)
                .NoContext();
            try
            {
                // An earlier attempt, or a full-object write, may be in flight. In that case this copy-up must have no
                // effect.
                await volume.ModifyObjectAsync(number, BuildCopyUp(chunk.Data), isHint, cancellationToken).NoContext();
            }
            catch (ObjectExistsException) { }

            chunk.Dispose();
        }
        finally
        {
            _copyUpSlots.Release();
        }

        MarkCopiedUp(number);
        return true;
    }

    /// <summary>Returns the operation that creates an object with this data, skipping long runs of zeros.</summary>
    private static ObjectOperation BuildCopyUp(ReadOnlyMemory<byte> data)
    {
        ObjectOperation create = new ObjectOperation().Create(exclusive: true);
        for (int at = 0; at < data.Length; )
        {
            int first = data.Span[at..].IndexOfAnyExcept((byte)0);
            if (first < 0)
            {
                break;
            }

            int start = (at + first) & -Volume.SectorBytes;
            int end = start;
            do
            {
                // The extent ends at the next block that starts a sufficiently long run of zeros.
                end = Math.Min(data.Length, end + Volume.SectorBytes);
            } while (
                end < data.Length && data.Span[end..Math.Min(data.Length, end + MinGapBytes)].ContainsAnyExcept((byte)0)
            );

            create.Write(start, data[start..end]);
            at = end;
        }

        return create;
    }
}
