using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Cairn.Client;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes;

// This part of the class maps a volume's bytes to its objects.
public sealed partial class Volume
{
    internal const int SectorBytes = 4096;

    /// <summary>The number of objects that a large operation processes concurrently.</summary>
    internal const int ObjectConcurrency = 32;

    /// <summary>Reads a range within a single object.</summary>
    /// <returns>The data, which the caller must dispose.</returns>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    internal async ValueTask<ObjectChunk> ReadChunkAsync(
        long offset,
        int length,
        CancellationToken cancellationToken = default
    )
    {
        long number = offset >> _shift;
        while (true)
        {
            // The object map is consulted first, because it is valid only with a view that is at least as new.
            Handle?.ThrowIfInvalid();
            PoolContext location = _objects;
            bool isAbsent = _exclusiveLock.IsObjectAbsent(number);
            ReadView view = View;
            isAbsent &= ReferenceEquals(location, _objects);
            try
            {
                try
                {
                    if (!isAbsent)
                    {
                        ReadBuffer stored = await view
                            .Objects.ReadBufferAsync(
                                ObjectNames.Get(number),
                                GetOffsetInObject(offset),
                                length,
                                cancellationToken
                            )
                            .NoContext();
                        return new ObjectChunk(stored, length);
                    }
                }
                catch (ObjectNotFoundException)
                {
                    // The range has never been written, or has been discarded.
                }

                return view.Parent is { } parent
                    ? await parent.ReadAsync(offset, length, cancellationToken).NoContext()
                    : new ObjectChunk(null, length);
            }
            catch (CairnException error) when (Views.IsRecoverable(view, error))
            {
                await Views.RecoverAsync(view, error).NoContext();
            }
        }
    }

    /// <summary>Returns how many of the bytes starting at this offset are in the same object.</summary>
    internal int GetLengthInObject(long offset, long length) =>
        (int)Math.Min(length, Info.ObjectSize - GetOffsetInObject(offset));

    /// <summary>Waits as long as the volume's QoS limits require.</summary>
    internal ValueTask ThrottleAsync(long bytes) =>
        _volumeThrottle.IsUnlimited ? ValueTask.CompletedTask : _volumeThrottle.WaitAsync(bytes);

    /// <summary>Returns the start time of an operation, for <see cref="RecordLoad"/>.</summary>
    internal long GetTimestamp() => _catalog.Time.GetTimestamp();

    internal void RecordLoad(bool isWrite, long bytes, long started) => Handle?.Load.Record(isWrite, bytes, started);

    internal long GetOffsetInObject(long offset) => offset & ((1L << _shift) - 1);

    internal long CountObjects(long size) => (size + (1L << _shift) - 1) >> _shift;

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<int> ReadCoreAsync(long offset, Memory<byte> destination)
    {
        long started = GetTimestamp();
        await ThrottleAsync(destination.Length).NoContext();
        if (GetLengthInObject(offset, destination.Length) == destination.Length)
        {
            using ObjectChunk chunk = await ReadChunkAsync(offset, destination.Length).NoContext();
            chunk.CopyTo(destination.Span);
            RecordLoad(isWrite: false, destination.Length, started);
            return destination.Length;
        }

        await ForEachChunkAsync(offset, destination, ReadChunkIntoAsync).NoContext();
        RecordLoad(isWrite: false, destination.Length, started);
        return destination.Length;
    }

    private async Task ReadChunkIntoAsync(long offset, Memory<byte> destination)
    {
        using ObjectChunk chunk = await ReadChunkAsync(offset, destination.Length).NoContext();
        chunk.CopyTo(destination.Span);
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    internal async ValueTask WriteCoreAsync(long offset, ReadOnlyMemory<byte> data)
    {
        long started = GetTimestamp();
        WriteSequencer.Ticket ticket = Sequencer.Enter(offset, data.Length);
        try
        {
            await ticket.Ready.NoContext();
            await ThrottleAsync(data.Length).NoContext();
            for (; ; await _exclusiveLock.Resumed.NoContext())
            {
                try
                {
                    using ExclusiveLock.WriteScope scope = _exclusiveLock.BeginWrite();
                    await _exclusiveLock
                        .EnsureAcquiredAsync(offset >> _shift, (offset + data.Length - 1) >> _shift)
                        .NoContext();
                    await (
                        GetLengthInObject(offset, data.Length) == data.Length
                            ? WriteChunkAsync(offset, data)
                            : new(
                                ForEachChunkAsync(offset, MemoryMarshal.AsMemory(data), (at, part) =>
                                    WriteChunkAsync(at, part).ToTask()
                                )
                            )
                    ).NoContext();
                    return;
                }
                catch (LockInterruptedException)
                {
                    // The whole write is repeated, possibly in another pool. Its ticket keeps later writes from
                    // overtaking it.
                }
            }
        }
        finally
        {
            RecordLoad(isWrite: true, data.Length, started);
            Sequencer.Exit(ticket);
        }
    }

    /// <summary>Processes the parts of a buffer that belong to different objects, all at once.</summary>
    private Task ForEachChunkAsync(long offset, Memory<byte> buffer, Func<long, Memory<byte>, Task> process)
    {
        List<Task> tasks = [];
        for (int at = 0, length; at < buffer.Length; at += length)
        {
            length = GetLengthInObject(offset + at, buffer.Length - at);
            tasks.Add(process(offset + at, buffer.Slice(at, length)));
        }

        return Task.WhenAll(tasks);
    }

    /// <summary>
    /// Removes the objects that are entirely within the range, and zeroes the affected parts of the others.
    /// </summary>
    /// <param name="isHint">
    /// Whether the request is only a discard hint, so that the caller does not rely on the zeros.
    /// </param>
    private async ValueTask PunchHoleAsync(long offset, long length, bool isHint = false)
    {
        // A volume may end in the middle of an object. A range that reaches that end covers the rest of the object, so
        // the object can be removed. If the volume grows in the meantime, a write beyond the old end has to wait. The
        // other writers of a shared volume would not wait, and may already know a larger size.
        (long end, long started) = (offset + length, GetTimestamp());
        long objectEnd = CountObjects(end) << _shift;
        bool reachesEnd = end >= Size && !IsShared;
        WriteSequencer.Ticket ticket = Sequencer.Enter(offset, (reachesEnd ? objectEnd : end) - offset);
        try
        {
            await ticket.Ready.NoContext();
            await ThrottleAsync(0).NoContext();
            for (; ; await _exclusiveLock.Resumed.NoContext())
            {
                try
                {
                    using ExclusiveLock.WriteScope scope = _exclusiveLock.BeginWrite();
                    await _exclusiveLock.EnsureAcquiredAsync(offset >> _shift, offset >> _shift).NoContext();

                    // If the volume has already grown, there may be data beyond that end. Only the lock owner knows the
                    // current size.
                    await PunchRangeAsync(offset, reachesEnd && end >= Size ? objectEnd : end, isHint).NoContext();
                    return;
                }
                catch (LockInterruptedException)
                {
                    // It is repeated like a write.
                }
            }
        }
        finally
        {
            RecordLoad(isWrite: true, bytes: 0, started);
            Sequencer.Exit(ticket);
        }
    }

    private async Task PunchRangeAsync(long offset, long end, bool isHint)
    {
        bool hasObjects = false;
        await Concurrency
            .ForEachAsync(
                CloneLayer?.ListOwnOrInheritedObjectsAsync(offset >> _shift, CountObjects(end))
                    ?? _exclusiveLock.ListExistingObjectsAsync(offset >> _shift, CountObjects(end)),
                ObjectConcurrency,
                number =>
                {
                    hasObjects = true;
                    return PunchObjectHoleAsync(number, offset, end, isHint);
                }
            )
            .NoContext();

        // A range without objects needs no I/O, so no OSD has confirmed that this process may still write. The lease
        // suffices for a hint, and for a job, whose completion the monitors check.
        bool isConfirmed = hasObjects || ((isHint || _mode.HasFlag(VolumeMode.Job)) && Handle!.HasLease);
        await (isConfirmed ? Task.CompletedTask : ConfirmLockAsync()).NoContext();
        if (_exclusiveLock.Lost.IsCompleted)
        {
            throw await _exclusiveLock.GetLossErrorAsync().NoContext();
        }
    }

    /// <summary>
    /// Sends an operation that needs the lock but changes nothing. Unlike a heartbeat, it works without the monitors.
    /// </summary>
    private Task ConfirmLockAsync() => ModifyObjectAsync(long.MaxValue, new ObjectOperation().Remove()).ToTask();

    /// <summary>Removes the data beyond the volume's end after it has been shrunk.</summary>
    internal ValueTask TrimBeyondEndAsync() =>
        Info.DataEnd > Size ? PunchHoleAsync(Size, Info.DataEnd - Size) : ValueTask.CompletedTask;

    private async Task PunchObjectHoleAsync(long number, long from, long to, bool isHint)
    {
        try
        {
            await PunchObjectHoleCoreAsync(number, from, to, isHint).NoContext();
        }
        catch (NoSpaceException) when (isHint)
        {
            // In a full pool, only removals succeed. Waiting here would keep us from reaching the objects whose removal
            // frees space.
        }
    }

    private async ValueTask PunchObjectHoleCoreAsync(long number, long from, long to, bool isHint)
    {
        if (CloneLayer is { } clone && await clone.TryZeroInheritedRangeAsync(number, from, to, isHint).NoContext())
        {
            return;
        }

        long start = number << _shift;
        long end = start + Info.ObjectSize;
        if (from <= start && to >= end)
        {
            await ModifyObjectAsync(number, new ObjectOperation().Remove()).NoContext();
            _exclusiveLock.MarkObjectRemoved(number);
            return;
        }

        from = Math.Max(from, start);
        await ModifyObjectAsync(number, new ObjectOperation().Zero(from - start, Math.Min(to, end) - from), isHint)
            .NoContext();
    }

    private ValueTask WriteChunkAsync(long offset, ReadOnlyMemory<byte> data)
    {
        if (CloneLayer is { } clone)
        {
            return clone.WriteWithCopyUpAsync(offset, data);
        }

        long number = offset >> _shift;
        _exclusiveLock.MarkObjectExists(number);
        return ModifyObjectAsync(number, new ObjectOperation().Write(GetOffsetInObject(offset), data));
    }

    /// <summary>Applies steps to an object atomically, retrying as often as necessary.</summary>
    /// <param name="isHint">
    /// Whether the change is only a hint, which is not worth waiting for if the pool is full.
    /// </param>
    /// <param name="cancellationToken">
    /// If given, it must be linked to <see cref="ExclusiveLock.WritesToken"/>, which it replaces.
    /// </param>
    /// <exception cref="NoSpaceException">The pool is full, and the change is only a hint.</exception>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    internal async ValueTask ModifyObjectAsync(
        long number,
        ObjectOperation steps,
        bool isHint = false,
        CancellationToken cancellationToken = default
    )
    {
        while (true)
        {
            try
            {
                CancellationToken token = cancellationToken.CanBeCanceled
                    ? cancellationToken
                    : _exclusiveLock.WritesToken;
                await _exclusiveLock.Writes.ExecuteAsync(ObjectNames.Get(number), steps, token).NoContext();
                return;
            }
            catch (ObjectNotFoundException)
            {
                return; // There was nothing to remove or to zero.
            }
            catch (Exception error)
                when (error is FencedException or PoolNotFoundException
                    || (error is OperationCanceledException && _exclusiveLock.WritesToken.IsCancellationRequested)
                )
            {
                _exclusiveLock.Interrupt();
                throw _exclusiveLock.Lost.IsCompleted
                    ? await _exclusiveLock.GetLossErrorAsync(error).NoContext()
                    : new LockInterruptedException();
            }
            catch (CairnException error) when (RetryPolicy.IsRetryable(error) && !(isHint && error is NoSpaceException))
            {
                await _retryPolicy.WaitAsync(error).NoContext();
            }
        }
    }
}
