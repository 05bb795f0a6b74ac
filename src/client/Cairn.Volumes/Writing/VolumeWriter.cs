using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Cairn.Client;
using Cairn.Common;
using Cairn.Volumes.Clones;

namespace Cairn.Volumes.Writing;

/// <summary>
/// Writes data to a volume's objects. A write waits for earlier writes that overlap it, for the rate limits and for the
/// exclusive lock, in that order. It then sends one operation to each object in its range.
/// </summary>
/// <remarks>
/// A write completes only when all of these operations are durable, so a crash cannot lose acknowledged data. Each
/// operation is atomic, but an unacknowledged write that spans several objects may have been applied to only some.
/// </remarks>
internal sealed class VolumeWriter(
    Volume volume,
    ObjectLayout layout,
    ExclusiveLock exclusiveLock,
    RetryPolicy retryPolicy
)
{
    /// <summary>Writes a range that is within the volume and is not empty.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    public async ValueTask WriteAsync(long offset, ReadOnlyMemory<byte> data)
    {
        long started = volume.GetTimestamp();
        WriteSequencer.Ticket ticket = volume.Sequencer.Enter(offset, data.Length);
        try
        {
            await ticket.Ready.NoContext();
            await WriteWithTicketAsync(offset, data).NoContext();
        }
        finally
        {
            volume.RecordLoad(isWrite: true, data.Length, started);
            volume.Sequencer.Exit(ticket);
        }
    }

    /// <summary>
    /// Writes a range under the volume's exclusive lock, and starts over if the lock is interrupted. The caller must
    /// hold a ready <c>WriteSequencer</c> ticket for the range, so that no earlier write to it is in flight.
    /// </summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    public async ValueTask WriteWithTicketAsync(long offset, ReadOnlyMemory<byte> data)
    {
        await volume.ThrottleAsync(data.Length).NoContext();

        long firstObject = layout.GetObjectNumber(offset);
        long lastObject = layout.GetObjectNumber(offset + data.Length - 1);
        while (true)
        {
            try
            {
                // The scope comes first, so that a reacquisition cannot replace the lock's state after it is checked.
                // The lock covers the whole volume. The range only selects objects whose existence is preloaded.
                using ExclusiveLock.WriteScope scope = exclusiveLock.BeginWrite();
                await exclusiveLock.EnsureAcquiredAsync(firstObject, lastObject).NoContext();
                await WriteObjectsAsync(offset, data).NoContext();
                return;
            }
            catch (LockInterruptedException)
            {
                // The whole write is repeated once the lock is acquired again, possibly in another pool. Its ticket
                // keeps later writes from overtaking it.
            }
            catch (CairnException error) when (exclusiveLock.IsParentMissing(error))
            {
                await exclusiveLock.RecoverFromMissingParentAsync(error).NoContext();
            }

            await exclusiveLock.Resumed.NoContext();
        }
    }

    /// <summary>
    /// Applies steps to an object atomically, retrying as often as necessary. The lock must have been acquired.
    /// </summary>
    /// <param name="isHint">
    /// Whether the change is only a hint, which is not worth waiting for if the pool is full.
    /// </param>
    /// <param name="cancellationToken">
    /// If given, it must be linked to <see cref="ExclusiveLock.WritesToken"/>, which it replaces.
    /// </param>
    /// <exception cref="NoSpaceException">The pool is full, and the change is only a hint.</exception>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    public async ValueTask ModifyObjectAsync(
        long number,
        ObjectOperation steps,
        bool isHint = false,
        CancellationToken cancellationToken = default
    )
    {
        Invariant.Require(
            exclusiveLock.Writes is not null,
            $"object {number} of volume {volume.Info} is written without the exclusive lock"
        );

        while (true)
        {
            try
            {
                CancellationToken token = cancellationToken.CanBeCanceled
                    ? cancellationToken
                    : exclusiveLock.WritesToken;
                await exclusiveLock.Writes.ExecuteAsync(ObjectNames.Get(number), steps, token).NoContext();
                return;
            }
            catch (ObjectNotFoundException)
            {
                // There was nothing to remove or to zero.
                return;
            }
            catch (Exception error) when (EndsOwnership(error))
            {
                // The write was rejected or abandoned. Interrupt decides whether another writer has taken the lock
                // (lost), or whether it can be acquired again, as after a move (interrupted).
                exclusiveLock.Interrupt();
                if (exclusiveLock.Lost.IsCompleted)
                {
                    throw await exclusiveLock.GetLossErrorAsync(error).NoContext();
                }

                throw new LockInterruptedException();
            }
            catch (CairnException error) when (ShouldRetry(error, isHint))
            {
                // The error is temporary. That includes a full pool, except for a hint, whose NoSpaceException escapes.
                await retryPolicy.WaitAsync(error).NoContext();
            }
        }
    }

    private static bool ShouldRetry(CairnException error, bool isHint)
    {
        if (isHint && error is NoSpaceException)
        {
            return false;
        }

        return RetryPolicy.IsRetryable(error);
    }

    /// <summary>Whether an error means that writes of the current period of ownership can no longer succeed.</summary>
    private bool EndsOwnership(Exception error)
    {
        if (error is FencedException or PoolNotFoundException)
        {
            return true;
        }

        return error is OperationCanceledException && exclusiveLock.WritesToken.IsCancellationRequested;
    }

    private ValueTask WriteObjectsAsync(long offset, ReadOnlyMemory<byte> data)
    {
        if (layout.IsWithinOneObject(offset, data.Length))
        {
            return WriteChunkAsync(offset, data);
        }

        // The buffer is only sliced and read, so treating it as writable is safe.
        Memory<byte> buffer = MemoryMarshal.AsMemory(data);
        Task writing = layout.ForEachChunkAsync(offset, buffer, (at, part) => WriteChunkAsync(at, part).ToTask());
        return new ValueTask(writing);
    }

    /// <summary>Writes a range within a single object.</summary>
    private ValueTask WriteChunkAsync(long offset, ReadOnlyMemory<byte> data)
    {
        Invariant.Require(
            layout.IsWithinOneObject(offset, data.Length),
            $"a write at offset {offset} of volume {volume.Info} crosses the end of its object"
        );

        CloneLayer? clone = volume.CloneLayer;
        if (clone is not null)
        {
            return clone.WriteWithCopyUpAsync(offset, data);
        }

        long number = layout.GetObjectNumber(offset);
        exclusiveLock.ObjectMap.MarkObjectExists(number);

        ObjectOperation write = new ObjectOperation().Write(layout.GetOffsetInObject(offset), data);
        return ModifyObjectAsync(number, write);
    }
}
