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
    /// Assigns the next batch to the calling thread's io_uring (ring) if possible, or else wakes the commit thread to
    /// write it. The caller holds the lock.
    /// </summary>
    /// <returns>
    /// True if the caller must call <see cref="BeginWrite"/> after releasing the lock. False if no batch is ready, or
    /// if the commit thread will write it.
    /// </returns>
    public bool DispatchNextBatch()
    {
        if (!state.Backlog.TryFillNextBatch())
        {
            return false;
        }

        if (!TryAssignBatchToRing())
        {
            state.WakeCommitThread();
            return false;
        }

        // This thread may be too busy to notice that the write has completed, so the commit thread polls the ring too.
        // It is woken so that it sleeps with a short timeout instead.
        if (state.SleepState == CommitSleepState.IndefiniteWait)
        {
            state.WakeCommitThread();
        }

        return true;
    }

    /// <returns>
    /// False if this thread has no ring, the store is stopping, or the batch needs more than one write.
    /// </returns>
    private bool TryAssignBatchToRing()
    {
        DiskRing? ring = DiskRing.Current;
        if (ring is null || !state.IsOpen || engine.HasFailed)
        {
            return false;
        }

        FileLocation? location = committer.FindRingWriteLocation(state.Backlog.Next);
        if (location is null)
        {
            return false;
        }

        _ring = ring;
        _location = location.Value;
        state.AssignBatchToWriter(CommitWriterKind.Ring, committer);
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
        bool wasNextAssignedToRing;
        lock (state.SyncRoot)
        {
            wasNextAssignedToRing = EndTurnAndDispatch();
        }

        // The write must start outside the lock.
        if (wasNextAssignedToRing)
        {
            BeginWrite();
        }
    }

    /// <summary>Gives up the role of the writer, and decides who writes next. The caller holds the lock.</summary>
    /// <returns>Whether the next batch has been assigned to the ring.</returns>
    private bool EndTurnAndDispatch()
    {
        // The commit thread takes over if the ring's event loop is blocked or the store is stopping.
        bool mayRingContinue = state.Writer == CommitWriterKind.Ring && state.IsOpen;
        state.Writer = CommitWriterKind.None;
        if (!mayRingContinue)
        {
            state.WakeCommitThread();
            return false;
        }

        return state.IsIdle && !state.ShouldWaitForMore && DispatchNextBatch();
    }
}
