using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Objects.Operations;
using Cairn.Volumes.Directory;

namespace Cairn.Volumes;

// This part of the class maps a volume's bytes to its objects.
public sealed partial class Volume
{
    internal const int SectorBytes = 4096;

    /// <summary>The number of objects that a large operation processes concurrently.</summary>
    internal const int ObjectConcurrency = 32;

    private const int ZeroBytes = 1 << 20;

    private static readonly Lazy<byte[]> Zeroes = new(static () => new byte[ZeroBytes]);

    /// <summary>Reads a range within a single object.</summary>
    /// <returns>The data, which the caller must dispose.</returns>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    internal async ValueTask<ObjectChunk> ReadChunkAsync(long offset, int length)
    {
        long number = offset >> _shift;
        long overlap = Parent?.Size ?? 0;
        if (_exclusiveLock.IsObjectAbsent(number))
        {
            return await ReadFromParentAsync(offset, length, overlap).NoContext();
        }

        try
        {
            return new ObjectChunk(
                await _data.ReadBufferAsync(VolumeNames.GetObjectName(number), GetOffsetInObject(offset), length).NoContext(),
                length);
        }
        catch (ObjectNotFoundException)
        {
            return await ReadFromParentAsync(offset, length, overlap).NoContext();
        }
    }

    /// <summary>Returns how many of the bytes starting at this offset are in the same object.</summary>
    internal int GetLengthInObject(long offset, long length) => (int)Math.Min(length, Info.ObjectSize - GetOffsetInObject(offset));

    /// <summary>Waits as long as the volume's QoS limits require.</summary>
    internal ValueTask ThrottleAsync(long bytes) =>
        _volumeThrottle.IsUnlimited ? ValueTask.CompletedTask : _volumeThrottle.WaitAsync(bytes);

    /// <summary>
    /// Reads a range for which the volume had no object. If a clone has been flattened in the meantime, it now has the object.
    /// </summary>
    /// <param name="overlap">The parent overlap before the object was looked up.</param>
    private async ValueTask<ObjectChunk> ReadFromParentAsync(long offset, int length, long overlap)
    {
        if (Parent is not { } parent)
        {
            return new ObjectChunk(null, length);
        }

        try
        {
            ObjectChunk chunk = await parent.ReadAsync(offset, length).NoContext();
            if (parent.Size == overlap)
            {
                return chunk;
            }

            chunk.Dispose();
        }
        catch (SnapshotNotFoundException)
        {
            // The parent snapshot may be removed as soon as the clone has been flattened.
            if (parent.Size == overlap && !await CloneLayer.HasObjectAsync(offset >> _shift).NoContext())
            {
                throw;
            }
        }

        return await ReadChunkAsync(offset, length).NoContext();
    }

    internal long GetOffsetInObject(long offset) => offset & ((1L << _shift) - 1);

    internal long CountObjects(long size) => (size + (1L << _shift) - 1) >> _shift;

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<int> ReadCoreAsync(long offset, Memory<byte> destination)
    {
        await ThrottleAsync(destination.Length).NoContext();
        if (GetLengthInObject(offset, destination.Length) == destination.Length)
        {
            using ObjectChunk chunk = await ReadChunkAsync(offset, destination.Length).NoContext();
            chunk.CopyTo(destination.Span);
            return destination.Length;
        }

        List<Task> tasks = [];
        for (int at = 0; at < destination.Length;)
        {
            int length = GetLengthInObject(offset + at, destination.Length - at);
            tasks.Add(ReadChunkIntoAsync(offset + at, destination.Slice(at, length)));
            at += length;
        }

        await Task.WhenAll(tasks).NoContext();
        return destination.Length;
    }

    private async Task ReadChunkIntoAsync(long offset, Memory<byte> destination)
    {
        using ObjectChunk chunk = await ReadChunkAsync(offset, destination.Length).NoContext();
        chunk.CopyTo(destination.Span);
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    private async ValueTask WriteCoreAsync(long offset, ReadOnlyMemory<byte> data)
    {
        Writing.WriteSequencer.Ticket ticket = _writeSequencer.Enter(offset, data.Length);
        try
        {
            await ticket.Ready.NoContext();
            await ThrottleAsync(data.Length).NoContext();
            await _exclusiveLock.EnsureAcquiredAsync(offset >> _shift, (offset + data.Length - 1) >> _shift).NoContext();
            if (GetLengthInObject(offset, data.Length) == data.Length)
            {
                await WriteChunkAsync(offset, data).NoContext();
                return;
            }

            List<Task> tasks = [];
            for (int at = 0; at < data.Length;)
            {
                int length = GetLengthInObject(offset + at, data.Length - at);
                tasks.Add(WriteChunkAsync(offset + at, data.Slice(at, length)).AsTask());
                at += length;
            }

            await Task.WhenAll(tasks).NoContext();
        }
        finally
        {
            _writeSequencer.Exit(ticket);
        }
    }

    private async ValueTask WriteAllocatedZeroesAsync(long offset, long length)
    {
        for (long end = offset + length; offset < end;)
        {
            int chunk = (int)Math.Min(ZeroBytes - (offset & (ZeroBytes - 1)), end - offset);
            await WriteCoreAsync(offset, Zeroes.Value.AsMemory(0, chunk)).NoContext();
            offset += chunk;
        }
    }

    /// <summary>
    /// Removes the objects that are entirely within the range, and zeroes the affected parts of the others if they exist.
    /// </summary>
    /// <param name="isHint">Whether the request is only a discard hint, so that the caller does not rely on the zeros.</param>
    private async ValueTask PunchHoleAsync(long offset, long length, bool isHint = false)
    {
        // A volume may end in the middle of an object. A range that reaches that end covers the rest of the object, so the object can be
        // removed. If the volume grows in the meantime, a write beyond the old end has to wait.
        long end = offset + length;
        long objectEnd = CountObjects(end) << _shift;
        bool reachesEnd = end >= Size;
        Writing.WriteSequencer.Ticket ticket = _writeSequencer.Enter(offset, (reachesEnd ? objectEnd : end) - offset);
        try
        {
            await ticket.Ready.NoContext();
            end = reachesEnd && end >= Size ? objectEnd : end; // If the volume has already grown, there may be data beyond that end.
            await ThrottleAsync(0).NoContext();
            await _exclusiveLock.EnsureAcquiredAsync(offset >> _shift, (end - 1) >> _shift).NoContext();
            await Parallel.ForEachAsync(
                Parent is null
                    ? _exclusiveLock.ListExistingObjectsAsync(offset >> _shift, CountObjects(end))
                    : CloneLayer.ListOwnOrInheritedObjectsAsync(Parent, offset, end),
                new ParallelOptions { MaxDegreeOfParallelism = ObjectConcurrency },
                (number, _) => PunchObjectHoleAsync(number, offset, end, isHint)).NoContext();
        }
        finally
        {
            _writeSequencer.Exit(ticket);
        }
    }

    /// <summary>Removes the data beyond the volume's end after it has been shrunk.</summary>
    internal ValueTask TrimBeyondEndAsync(long previousSize) =>
        previousSize > Size ? PunchHoleAsync(Size, previousSize - Size) : ValueTask.CompletedTask;

    private async ValueTask PunchObjectHoleAsync(long number, long from, long to, bool isHint)
    {
        try
        {
            await PunchObjectHoleCoreAsync(number, from, to, isHint).NoContext();
        }
        catch (NoSpaceException) when (isHint)
        {
            // In a full pool, only removals succeed. Waiting here would keep us from reaching the objects whose removal frees space.
        }
    }

    private async ValueTask PunchObjectHoleCoreAsync(long number, long from, long to, bool isHint)
    {
        if (await CloneLayer.TryZeroInheritedRangeAsync(number, from, to, isHint).NoContext())
        {
            return;
        }

        long start = number << _shift;
        long end = start + Info.ObjectSize;
        if (from <= start && to >= end)
        {
            await ModifyObjectAsync(number, new RemoveOp()).NoContext();
            _exclusiveLock.MarkObjectRemoved(number);
            return;
        }

        from = Math.Max(from, start);
        await ModifyObjectAsync(number, new ZeroOp((ulong)(from - start), (ulong)(Math.Min(to, end) - from)), isHint).NoContext();
    }

    private ValueTask WriteChunkAsync(long offset, ReadOnlyMemory<byte> data)
    {
        if (Parent is not null)
        {
            return CloneLayer.WriteWithCopyUpAsync(offset, data);
        }

        long number = offset >> _shift;
        _exclusiveLock.MarkObjectExists(number);
        return ModifyObjectAsync(number, new WriteOp((ulong)GetOffsetInObject(offset), data));
    }

    internal ValueTask ModifyObjectAsync(long number, ObjectOp step, bool isHint = false) => ModifyObjectAsync(number, [step], isHint);

    /// <summary>Applies steps to an object atomically, retrying as often as necessary.</summary>
    /// <param name="isHint">Whether the change is only a hint, which is not worth waiting for if the pool is full.</param>
    /// <exception cref="NoSpaceException">The pool is full, and the change is only a hint.</exception>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    internal async ValueTask ModifyObjectAsync(long number, IReadOnlyList<ObjectOp> steps, bool isHint = false)
    {
        while (true)
        {
            try
            {
                await _data.ApplyAsync(
                    VolumeNames.GetObjectName(number), steps, _exclusiveLock.AcquiredEpoch, _exclusiveLock.LostToken).NoContext();
                return;
            }
            catch (ObjectNotFoundException)
            {
                return; // There was nothing to remove or to zero.
            }
            catch (Exception error)
                when (error is FencedException || (error is OperationCanceledException && _exclusiveLock.Lost.IsCompleted))
            {
                _exclusiveLock.MarkLost();
                throw new VolumeLockException("the volume has been taken over by another process", error);
            }
            catch (CairnException error) when (Writing.RetryPolicy.IsRetryable(error) && !(isHint && error is NoSpaceException))
            {
                await _retryPolicy.WaitAsync(error).NoContext();
            }
        }
    }
}
