using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Rings;

namespace Cairn.Store.Commit;

/// <summary>
/// Writes batches through the <see cref="DiskRing"/> of the event loop that submitted them, so that no other thread has
/// to be woken. The loop also reaps the completion, which notifies the submitters and starts the next batch. A batch
/// that a ring cannot write is left to the <see cref="CommitThread"/>.
/// </summary>
internal sealed class RingCommitWriter(
    EngineContext engine,
    CommitState state,
    WalCommitter committer,
    CommitNotifier notifier
) : IRingWaiter
{
    /// <summary>The ring that is writing the current batch, or that wrote the last one.</summary>
    private DiskRing? _ring;

    /// <summary>The location to which the ring writes the batch.</summary>
    private FileLocation _location;

    /// <summary>
    /// Dispatches the next batch to the caller's ring if possible, or else to the commit thread. The caller holds the
    /// lock.
    /// </summary>
    /// <returns>True if the caller must call <see cref="BeginWrite"/> after releasing the lock.</returns>
    public bool DispatchNextBatch()
    {
        if (!state.Backlog.TryFillNextBatch())
        {
            return false;
        }

        // The commit thread takes the batch if this thread has no ring, or if the store is stopping.
        DiskRing? ring = DiskRing.Current;
        if (ring is null || !state.IsOpen || engine.HasFailed)
        {
            state.WakeCommitThread();
            return false;
        }

        // It also takes a batch that needs more than one write, which has no location for a ring.
        FileLocation? location = committer.FindRingWriteLocation(state.Backlog.Next);
        if (location is null)
        {
            state.WakeCommitThread();
            return false;
        }

        _ring = ring;
        _location = location.Value;
        state.AssignBatchToWriter(CommitWriterKind.Ring, committer);

        // The commit thread needs a short timeout, because it must watch the ring and seal the WAL afterwards.
        if (state.SleepState == CommitSleepState.IndefiniteWait)
        {
            state.WakeCommitThread();
        }

        return true;
    }

    /// <summary>
    /// Starts the write that <see cref="DispatchNextBatch"/> has assigned to the ring. The caller does not hold the
    /// lock.
    /// </summary>
    public void BeginWrite()
    {
        try
        {
            committer.BeginRingWrite(_ring!, _location, this);
        }
        catch (Exception e)
        {
            state.Stop(e);
            FinishWrite();
        }
    }

    /// <summary>Polls the ring that is writing the batch, on behalf of an event loop that may be blocked.</summary>
    public void Poll() => _ring!.Poll(waitMs: 1);

    void IRingWaiter.OnCompleted(int result)
    {
        try
        {
            committer.EndRingWrite(_location, result);
            WaiterBatch? waiters = notifier.CompleteBatch();
            waiters?.QueueToThreadPool();
        }
        catch (Exception e)
        {
            state.Stop(e);
        }

        FinishWrite();
    }

    /// <summary>Ends the ring's turn as the writer, and passes the next batch on if it is ready.</summary>
    private void FinishWrite()
    {
        bool wasNextAssignedToRing = false;
        lock (state.SyncRoot)
        {
            // The ring is attended if its event loop is not blocked and the store is not stopping. Only then may it
            // continue with the next batch. Otherwise the commit thread takes over.
            bool isAttended = state.Writer == CommitWriterKind.Ring && state.IsOpen;
            state.Writer = CommitWriterKind.None;

            if (!isAttended)
            {
                state.WakeCommitThread();
            }
            else if (state.IsIdle && !state.ShouldWaitForMore)
            {
                wasNextAssignedToRing = DispatchNextBatch();
            }
        }

        // The write must start outside the lock.
        if (wasNextAssignedToRing)
        {
            BeginWrite();
        }
    }
}
