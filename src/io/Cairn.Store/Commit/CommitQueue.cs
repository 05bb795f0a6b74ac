using Cairn.Store.Engine;
using Cairn.Store.Wal;

namespace Cairn.Store.Commit;

/// <summary>
/// Implements group commit: makes transactions durable in the order in which they were applied. One writer at a time
/// writes a batch to the WAL and notifies the submitters, while other threads fill the next batch. This class accepts
/// the transactions, and starts a writer when there is none.
/// </summary>
/// <remarks>
/// Waking the <see cref="CommitThread"/> can take half as long as the disk write, so two other writers are used where
/// possible. An event loop writes its own submissions through its ring (<see cref="RingCommitWriter"/>), and a thread
/// that has just notified awaiting submitters writes what they submit next (<see cref="CommitNotifier"/>). All three
/// share one lock and take turns through the <see cref="CommitState"/>. See <c>docs/threads.md</c> for an overview.
/// </remarks>
internal sealed class CommitQueue : IAsyncDisposable
{
    /// <summary>
    /// The maximum amount of bulk data that is written together with its batch. More would delay the other transactions
    /// too long.
    /// </summary>
    private const int MaxUnwrittenBulkBytes = 1 << 20;

    /// <summary>The size limit for a batch of several transactions, unless the WAL files require a lower one.</summary>
    private const int MaxBatchBytes = 2 << 20;

    private readonly EngineContext _engine;
    private readonly CommitState _state;
    private readonly BulkWriter _bulk;
    private readonly WalCommitter _committer;
    private readonly RingCommitWriter _ringWriter;
    private readonly CommitThread _thread;

    /// <summary>Creates the writers and their shared state, and starts the commit thread.</summary>
    /// <param name="engine">The state shared by the store's components.</param>
    /// <param name="committed">Called after each batch, without any lock held.</param>
    public CommitQueue(EngineContext engine, Action committed)
    {
        _engine = engine;
        Pool = new PendingTransactionPool(engine.Buffers);

        // Bulk data can be written together with its batch only if the sync of the WAL also covers the segments.
        bool hasSharedSync = engine.Storage.HasSharedSync;
        int maxUnwrittenBulkBytes = hasSharedSync ? MaxUnwrittenBulkBytes : 0;
        var wal = new WalWriter(engine.Superblock.Salt, engine.Superblock.WalFileBytes, engine.WalFileManager);
        var backlog = new CommitBacklog(Math.Min(MaxBatchBytes, wal.MaxRecordBytes), maxUnwrittenBulkBytes);
        _state = new CommitState(engine, backlog);
        _bulk = new BulkWriter(
            syncs: !hasSharedSync,
            threadThresholdBytes: maxUnwrittenBulkBytes,
            written: OnBulkWritten,
            failed: _state.Stop
        );
        _committer = new WalCommitter(engine, wal, _bulk, WaitForBulkWrites);

        var notifier = new CommitNotifier(engine, _state, _committer, Pool, committed);
        _ringWriter = new RingCommitWriter(engine, _state, _committer, notifier);
        _thread = new CommitThread(engine, _state, _committer, notifier, _ringWriter);
        _thread.Start();
    }

    public PendingTransactionPool Pool { get; }

    public LatencyMeter Latency => _committer.Latency;

    public int MaxRecordBytes => _committer.Wal.MaxRecordBytes;

    public bool IsWalFileHalfFull => _committer.Wal.IsHalfFull;

    /// <summary>
    /// The number of bytes submitted but not yet durable. This and <see cref="InFlight"/> increase only while the
    /// store's lock is held.
    /// </summary>
    public long InFlightBytes => _committer.InFlightBytes;

    public int InFlight => _committer.InFlight;

    public ulong DurableSequence => _committer.DurableSequence;

    /// <summary>The number of bytes written to the WAL since the last checkpoint began.</summary>
    public long WalBytes => _committer.WalBytes;

    /// <summary>
    /// The number of bytes that commits have written to the WAL and segments since the store was opened.
    /// </summary>
    public long BytesWritten => _committer.BytesWritten;

    /// <summary>Resets the WAL byte count at the start of a checkpoint.</summary>
    public void ResetWalBytes() => _committer.ResetWalBytes();

    /// <summary>
    /// Submits a transaction. The caller holds the store's lock, so transactions are queued in the order in which they
    /// were applied.
    /// </summary>
    /// <param name="transaction">The transaction.</param>
    /// <param name="more">
    /// Whether the submitter has more transactions to submit, and will call <see cref="Kick"/> after the last one.
    /// </param>
    public void Enqueue(PendingTransaction transaction, bool more)
    {
        _committer.RecordSubmitted(transaction);
        lock (_state.SyncRoot)
        {
            ThrowIfStopped();

            // Large writes (bulk data) bypass the WAL and have their own queue. Without any, none is left to write.
            transaction.IsBulkWritten = transaction.Bulk.IsEmpty;
            if (!transaction.IsBulkWritten)
            {
                _bulk.Enqueue(transaction);
            }

            _state.MoreExpected = more;
            _state.Backlog.Add(transaction);
            WakeCommitThreadIfNeeded(willKick: more);
        }
    }

    /// <summary>Wakes the commit thread if it should start the next batch now. The caller holds the lock.</summary>
    /// <param name="willKick">Whether the submitter will call <see cref="Kick"/>, which starts the batch.</param>
    private void WakeCommitThreadIfNeeded(bool willKick)
    {
        int batchSize = _state.Backlog.Next.Count;
        if (!willKick && _state.IsIdle && batchSize > 0)
        {
            // No other thread would start the batch.
            _state.WakeCommitThread();
        }
        else if (_state.IsOnStandby && _state.Round.ShouldEndCommitDelay(batchSize))
        {
            // The batch is now large enough for the commit thread to stop waiting for further submitters.
            Monitor.Pulse(_state.SyncRoot);
        }
    }

    /// <summary>
    /// Starts writing the transactions that were held back because their submitter had announced more.
    /// </summary>
    public void Kick()
    {
        // Nothing is deferred unless the last submitter has announced more transactions.
        if (!_state.ReadMoreExpectedWithoutLock())
        {
            return;
        }

        // An idle queue assigns the batch to this thread's io_uring (ring), or else wakes the commit thread.
        bool wasAssignedToRing = false;
        lock (_state.SyncRoot)
        {
            _state.MoreExpected = false;
            if (_state.IsIdle)
            {
                wasAssignedToRing = _ringWriter.DispatchNextBatch();
            }
        }

        // The batch was assigned to this thread's ring under the lock, but its write must start outside it.
        if (wasAssignedToRing)
        {
            _ringWriter.BeginWrite();
        }
    }

    /// <summary>
    /// Like <see cref="Kick"/>, for a caller that is about to block on the store and therefore cannot poll a ring.
    /// </summary>
    public void KickBeforeBlocking()
    {
        lock (_state.SyncRoot)
        {
            _state.MoreExpected = false;
            if (_state.IsOnRing)
            {
                _state.Writer = CommitWriterKind.UnattendedRing;
                _state.WakeCommitThread();
            }
            else if (_state.IsIdle && _state.Backlog.Next.Count > 0)
            {
                _state.WakeCommitThread();
            }
        }
    }

    public async ValueTask DisposeAsync()
    {
        _state.Stop(failure: null);
        await _thread.Exited;
        await _bulk.DisposeAsync();
        _committer.Dispose();
        _state.Backlog.Dispose();
    }

    private void ThrowIfStopped()
    {
        if (_state.Lifecycle != CommitLifecycle.Stopped)
        {
            return;
        }

        if (_engine.Failed.IsCompleted)
        {
            throw _engine.Failed.Result;
        }

        throw new StoreFailedException("the store is closed");
    }

    private void OnBulkWritten(List<PendingTransaction> transactions)
    {
        lock (_state.SyncRoot)
        {
            foreach (PendingTransaction transaction in transactions)
            {
                transaction.IsBulkWritten = true;
            }

            Monitor.PulseAll(_state.SyncRoot);
        }
    }

    /// <summary>Blocks the writer until all bulk data of the current batch has been written.</summary>
    private void WaitForBulkWrites()
    {
        lock (_state.SyncRoot)
        {
            while (!_committer.Batch.Transactions.TrueForAll(static t => t.IsBulkWritten))
            {
                _engine.ThrowIfFailed();
                Monitor.Wait(_state.SyncRoot);
            }
        }
    }
}
