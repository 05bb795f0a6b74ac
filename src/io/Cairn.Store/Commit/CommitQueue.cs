using System.Diagnostics;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Rings;
using Cairn.Store.Wal;

namespace Cairn.Store.Commit;

/// <summary>
/// Implements group commit: makes transactions durable in the order in which they were applied. One
/// <see cref="WriterKind"/> at a time writes a batch to the WAL and notifies the submitters, while other threads fill
/// the next batch. This class decides which thread writes, and when.
/// </summary>
/// <remarks>
/// Waking the commit thread can take half as long as the disk write, so two other writers are used where possible. An
/// event loop writes its own submissions through its <see cref="DiskRing"/>, and a thread that has just notified
/// awaiting submitters writes what they submit next. See <c>docs/threads.md</c> for an overview.
/// </remarks>
internal sealed class CommitQueue : IAsyncDisposable, IRingWaiter
{
    /// <summary>
    /// The maximum amount of bulk data that is written together with its batch. More would delay the other transactions
    /// too long.
    /// </summary>
    private const int MaxUnwrittenBulkBytes = 1 << 20;

    /// <summary>The size limit for a batch of several transactions, unless the WAL files require a lower one.</summary>
    private const int MaxBatchBytes = 2 << 20;

    /// <summary>
    /// How many times the commit thread defers a batch for a submitter that has announced more transactions. It cannot
    /// wait indefinitely, because there may always be an active submitter.
    /// </summary>
    private const int MaxDeferrals = 2;

    /// <summary>
    /// The interval at which the commit thread polls a ring, in case the ring's own thread is blocked.
    /// </summary>
    private static readonly TimeSpan RingPollInterval = TimeSpan.FromMilliseconds(100);

    private readonly EngineContext _engine;
    private readonly BulkWriter _bulk;
    private readonly WalCommitter _committer;
    private readonly CommitBacklog _backlog;
    private readonly NotificationRound _round = new();
    private readonly Action _committed;
    private readonly Func<WaiterBatch, WaiterBatch?> _onWaitersNotified;
    private readonly TaskCompletionSource _exited = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>
    /// Guards all state of the queue. It must be held only briefly, since submitters acquire it while holding the
    /// store's lock.
    /// </summary>
    private readonly object _lock = new();

    private WriterKind _writerKind;
    private SleepState _sleepState;
    private LifecycleState _lifecycleState;

    /// <summary>The ring that is writing the current batch, or that wrote the last one.</summary>
    private DiskRing? _ring;

    /// <summary>The location to which the ring writes the batch.</summary>
    private FileLocation _ringLocation;

    /// <summary>
    /// Whether the last submitter has announced more transactions. Waiting for them saves a disk write.
    /// </summary>
    private bool _moreExpected;

    /// <param name="engine">The state shared by the store's components.</param>
    /// <param name="committed">Called after each batch, without any lock held.</param>
    public CommitQueue(EngineContext engine, Action committed)
    {
        _engine = engine;
        _committed = committed;
        _onWaitersNotified = OnWaitersNotified;
        Pool = new PendingTransactionPool(engine.Buffers);

        // Bulk data can be written together with its batch only if the sync of the WAL also covers the segments.
        bool hasSharedSync = engine.Storage.HasSharedSync;
        int maxUnwrittenBulkBytes = hasSharedSync ? MaxUnwrittenBulkBytes : 0;
        var wal = new WalWriter(engine.Superblock.Salt, engine.Superblock.WalFileBytes, engine.WalFileManager);
        _backlog = new CommitBacklog(Math.Min(MaxBatchBytes, wal.MaxRecordBytes), maxUnwrittenBulkBytes);
        _bulk = new BulkWriter(syncs: !hasSharedSync, maxUnwrittenBulkBytes, OnBulkWritten, Stop);
        _committer = new WalCommitter(engine, wal, _bulk, WaitForBulkWrites);

        new Thread(Run) { IsBackground = true, Name = "store-commit" }.Start();
    }

    /// <summary>Identifies the writer of the current batch.</summary>
    private enum WriterKind
    {
        None,
        CommitThread,

        /// <summary>The thread that notified the waiters of the previous batch.</summary>
        Notifier,

        /// <summary>The ring of an event loop. The loop reaps the completion.</summary>
        Ring,

        /// <summary>
        /// A ring whose loop may be blocked on the store. The commit thread must reap the completion.
        /// </summary>
        UnattendedRing,
    }

    /// <summary>What the commit thread waits for.</summary>
    private enum SleepState
    {
        /// <summary>Not waiting. The thread will check the queue before it sleeps again.</summary>
        Awake,

        /// <summary>Waiting for the end of a <see cref="NotificationRound"/> or of the notifier's commit.</summary>
        Standby,

        /// <summary>Waiting for work, for at most the ring poll interval.</summary>
        TimedWait,

        /// <summary>Waiting for work, with a longer timeout or none.</summary>
        IndefiniteWait,
    }

    private enum LifecycleState
    {
        Open,

        /// <summary>The store is closing or has failed, and the commit thread has not exited yet.</summary>
        Stopping,

        /// <summary>The commit thread has exited, so new transactions are rejected.</summary>
        Stopped,
    }

    /// <summary>What the commit thread does next.</summary>
    private enum CommitThreadAction
    {
        Sleep,
        Commit,
        Seal,
        PollRing,
        Exit,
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

    private bool IsOpen => _lifecycleState == LifecycleState.Open;

    /// <summary>Whether more transactions have been announced, and they could still join the next batch.</summary>
    private bool ShouldWaitForMore => _moreExpected && !_backlog.HasOverflow;

    private bool IsOnRing => _writerKind is WriterKind.Ring or WriterKind.UnattendedRing;

    /// <summary>
    /// Whether no batch is being written and the commit thread is asleep. The next batch is then not written until it
    /// is explicitly dispatched.
    /// </summary>
    private bool IsIdle =>
        _writerKind == WriterKind.None && _sleepState is (SleepState.TimedWait or SleepState.IndefiniteWait);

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
        lock (_lock)
        {
            ThrowIfStopped();

            transaction.IsBulkWritten = transaction.Bulk.IsEmpty;
            if (!transaction.IsBulkWritten)
            {
                _bulk.Enqueue(transaction);
            }

            _moreExpected = more;
            _backlog.Add(transaction);

            if (!more && IsIdle && _backlog.Next.Count > 0)
            {
                WakeCommitThread();
            }
            else if (_sleepState == SleepState.Standby && _round.ShouldEndCommitDelay(_backlog.Next.Count))
            {
                // The batch is now large enough for the commit thread to stop waiting for the notification round.
                Monitor.Pulse(_lock);
            }
        }
    }

    /// <summary>Starts writing the transactions that were deferred because more were expected.</summary>
    public void Kick()
    {
        if (!Volatile.Read(ref _moreExpected))
        {
            return;
        }

        bool startOnRing = false;
        lock (_lock)
        {
            _moreExpected = false;
            if (IsIdle)
            {
                startOnRing = DispatchNextBatch();
            }
        }

        if (startOnRing)
        {
            BeginRingWrite();
        }
    }

    /// <summary>
    /// Like <see cref="Kick"/>, for a caller that is about to block on the store and therefore cannot poll a ring.
    /// </summary>
    public void KickBeforeBlocking()
    {
        lock (_lock)
        {
            _moreExpected = false;
            if (IsOnRing)
            {
                _writerKind = WriterKind.UnattendedRing;
                WakeCommitThread();
            }
            else if (IsIdle && _backlog.Next.Count > 0)
            {
                WakeCommitThread();
            }
        }
    }

    public async ValueTask DisposeAsync()
    {
        Stop(failure: null);
        await _exited.Task;
        await _bulk.DisposeAsync();
        _committer.Dispose();
        _backlog.Dispose();
    }

    void IRingWaiter.OnCompleted(int result)
    {
        try
        {
            _committer.EndRingWrite(_ringLocation, result);
            WaiterBatch? waiters = CompleteBatch();
            waiters?.QueueToThreadPool();
        }
        catch (Exception e)
        {
            Stop(e);
        }

        FinishRingWrite();
    }

    private void ThrowIfStopped()
    {
        if (_lifecycleState != LifecycleState.Stopped)
        {
            return;
        }

        if (_engine.Failed.IsCompleted)
        {
            throw _engine.Failed.Result;
        }

        throw new StoreFailedException("the store is closed");
    }

    /// <summary>
    /// Dispatches the next batch to the caller's ring if possible, or else to the commit thread. The caller holds the
    /// lock.
    /// </summary>
    /// <returns>True if the caller must call <see cref="BeginRingWrite"/> after releasing the lock.</returns>
    private bool DispatchNextBatch()
    {
        if (!_backlog.TryFillNextBatch())
        {
            return false;
        }

        DiskRing? ring = DiskRing.Current;
        if (ring is null || !IsOpen || _engine.HasFailed)
        {
            WakeCommitThread();
            return false;
        }

        FileLocation? location = _committer.FindRingWriteLocation(_backlog.Next);
        if (location is null)
        {
            WakeCommitThread();
            return false;
        }

        _ring = ring;
        _ringLocation = location.Value;
        AssignBatchToWriter(WriterKind.Ring);

        // The commit thread needs a short timeout, because it must watch the ring and seal the WAL afterwards.
        if (_sleepState == SleepState.IndefiniteWait)
        {
            WakeCommitThread();
        }

        return true;
    }

    /// <summary>
    /// Starts the write that <see cref="DispatchNextBatch"/> has assigned to the ring. The caller does not hold the
    /// lock.
    /// </summary>
    private void BeginRingWrite()
    {
        try
        {
            _committer.BeginRingWrite(_ring!, _ringLocation, this);
        }
        catch (Exception e)
        {
            Stop(e);
            FinishRingWrite();
        }
    }

    /// <summary>Ends the ring's turn as the writer, and passes the next batch on if it is ready.</summary>
    private void FinishRingWrite()
    {
        bool startNext = false;
        lock (_lock)
        {
            bool isAttended = _writerKind == WriterKind.Ring && IsOpen;
            _writerKind = WriterKind.None;

            if (!isAttended)
            {
                WakeCommitThread();
            }
            else if (IsIdle && !ShouldWaitForMore)
            {
                startNext = DispatchNextBatch();
            }
        }

        if (startNext)
        {
            BeginRingWrite();
        }
    }

    /// <summary>Makes the next batch the current one, and records its writer. The caller holds the lock.</summary>
    private void AssignBatchToWriter(WriterKind writerKind)
    {
        _writerKind = writerKind;
        _committer.Batch = _backlog.SwapNextBatch(_committer.Batch);
    }

    /// <summary>Makes the commit thread check the queue again. The caller holds the lock.</summary>
    private void WakeCommitThread()
    {
        // Only the commit thread itself ends its standby, once it has seen that no notifier will write.
        if (_sleepState != SleepState.Standby)
        {
            _sleepState = SleepState.Awake;
        }

        Monitor.PulseAll(_lock);
    }

    /// <summary>Asks the commit thread to exit. The caller does not hold the lock.</summary>
    /// <param name="failure">The error that fails the store, or null if the store is being closed.</param>
    private void Stop(Exception? failure)
    {
        if (failure is not null)
        {
            _engine.Fail(failure);
        }

        lock (_lock)
        {
            if (IsOpen)
            {
                _lifecycleState = LifecycleState.Stopping;
            }

            WakeCommitThread();
        }
    }

    private void OnBulkWritten(List<PendingTransaction> transactions)
    {
        lock (_lock)
        {
            foreach (PendingTransaction transaction in transactions)
            {
                transaction.IsBulkWritten = true;
            }

            Monitor.PulseAll(_lock);
        }
    }

    /// <summary>Blocks the writer until all bulk data of the current batch has been written.</summary>
    private void WaitForBulkWrites()
    {
        lock (_lock)
        {
            while (!_committer.Batch.Transactions.TrueForAll(static t => t.IsBulkWritten))
            {
                _engine.ThrowIfFailed();
                Monitor.Wait(_lock);
            }
        }
    }

    private void Run()
    {
        try
        {
            CommitThreadAction action = WaitForAction();
            while (action != CommitThreadAction.Exit)
            {
                Perform(action);
                action = WaitForAction();
            }
        }
        catch (Exception e)
        {
            Stop(e);
        }
        finally
        {
            FailPendingWaiters();
            _exited.SetResult();
        }
    }

    private void Perform(CommitThreadAction action)
    {
        switch (action)
        {
            case CommitThreadAction.Commit:
                _committer.Write();
                WaiterBatch? waiters = CompleteBatch();
                waiters?.QueueToThreadPool();
                break;
            case CommitThreadAction.Seal:
                _committer.WriteSealBatch();
                break;
            case CommitThreadAction.PollRing:
                _ring!.Poll(waitMs: 1);
                break;
        }
    }

    /// <summary>
    /// Ends the commit thread's turn as the writer, if it had one, and sleeps until there is work for it.
    /// </summary>
    /// <returns>Any action except <see cref="CommitThreadAction.Sleep"/>.</returns>
    private CommitThreadAction WaitForAction()
    {
        lock (_lock)
        {
            if (_writerKind == WriterKind.CommitThread)
            {
                _writerKind = WriterKind.None;
            }

            WaitForNotifier();

            int deferrals = 0;
            while (true)
            {
                CommitThreadAction action = ClaimNextAction(mayDefer: deferrals < MaxDeferrals);
                if (action != CommitThreadAction.Sleep)
                {
                    return action;
                }

                TimeSpan timeout = IsOnRing ? RingPollInterval : GetTimeUntilSeal();
                bool isShortWait = timeout != Timeout.InfiniteTimeSpan && timeout <= RingPollInterval;
                _sleepState = isShortWait ? SleepState.TimedWait : SleepState.IndefiniteWait;
                bool wasPulsed = Monitor.Wait(_lock, timeout);

                // The state is Awake only if another thread has asked this one to check the queue.
                if (_sleepState == SleepState.Awake)
                {
                    deferrals++;
                }

                _sleepState = SleepState.Awake;
                if (!wasPulsed && IsOnRing)
                {
                    return CommitThreadAction.PollRing;
                }
            }
        }
    }

    /// <summary>
    /// Decides what the commit thread does next, and makes it the writer if that is a commit or a seal. The caller
    /// holds the lock.
    /// </summary>
    /// <param name="mayDefer">Whether the next batch may still wait for transactions that have been announced.</param>
    private CommitThreadAction ClaimNextAction(bool mayDefer)
    {
        // A ring write must complete even if the disk has failed, because the kernel may still be reading the batch's
        // memory.
        if (IsOnRing)
        {
            bool mustReap = _writerKind == WriterKind.UnattendedRing || !IsOpen;
            return mustReap ? CommitThreadAction.PollRing : CommitThreadAction.Sleep;
        }

        if (_engine.HasFailed)
        {
            return CommitThreadAction.Exit;
        }

        if (_backlog.TryFillNextBatch())
        {
            if (mayDefer && IsOpen && ShouldWaitForMore)
            {
                return CommitThreadAction.Sleep;
            }

            AssignBatchToWriter(WriterKind.CommitThread);
            return CommitThreadAction.Commit;
        }

        // Any remaining transactions are waiting for their bulk data. They must become durable before the store stops.
        if (_backlog.Count > 0)
        {
            return CommitThreadAction.Sleep;
        }

        if (ShouldSealNow())
        {
            _writerKind = WriterKind.CommitThread;
            return CommitThreadAction.Seal;
        }

        return IsOpen ? CommitThreadAction.Sleep : CommitThreadAction.Exit;
    }

    /// <summary>
    /// Whether the last batch is unsealed, and the store is stopping or has been idle for long enough.
    /// </summary>
    private bool ShouldSealNow()
    {
        if (_committer.UnsealedSince is null)
        {
            return false;
        }

        return !IsOpen || GetTimeUntilSeal() == TimeSpan.Zero;
    }

    private TimeSpan GetTimeUntilSeal()
    {
        TimeSpan sealDelay = _engine.Options.WalSealDelay;
        long? unsealedSince = _committer.UnsealedSince;
        if (unsealedSince is null || sealDelay == Timeout.InfiniteTimeSpan)
        {
            return Timeout.InfiniteTimeSpan;
        }

        // Waiting transactions will follow the last batch, which makes a seal unnecessary. The delay therefore counts
        // down only while there are none.
        TimeSpan remaining = sealDelay;
        if (_backlog.Count == 0)
        {
            remaining -= Stopwatch.GetElapsedTime(unsealedSince.Value);
        }

        // The time is rounded up, because Monitor.Wait has millisecond resolution.
        double milliseconds = Math.Ceiling(remaining.TotalMilliseconds);
        return TimeSpan.FromMilliseconds(Math.Max(0, milliseconds));
    }

    /// <summary>
    /// Waits while a notifier is the writer, or is about to become the writer. A notification round that takes too long
    /// is abandoned. The caller holds the lock.
    /// </summary>
    private void WaitForNotifier()
    {
        _sleepState = SleepState.Standby;

        long timedRound = -1;
        long timedSince = 0;
        while (MustStandBy())
        {
            if (HasNotifierProgressed(timedRound))
            {
                timedRound = _round.Number;
                timedSince = Stopwatch.GetTimestamp();
            }

            Monitor.Wait(_lock, NotificationRound.MaxDuration);
            if (HasNotifierProgressed(timedRound))
            {
                continue;
            }

            if (Stopwatch.GetElapsedTime(timedSince) >= NotificationRound.MaxDuration)
            {
                _round.StartNextRound();
            }
        }

        _sleepState = SleepState.Awake;
    }

    /// <summary>
    /// Whether a notifier is writing, or the next batch should wait for the submitters that are being notified.
    /// </summary>
    private bool MustStandBy()
    {
        if (_writerKind == WriterKind.Notifier)
        {
            return true;
        }

        return !IsOnRing && _round.ShouldDelayCommit(_backlog.Next.Count);
    }

    /// <summary>Whether a notifier is writing, or the given notification round has been replaced by another.</summary>
    private bool HasNotifierProgressed(long round) => _writerKind == WriterKind.Notifier || _round.Number != round;

    /// <summary>
    /// Writes the next batch, unless another thread is doing so. Called by the thread that has just notified the
    /// waiters of a batch.
    /// </summary>
    /// <returns>The waiters of the written batch, to be notified next, or null if there are none.</returns>
    private WaiterBatch? OnWaitersNotified(WaiterBatch notified)
    {
        lock (_lock)
        {
            _round.RemoveWaiters(notified);
            if (!TryBecomeWriter())
            {
                return null;
            }
        }

        WaiterBatch? waiters = null;
        try
        {
            _committer.Write();
            waiters = CompleteBatch();
        }
        catch (Exception e)
        {
            Stop(e);
        }

        lock (_lock)
        {
            _writerKind = WriterKind.None;

            // If this thread has a few waiters to notify, it will be back for the next batch, so the commit thread can
            // stay on standby.
            bool willWriteAgain = !_round.IsComplete && _round.HasFewSubmitters;
            if (!willWriteAgain)
            {
                Monitor.Pulse(_lock);
            }
        }

        return waiters;
    }

    /// <summary>
    /// Assigns the next batch to the calling notifier, if it should write it. The caller holds the lock.
    /// </summary>
    private bool TryBecomeWriter()
    {
        // A notifier may write only after the last waiter has been notified, and while the commit thread stands by.
        if (!_round.IsComplete || _sleepState != SleepState.Standby || _writerKind != WriterKind.None)
        {
            return false;
        }

        bool hasBatchToWrite = false;
        if (_round.HasFewSubmitters)
        {
            hasBatchToWrite = _backlog.TryFillNextBatch();
        }

        if (!hasBatchToWrite || _engine.HasFailed)
        {
            // The round is over and no notifier will write, so the commit thread can leave its standby.
            Monitor.Pulse(_lock);
            return false;
        }

        _round.StartNextRound();
        AssignBatchToWriter(WriterKind.Notifier);
        return true;
    }

    /// <summary>
    /// Notifies the submitters that the batch is durable, and clears the batch. The caller is the writer, and does not
    /// hold the lock.
    /// </summary>
    /// <returns>The last group of waiters, which the caller must notify or queue, or null if there are none.</returns>
    private WaiterBatch? CompleteBatch()
    {
        CommitBatch batch = _committer.Batch;
        long round;
        lock (_lock)
        {
            _round.AddWaiters(batch.WaiterCount, _backlog.Count);
            round = _round.Number;
        }

        WaiterBatch? waiters = batch.NotifyCommitted(_onWaitersNotified, round);
        Pool.Return(batch.Transactions);
        batch.Clear();
        _committed();
        return waiters;
    }

    /// <summary>Rejects further transactions, and fails the waiters of those that have not become durable.</summary>
    private void FailPendingWaiters()
    {
        lock (_lock)
        {
            _lifecycleState = LifecycleState.Stopped;
        }

        IEnumerable<PendingTransaction> unfinished = _committer.Batch.Transactions.Concat(_backlog.All);
        foreach (PendingTransaction transaction in unfinished)
        {
            if (transaction.Sink is CommitWaiter waiter)
            {
                ThreadPool.UnsafeQueueUserWorkItem(_ => waiter.Fail(_engine.Failed.Result), state: null);
            }
        }
    }
}
