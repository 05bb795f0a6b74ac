using Cairn.Client;
using Cairn.Common;
using Cairn.Volumes.Clones;

namespace Cairn.Volumes.Writing;

/// <summary>
/// Punches holes in a volume: it removes the objects that are entirely within a range, and zeroes the affected parts of
/// the others. Objects that are known not to exist need no I/O.
/// </summary>
/// <remarks>
/// A hole is ordered, throttled and repeated like a write (see <see cref="VolumeWriter"/>). Each object is changed
/// atomically, and the request completes only after all of them, so a crash can leave only an unacknowledged hole
/// incomplete.
/// </remarks>
internal sealed class HolePuncher(Volume volume, ObjectLayout layout, ExclusiveLock exclusiveLock, VolumeMode mode)
{
    /// <summary>The number of an object that no volume has.</summary>
    private const long NonexistentObject = long.MaxValue;

    private readonly bool _isJob = mode.HasFlag(VolumeMode.Job);

    /// <summary>Makes a range read as zeros, and releases its space.</summary>
    /// <param name="isHint">
    /// Whether the request is only a discard hint, so that the caller does not rely on the zeros.
    /// </param>
    /// <param name="onObject">Receives the offset of each object before it is changed.</param>
    public async ValueTask PunchAsync(long offset, long length, bool isHint, Action<long>? onObject = null)
    {
        long end = offset + length;
        long started = volume.GetTimestamp();

        // A range that reaches the end of an unshared volume is extended to the end of the last object, so that the
        // object can be removed.
        long extendedEnd = CanExtend(end) ? RoundUpToObjectBoundary(end) : end;

        // The ticket becomes ready when all earlier writes that overlap the range have completed. It covers the
        // extended range, because the volume may grow in the meantime.
        WriteSequencer.Ticket ticket = volume.Sequencer.Enter(offset, extendedEnd - offset);
        try
        {
            // A punch transfers no data, so it counts only against the limit on operations.
            await ticket.Ready.NoContext();
            await volume.ThrottleAsync(bytes: 0).NoContext();

            long firstObject = layout.GetObjectNumber(offset);
            while (true)
            {
                try
                {
                    // The lock covers the whole volume. The arguments only select an object whose state is preloaded.
                    using ExclusiveLock.WriteScope scope = exclusiveLock.BeginWrite();
                    await exclusiveLock.EnsureAcquiredAsync(first: firstObject, last: firstObject).NoContext();

                    // Only now is the size certain. If the volume has grown, the extension may contain data.
                    bool isAtVolumeEnd = end >= volume.Size;
                    long punchEnd = isAtVolumeEnd ? extendedEnd : end;
                    await PunchRangeAsync(offset, punchEnd, isHint, onObject).NoContext();
                    return;
                }
                catch (LockInterruptedException)
                {
                    // The whole request is repeated once the lock has been acquired again.
                }
                catch (CairnException error) when (exclusiveLock.IsParentMissing(error))
                {
                    await exclusiveLock.RecoverFromMissingParentAsync(error).NoContext();
                }

                await exclusiveLock.Resumed.NoContext();
            }
        }
        finally
        {
            volume.RecordLoad(isWrite: true, bytes: 0, started);
            volume.Sequencer.Exit(ticket);
        }
    }

    /// <summary>
    /// Whether nothing is stored after a range, because it reaches the volume's end. That is never certain in a shared
    /// volume, whose other writers may already know a larger size.
    /// </summary>
    private bool CanExtend(long end) => end >= volume.Size && !volume.IsShared;

    private long RoundUpToObjectBoundary(long offset) => layout.GetObjectStart(layout.CountObjects(offset));

    /// <summary>Removes the data beyond the volume's end after it has been shrunk.</summary>
    public ValueTask TrimBeyondEndAsync(Action<long> onObject)
    {
        if (volume.Info.DataEnd <= volume.Size)
        {
            return ValueTask.CompletedTask;
        }

        return PunchAsync(volume.Size, volume.Info.DataEnd - volume.Size, isHint: false, onObject);
    }

    /// <summary>
    /// Clears a range in each object that may have data there. It must not succeed if the volume's lock has been lost,
    /// because the new owner may have created objects that this process does not know of.
    /// </summary>
    /// <param name="isHint">Whether the request is only a discard, whose caller does not rely on the zeros.</param>
    private async Task PunchRangeAsync(long from, long to, bool isHint, Action<long>? onObject)
    {
        bool hasSentWrite = false;
        Task PunchOneAsync(long number)
        {
            hasSentWrite = true;
            onObject?.Invoke(layout.GetObjectStart(number));
            return PunchObjectAsync(number, from, to, isHint);
        }

        await Concurrency.ForEachAsync(ListObjectsAsync(from, to), Volume.ObjectConcurrency, PunchOneAsync).NoContext();

        // The OSDs verify the lock with every write. If none was sent, it is verified separately, except that a discard
        // or a job may rely on a recent confirmation by the monitors.
        if (!hasSentWrite && !CanSkipLockCheck(isHint))
        {
            await ConfirmLockAsync().NoContext();
        }

        // This catches a loss that was detected in the background in the meantime.
        if (exclusiveLock.Lost.IsCompleted)
        {
            throw await exclusiveLock.GetLossErrorAsync().NoContext();
        }
    }

    /// <summary>
    /// Whether the handle's lease, which is a recent confirmation by the monitors, is enough evidence that the lock is
    /// still owned. It is for a hint, and for a job, whose completion the monitors check.
    /// </summary>
    private bool CanSkipLockCheck(bool isHint)
    {
        bool leaseSuffices = isHint || _isJob;
        return leaseSuffices && volume.RequiredHandle.HasLease;
    }

    /// <summary>Lists the objects that may contribute data to a range of bytes, including inherited ones.</summary>
    private IAsyncEnumerable<long> ListObjectsAsync(long from, long to)
    {
        long firstObject = layout.GetObjectNumber(from);
        long endObject = layout.CountObjects(to);

        CloneLayer? clone = volume.CloneLayer;
        if (clone is not null)
        {
            return clone.ListOwnOrInheritedObjectsAsync(firstObject, endObject);
        }

        return exclusiveLock.ObjectMap.ListExistingObjectsAsync(firstObject, endObject);
    }

    /// <summary>
    /// Sends an operation that needs the lock but changes nothing. Unlike a heartbeat, it works without the monitors.
    /// </summary>
    private Task ConfirmLockAsync() =>
        volume.ModifyObjectAsync(NonexistentObject, new ObjectOperation().Remove()).ToTask();

    /// <summary>Clears the part of a range that is in one object. A hint is dropped if the pool is full.</summary>
    private async Task PunchObjectAsync(long number, long from, long to, bool isHint)
    {
        try
        {
            await RemoveOrZeroObjectAsync(number, from, to, isHint).NoContext();
        }
        catch (NoSpaceException) when (isHint)
        {
            // In a full pool, only removals succeed. Waiting here would keep the discard from reaching the objects
            // whose removal frees space.
        }
    }

    /// <summary>
    /// Removes an object if a range covers all of it, and otherwise zeroes the part that is in the range.
    /// </summary>
    private async ValueTask RemoveOrZeroObjectAsync(long number, long from, long to, bool isHint)
    {
        // CountObjects(to) is also the number of the first object that is entirely after the range.
        Invariant.Require(
            number >= layout.GetObjectNumber(from) && number < layout.CountObjects(to),
            $"object {number} of volume {volume.Info} is outside the hole from {from} to {to}"
        );

        CloneLayer? clone = volume.CloneLayer;
        if (clone is not null)
        {
            // Removing an object that the parent also has would expose the parent's data, so the clone clears it.
            bool isCleared = await clone.TryZeroInheritedRangeAsync(number, from, to, isHint).NoContext();
            if (isCleared)
            {
                return;
            }
        }

        long objectStart = layout.GetObjectStart(number);
        long objectEnd = objectStart + layout.ObjectSize;
        bool coversObject = from <= objectStart && to >= objectEnd;
        if (coversObject)
        {
            await volume.ModifyObjectAsync(number, new ObjectOperation().Remove()).NoContext();

            // Unless the volume is shared, the lock's owner caches which objects exist.
            exclusiveLock.ObjectMap.MarkObjectRemoved(number);
            return;
        }

        long startInObject = Math.Max(from, objectStart) - objectStart;
        long endInObject = Math.Min(to, objectEnd) - objectStart;
        ObjectOperation zero = new ObjectOperation().Zero(startInObject, endInObject - startInObject);

        // Unlike a removal, zeroing may need space. A mere discard (isHint) does not wait for that in a full pool.
        await volume.ModifyObjectAsync(number, zero, isHint).NoContext();
    }
}
