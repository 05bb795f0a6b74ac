using Cairn.Store.Engine;

namespace Cairn.Store.Commit;

/// <summary>
/// Notifies the submitters of a durable batch. Submitters that await their commit are resumed on the thread pool, and
/// often submit again at once. If there are only a few, the thread that resumed them (the notifier) writes the next
/// batch itself, while the <see cref="CommitThread"/> stands by.
/// </summary>
internal sealed class CommitNotifier
{
    private readonly EngineContext _engine;
    private readonly CommitState _state;
    private readonly WalCommitter _committer;
    private readonly PendingTransactionPool _pool;
    private readonly Action _committed;

    /// <summary>A delegate for <see cref="OnWaitersNotified"/>, so that none is allocated for each batch.</summary>
    private readonly Func<WaiterBatch, WaiterBatch?> _onWaitersNotified;

    /// <param name="committed">Called after each batch, without any lock held.</param>
    public CommitNotifier(
        EngineContext engine,
        CommitState state,
        WalCommitter committer,
        PendingTransactionPool pool,
        Action committed
    )
    {
        _engine = engine;
        _state = state;
        _committer = committer;
        _pool = pool;
        _committed = committed;
        _onWaitersNotified = OnWaitersNotified;
    }

    /// <summary>
    /// Notifies the submitters that the batch is durable, and clears the batch. The caller is the writer, and does not
    /// hold the lock.
    /// </summary>
    /// <returns>The last group of waiters, which the caller must notify or queue, or null if there are none.</returns>
    public WaiterBatch? CompleteBatch()
    {
        CommitBatch batch = _committer.Batch;
        long round;
        lock (_state.SyncRoot)
        {
            _state.Round.AddWaiters(batch.WaiterCount, _state.Backlog.Count);
            round = _state.Round.Number;
        }

        WaiterBatch? waiters = batch.NotifyCommitted(_onWaitersNotified, round);
        _pool.Return(batch.Transactions);
        batch.Clear();
        _committed();
        return waiters;
    }

    /// <summary>
    /// Writes the next batch, unless another thread is doing so. Called by the thread that has just notified the
    /// waiters of a batch.
    /// </summary>
    /// <returns>The waiters of the written batch, to be notified next, or null if there are none.</returns>
    private WaiterBatch? OnWaitersNotified(WaiterBatch notified)
    {
        lock (_state.SyncRoot)
        {
            _state.Round.RemoveWaiters(notified);
            if (!TryBecomeWriter())
            {
                return null;
            }
        }

        WaiterBatch? waiters = WriteBatch();
        EndTurnAsWriter();
        return waiters;
    }

    /// <summary>Writes and completes the batch that was assigned to this notifier. An error fails the store.</summary>
    /// <returns>The waiters to be notified next, or null if there are none.</returns>
    private WaiterBatch? WriteBatch()
    {
        try
        {
            _committer.Write();
            return CompleteBatch();
        }
        catch (Exception e)
        {
            _state.Stop(e);
            return null;
        }
    }

    /// <summary>Gives up the role of the writer, and wakes the commit thread if it must write the next batch.</summary>
    private void EndTurnAsWriter()
    {
        lock (_state.SyncRoot)
        {
            _state.Writer = CommitWriterKind.None;

            // If this thread has a few waiters to notify, it will be back for the next batch, so the commit thread can
            // stay on standby.
            bool willWriteAgain = !_state.Round.IsComplete && _state.Round.HasFewSubmitters;
            if (!willWriteAgain)
            {
                Monitor.Pulse(_state.SyncRoot);
            }
        }
    }

    /// <summary>
    /// Lets a thread that has just reported a commit to the callers that awaited it write the next batch itself. This
    /// saves waking the commit thread, which writes batches otherwise. The caller holds the lock.
    /// </summary>
    /// <returns>True if the calling thread is now the writer, and must write the batch.</returns>
    private bool TryBecomeWriter()
    {
        if (!IsCommitThreadWaitingForThisThread())
        {
            return false;
        }

        bool hasBatchToWrite = TryFillBatchForThisThread();
        if (!hasBatchToWrite || _engine.HasFailed)
        {
            // This thread will not write, so the commit thread must stop waiting for it.
            Monitor.Pulse(_state.SyncRoot);
            return false;
        }

        _state.Round.StartNextRound(); // A round counts the callers that have yet to be notified of a commit.
        _state.AssignBatchToWriter(CommitWriterKind.Notifier, _committer);
        return true;
    }

    /// <summary>
    /// Whether the commit thread is standing by, the current round's submitters have been notified, and no thread
    /// is writing.
    /// </summary>
    private bool IsCommitThreadWaitingForThisThread() =>
        _state.Round.IsComplete && _state.IsOnStandby && _state.Writer == CommitWriterKind.None;

    /// <summary>Moves the queued transactions into the next batch, unless that is left to the commit thread.</summary>
    /// <returns>Whether there is a batch for this thread to write.</returns>
    private bool TryFillBatchForThisThread()
    {
        // With many submitters, it is faster to leave the next batch to the commit thread.
        if (!_state.Round.HasFewSubmitters)
        {
            return false;
        }

        return _state.Backlog.TryFillNextBatch();
    }
}
