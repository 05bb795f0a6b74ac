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
    private readonly WalCommitter _commit;
    private readonly CommitBacklog _waiting;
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

    /// <summary>The ring that is writing the current batch, and the location of the write.</summary>
    private (DiskRing Ring, FileLocation Location) _ringWrite;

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
        int maxUnwrittenBulkBytes = engine.Storage.HasSharedSync ? MaxUnwrittenBulkBytes : 0;
        var wal = new WalWriter(engine.Superblock.Salt, engine.Superblock.WalFileBytes, engine.WalFileManager);
        _waiting = new CommitBacklog(Math.Min(2 << 20, wal.MaxRecordBytes), maxUnwrittenBulkBytes);
        _bulk = new BulkWriter(syncs: !engine.Storage.HasSharedSync, maxUnwrittenBulkBytes, OnBulkWritten, Stop);
        _commit = new WalCommitter(engine, wal, _bulk, WaitForBulkWrites);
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
        /// <summary>Not waiting: it will check the queue before it sleeps again.</summary>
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
        Stopping,
        Stopped,
    }

    /// <summary>What the commit thread does next.</summary>
    private enum CommitThreadAction
    {
        Commit,
        Seal,
        PollRing,
        Exit,
    }

    public PendingTransactionPool Pool { get; }

    public LatencyMeter Latency => _commit.Latency;

    public int MaxRecordBytes => _commit.Wal.MaxRecordBytes;

    public bool IsWalFileHalfFull => _commit.Wal.IsHalfFull;

    /// <summary>
    /// The number of bytes submitted but not yet durable. This and <see cref="InFlight"/> increase only while the
    /// store's lock is held.
    /// </summary>
    public long InFlightBytes => _commit.InFlightBytes;

    public int InFlight => _commit.InFlight;

    public ulong DurableSequence => _commit.DurableSequence;

    /// <summary>The number of bytes written to the WAL since the last checkpoint began.</summary>
    public long WalBytes => _commit.WalBytes;

    /// <summary>
    /// The number of bytes that commits have written to the WAL and segments since the store was opened.
    /// </summary>
    public long BytesWritten => _commit.BytesWritten;

    private bool IsOnRing => _writerKind is WriterKind.Ring or WriterKind.UnattendedRing;

    /// <summary>Whether the next batch will not be written until it is explicitly dispatched.</summary>
    private bool IsIdle =>
        _writerKind == WriterKind.None && _sleepState is SleepState.TimedWait or SleepState.IndefiniteWait;

    /// <summary>Resets the WAL byte count at the start of a checkpoint.</summary>
    public void ResetWalBytes() => _commit.ResetWalBytes();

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
        _commit.RecordSubmitted(transaction);
        lock (_lock)
        {
            if (_lifecycleState == LifecycleState.Stopped)
            {
                throw _engine.Failed.IsCompleted
                    ? _engine.Failed.Result
                    : new StoreFailedException("the store is closed");
            }

            transaction.IsBulkWritten = transaction.Bulk.IsEmpty;
            if (!transaction.IsBulkWritten)
            {
                _bulk.Enqueue(transaction);
            }

            _moreExpected = more;
            _waiting.Add(transaction);
            if (!more && IsIdle && _waiting.Next.Count > 0)
            {
                WakeCommitThread();
            }
            else if (_sleepState == SleepState.Standby && _round.ShouldEndCommitDelay(_waiting.Next.Count))
            {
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

        bool startOnRing;
        lock (_lock)
        {
            _moreExpected = false;
            startOnRing = IsIdle && DispatchNextBatch();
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
            else if (IsIdle && _waiting.Next.Count > 0)
            {
                WakeCommitThread();
            }
        }
    }

    public async ValueTask DisposeAsync()
    {
        Stop(null);
        await _exited.Task;
        await _bulk.DisposeAsync();
        _commit.Dispose();
        _waiting.Dispose();
    }

    void IRingWaiter.OnCompleted(int result)
    {
        try
        {
            _commit.EndRingWrite(_ringWrite.Location, result);
            CompleteBatch()?.QueueToThreadPool();
        }
        catch (Exception e)
        {
            Stop(e);
        }

        FinishRingWrite();
    }

    /// <summary>
    /// Dispatches the next batch to the caller's ring if possible, or else to the commit thread. The caller holds the
    /// lock.
    /// </summary>
    /// <returns>True if the caller must call <see cref="BeginRingWrite"/> after releasing the lock.</returns>
    private bool DispatchNextBatch()
    {
        if (!_waiting.TryFillNextBatch())
        {
            return false;
        }

        if (
            DiskRing.Current is not { } ring
            || _lifecycleState != LifecycleState.Open
            || _engine.HasFailed
            || _commit.FindRingWriteLocation(_waiting.Next) is not { } location
        )
        {
            WakeCommitThread();
            return false;
        }

        _ringWrite = (ring, location);
        AssignBatchToWriter(WriterKind.Ring);
        if (_sleepState == SleepState.IndefiniteWait)
        {
            WakeCommitThread(); // The commit thread must watch the ring, and seal the WAL afterwards.
        }

        return true;
    }

    private void BeginRingWrite()
    {
        try
        {
            _commit.BeginRingWrite(_ringWrite.Ring, _ringWrite.Location, this);
        }
        catch (Exception e)
        {
            Stop(e);
            FinishRingWrite();
        }
    }

    private void FinishRingWrite()
    {
        bool startNext = false;
        lock (_lock)
        {
            bool isAttended = _writerKind == WriterKind.Ring && _lifecycleState == LifecycleState.Open;
            _writerKind = WriterKind.None;
            if (!isAttended)
            {
                WakeCommitThread();
            }
            else if (IsIdle && (!_moreExpected || _waiting.HasOverflow))
            {
                startNext = DispatchNextBatch();
            }
        }

        if (startNext)
        {
            BeginRingWrite();
        }
    }

    private void AssignBatchToWriter(WriterKind writerKind)
    {
        _writerKind = writerKind;
        _commit.Batch = _waiting.SwapNextBatch(_commit.Batch);
    }

    private void WakeCommitThread()
    {
        _sleepState = _sleepState == SleepState.Standby ? SleepState.Standby : SleepState.Awake;
        Monitor.PulseAll(_lock);
    }

    private void Stop(Exception? failure)
    {
        if (failure is not null)
        {
            _engine.Fail(failure);
        }

        lock (_lock)
        {
            _lifecycleState = _lifecycleState == LifecycleState.Open ? LifecycleState.Stopping : _lifecycleState;
            WakeCommitThread();
        }
    }

    private void OnBulkWritten(List<PendingTransaction> transactions)
    {
        lock (_lock)
        {
            transactions.ForEach(static t => t.IsBulkWritten = true);
            Monitor.PulseAll(_lock);
        }
    }

    private void WaitForBulkWrites()
    {
        lock (_lock)
        {
            while (!_commit.Batch.Transactions.TrueForAll(static t => t.IsBulkWritten))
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
            for (
                CommitThreadAction commitThreadAction;
                (commitThreadAction = WaitForAction()) != CommitThreadAction.Exit;

            )
            {
                switch (commitThreadAction)
                {
                    case CommitThreadAction.Commit:
                        _commit.Write();
                        CompleteBatch()?.QueueToThreadPool();
                        break;
                    case CommitThreadAction.Seal:
                        _commit.WriteSealBatch();
                        break;
                    default:
                        _ringWrite.Ring.Poll(waitMs: 1);
                        break;
                }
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

    private CommitThreadAction WaitForAction()
    {
        lock (_lock)
        {
            _writerKind = _writerKind == WriterKind.CommitThread ? WriterKind.None : _writerKind;
            WaitForNotifier();
            int deferrals = 0;
            CommitThreadAction? commitThreadAction;
            while ((commitThreadAction = GetNextAction(waitsForMore: deferrals < MaxDeferrals)) is null)
            {
                TimeSpan time = IsOnRing ? RingPollInterval : GetTimeUntilSeal();
                _sleepState =
                    time != Timeout.InfiniteTimeSpan && time <= RingPollInterval
                        ? SleepState.TimedWait
                        : SleepState.IndefiniteWait;
                bool isPulsed = Monitor.Wait(_lock, time);
                deferrals += _sleepState == SleepState.Awake ? 1 : 0;
                _sleepState = SleepState.Awake;
                if (!isPulsed && IsOnRing)
                {
                    return CommitThreadAction.PollRing;
                }
            }

            return commitThreadAction.Value;
        }
    }

    /// <returns>Null if there is nothing to do yet.</returns>
    private CommitThreadAction? GetNextAction(bool waitsForMore)
    {
        if (IsOnRing)
        {
            // This applies even if the disk has failed, because the kernel may still be reading the batch's memory.
            return _writerKind == WriterKind.UnattendedRing || _lifecycleState != LifecycleState.Open
                ? CommitThreadAction.PollRing
                : null;
        }

        if (_engine.HasFailed)
        {
            return CommitThreadAction.Exit;
        }

        if (_waiting.TryFillNextBatch())
        {
            if (_moreExpected && waitsForMore && !_waiting.HasOverflow && _lifecycleState == LifecycleState.Open)
            {
                return null;
            }

            AssignBatchToWriter(WriterKind.CommitThread);
            return CommitThreadAction.Commit;
        }

        // All submitted transactions become durable before the store stops.
        if (_waiting.Count > 0)
        {
            return null;
        }

        if (
            _commit.UnsealedSince is not null
            && (_lifecycleState != LifecycleState.Open || GetTimeUntilSeal() == TimeSpan.Zero)
        )
        {
            _writerKind = WriterKind.CommitThread;
            return CommitThreadAction.Seal;
        }

        return _lifecycleState == LifecycleState.Open ? null : CommitThreadAction.Exit;
    }

    private TimeSpan GetTimeUntilSeal()
    {
        TimeSpan after = _engine.Options.WalSealDelay;
        if (_commit.UnsealedSince is not { } since || after == Timeout.InfiniteTimeSpan)
        {
            return Timeout.InfiniteTimeSpan;
        }

        // Waiting transactions will follow the last batch, which makes a seal unnecessary. Monitor.Wait has millisecond
        // resolution.
        TimeSpan left = _waiting.Count > 0 ? after : after - Stopwatch.GetElapsedTime(since);
        return TimeSpan.FromMilliseconds(Math.Max(0, Math.Ceiling(left.TotalMilliseconds)));
    }

    /// <summary>Waits while a notifier is the writer, or is about to become the writer.</summary>
    private void WaitForNotifier()
    {
        _sleepState = SleepState.Standby;
        long round = -1;
        long since = 0;
        while (_writerKind == WriterKind.Notifier || (!IsOnRing && _round.ShouldDelayCommit(_waiting.Next.Count)))
        {
            if (_writerKind == WriterKind.Notifier || _round.Number != round)
            {
                round = _round.Number;
                since = Stopwatch.GetTimestamp();
            }

            Monitor.Wait(_lock, NotificationRound.MaxDuration);
            if (
                _writerKind != WriterKind.Notifier
                && _round.Number == round
                && Stopwatch.GetElapsedTime(since) >= NotificationRound.MaxDuration
            )
            {
                _round.StartNextRound();
            }
        }

        _sleepState = SleepState.Awake;
    }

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
            if (!_round.IsComplete || _sleepState != SleepState.Standby || _writerKind != WriterKind.None)
            {
                return null;
            }

            if (!_round.HasFewSubmitters || !_waiting.TryFillNextBatch() || _engine.HasFailed)
            {
                Monitor.Pulse(_lock);
                return null;
            }

            _round.StartNextRound();
            AssignBatchToWriter(WriterKind.Notifier);
        }

        WaiterBatch? waiters = null;
        try
        {
            _commit.Write();
            waiters = CompleteBatch();
        }
        catch (Exception e)
        {
            Stop(e);
        }

        lock (_lock)
        {
            _writerKind = WriterKind.None;
            if (_round.IsComplete || !_round.HasFewSubmitters)
            {
                Monitor.Pulse(_lock);
            }
        }

        return waiters;
    }

    /// <summary>Notifies the submitters that the batch is durable, and clears the batch.</summary>
    /// <returns>The last group of waiters, which the caller must notify or queue, or null if there are none.</returns>
    private WaiterBatch? CompleteBatch()
    {
        CommitBatch batch = _commit.Batch;
        long round;
        lock (_lock)
        {
            _round.AddWaiters(batch.WaiterCount, _waiting.Count);
            round = _round.Number;
        }

        WaiterBatch? waiters = batch.NotifyCommitted(_onWaitersNotified, round);
        Pool.Return(batch.Transactions);
        batch.Clear();
        _committed();
        return waiters;
    }

    /// <summary>Fails all remaining waiters after the store has stopped.</summary>
    private void FailPendingWaiters()
    {
        lock (_lock)
        {
            _lifecycleState = LifecycleState.Stopped;
        }

        foreach (
            CommitWaiter waiter in _commit
                .Batch.Transactions.Concat(_waiting.All)
                .Select(static t => t.Sink)
                .OfType<CommitWaiter>()
        )
        {
            ThreadPool.UnsafeQueueUserWorkItem(_ => waiter.Fail(_engine.Failed.Result), null);
        }
    }
}
