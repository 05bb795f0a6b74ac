using Cairn.Client;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Tests.Writing;

public sealed class ExclusiveLockTests
{
    /// <summary>The objects of a large volume are queried in chunks, and the lock may be lost between two chunks.</summary>
    [Fact]
    public async Task Loading_another_chunk_does_not_reacquire_a_lost_lock()
    {
        FakeLockProvider writers = new();
        Action onCount = static () => { };
        long CountObjects()
        {
            onCount();
            return 2 * ObjectBitmap.ChunkObjects;
        }

        ExclusiveLock hold = new(writers, CountObjects, new RetryPolicy(TimeProvider.System));
        await hold.EnsureAcquiredAsync(0, 0);
        onCount = hold.MarkLost;
        await hold.EnsureAcquiredAsync(ObjectBitmap.ChunkObjects, ObjectBitmap.ChunkObjects);
        Assert.Equal((1, false), (writers.AcquireCount, hold.IsOwner));
    }

    /// <summary>No caller is waiting for it any more, and it would lock out all other clients for the life of the process.</summary>
    [Fact]
    public async Task A_lock_that_is_being_acquired_when_the_volume_is_closed_is_released()
    {
        TaskCompletionSource answering = new();
        FakeLockProvider writers = new() { ObjectQueryGate = answering.Task };
        ExclusiveLock hold = new(writers, static () => 1, new RetryPolicy(TimeProvider.System));
        Task taking = hold.AcquireAsync(null);
        Task released = hold.ReleaseAsync(mayReconnect: false);
        Assert.Equal(0, writers.ReleaseCount);
        answering.SetResult();
        await Task.WhenAll(taking, released).WaitAsync(VolumeTestContext.Limit);
        Assert.Equal((1, false), (writers.ReleaseCount, hold.IsOwner));
    }

    [Fact]
    public async Task A_lock_that_was_granted_although_a_PG_did_not_respond_is_released()
    {
        FakeLockProvider writers = new() { Outage = new CairnException(CairnStatus.Unreachable, "PG 1.3 does not answer") };
        RetryPolicy retryPolicy = new(TimeProvider.System);
        ExclusiveLock hold = new(writers, static () => 1, retryPolicy);
        retryPolicy.Cancel();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => hold.AcquireAsync(null).WaitAsync(VolumeTestContext.Limit));
        writers.HasOrphanedLock = true;
        await hold.ReleaseAsync(mayReconnect: false).WaitAsync(VolumeTestContext.Limit);
        Assert.Equal(1, writers.ReleaseCount);
    }
}
