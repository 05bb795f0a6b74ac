using System.Diagnostics;
using Cairn.Store.Engine;

namespace Cairn.Store.Commit;

/// <summary>
/// The <c>store-commit</c> thread, which writes every batch that neither a ring nor a notifier writes. It also seals an
/// idle WAL, and polls a ring whose event loop may be blocked. When the store is closed, it exits after all submitted
/// transactions are durable. When the store fails, it fails their waiters instead.
/// </summary>
internal sealed class CommitThread(
    EngineContext engine,
    CommitState state,
    WalCommitter committer,
    CommitNotifier notifier,
    RingCommitWriter ringWriter
)
{
    /// <summary>
    /// How many times the commit thread defers a batch for a submitter that has announced more transactions. It cannot
    /// wait indefinitely, because there may always be an active submitter.
    /// </summary>
    private const int MaxDeferrals = 2;

    /// <summary>
    /// The interval at which the commit thread polls a ring, in case the ring's own thread is blocked.
    /// </summary>
    private static readonly TimeSpan RingPollInterval = TimeSpan.FromMilliseconds(100);

    private readonly TaskCompletionSource _exited = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>What the commit thread does next.</summary>
    private enum CommitThreadAction
    {
        Sleep,
        Commit,
        Seal,
        PollRing,
        Exit,
    }

    /// <summary>Why the commit thread's sleep has ended.</summary>
    private enum WakeReason
    {
        /// <summary>Another thread has asked for a check of the queue, because there may be new work.</summary>
        AskedToCheckQueue,

        /// <summary>The sleep has timed out while a ring is writing.</summary>
        RingPollDue,
        Other,
    }

    /// <summary>Completes when the thread has exited.</summary>
    public Task Exited => _exited.Task;

    public void Start()
    {
        var thread = new Thread(Run) { IsBackground = true, Name = "store-commit" };
        thread.Start();
    }

    /// <summary>
    /// The body of the thread, which performs one action after another until the store closes or fails.
    /// </summary>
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
            state.Stop(e);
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
                committer.Write();
                WaiterBatch? waiters = notifier.CompleteBatch();
                waiters?.QueueToThreadPool();
                break;
            case CommitThreadAction.Seal:
                committer.WriteSealBatch();
                break;
            case CommitThreadAction.PollRing:
                ringWriter.Poll();
                break;
        }
    }

    /// <summary>
    /// Ends the commit thread's turn as the writer, if it had one, and sleeps until there is work for it.
    /// </summary>
    /// <returns>Any action except <see cref="CommitThreadAction.Sleep"/>.</returns>
    private CommitThreadAction WaitForAction()
    {
        lock (state.SyncRoot)
        {
            if (state.Writer == CommitWriterKind.CommitThread)
            {
                state.Writer = CommitWriterKind.None;
            }

            WaitForNotifier();
            return SleepUntilActionIsClaimed();
        }
    }

    /// <summary>
    /// Alternates between looking for work and sleeping until there is some. The caller holds the lock, which is
    /// released during each sleep.
    /// </summary>
    private CommitThreadAction SleepUntilActionIsClaimed()
    {
        int wakeupsForWork = 0;
        while (true)
        {
            // A batch may be deferred so that more transactions can join it. Each request to check the queue counts as
            // one deferral, and the batch is written once the limit is reached.
            CommitThreadAction action = ClaimNextAction(mayDefer: wakeupsForWork < MaxDeferrals);
            if (action != CommitThreadAction.Sleep)
            {
                return action;
            }

            WakeReason reason = Sleep();
            if (reason == WakeReason.RingPollDue)
            {
                // Another thread started a write on its io_uring, but may be too busy to notice that it has completed.
                return CommitThreadAction.PollRing;
            }

            if (reason == WakeReason.AskedToCheckQueue)
            {
                wakeupsForWork++;
            }
        }
    }

    /// <summary>
    /// Sleeps until the thread is woken, or it is time to poll the ring or seal the WAL. The caller holds the lock.
    /// </summary>
    private WakeReason Sleep()
    {
        TimeSpan timeout = state.IsOnRing ? RingPollInterval : GetTimeUntilSeal();
        bool isShortWait = timeout != Timeout.InfiniteTimeSpan && timeout <= RingPollInterval;
        state.SleepState = isShortWait ? CommitSleepState.TimedWait : CommitSleepState.IndefiniteWait;
        bool wasPulsed = Monitor.Wait(state.SyncRoot, timeout);

        // The state is already Awake only if another thread has asked this one to check the queue.
        bool wasAskedToCheckQueue = state.SleepState == CommitSleepState.Awake;
        state.SleepState = CommitSleepState.Awake;

        if (!wasPulsed && state.IsOnRing)
        {
            return WakeReason.RingPollDue;
        }

        return wasAskedToCheckQueue ? WakeReason.AskedToCheckQueue : WakeReason.Other;
    }

    /// <summary>
    /// Decides what the commit thread does next, and makes it the WAL's writer if needed. The caller holds the lock.
    /// </summary>
    /// <param name="mayDefer">Whether the next batch may still wait for transactions that have been announced.</param>
    private CommitThreadAction ClaimNextAction(bool mayDefer)
    {
        // A write in flight on an io_uring must complete even after a failure, because the kernel may use its memory.
        if (state.IsOnRing)
        {
            return ChooseActionDuringRingWrite();
        }

        if (engine.HasFailed)
        {
            return CommitThreadAction.Exit;
        }

        // The backlog holds the uncommitted transactions. Claiming a batch of them makes this thread the WAL's writer.
        if (state.Backlog.TryFillNextBatch())
        {
            return ClaimOrDeferBatch(mayDefer);
        }

        // Any remaining transactions are waiting for their large writes to reach the disk.
        if (state.Backlog.Count > 0)
        {
            return CommitThreadAction.Sleep;
        }

        return ClaimActionForEmptyQueue();
    }

    /// <summary>Polls the ring if its own thread will not, because it is blocked or the store is stopping.</summary>
    private CommitThreadAction ChooseActionDuringRingWrite()
    {
        bool mustPoll = state.Writer == CommitWriterKind.UnattendedRing || !state.IsOpen;
        return mustPoll ? CommitThreadAction.PollRing : CommitThreadAction.Sleep;
    }

    /// <summary>Takes the batch that is ready, unless waiting for announced transactions saves a disk write.</summary>
    private CommitThreadAction ClaimOrDeferBatch(bool mayDefer)
    {
        if (mayDefer && state.IsOpen && state.ShouldWaitForMore)
        {
            return CommitThreadAction.Sleep;
        }

        state.AssignBatchToWriter(CommitWriterKind.CommitThread, committer);
        return CommitThreadAction.Commit;
    }

    private CommitThreadAction ClaimActionForEmptyQueue()
    {
        // An empty batch (a seal) records that the last batch was written completely.
        if (ShouldSealNow())
        {
            state.Writer = CommitWriterKind.CommitThread;
            return CommitThreadAction.Seal;
        }

        return state.IsOpen ? CommitThreadAction.Sleep : CommitThreadAction.Exit;
    }

    /// <summary>
    /// Whether the last batch is unsealed, and the store is stopping or has been idle for long enough.
    /// </summary>
    private bool ShouldSealNow()
    {
        if (committer.UnsealedSince is null)
        {
            return false;
        }

        return !state.IsOpen || GetTimeUntilSeal() == TimeSpan.Zero;
    }

    /// <summary>
    /// Returns how long the WAL must remain idle before its last batch is sealed. The seal is an empty batch that
    /// proves that the last one was written completely, so that corruption is not mistaken for a torn write.
    /// </summary>
    /// <returns>An infinite time if that batch is already sealed, or if sealing while idle is disabled.</returns>
    private TimeSpan GetTimeUntilSeal()
    {
        TimeSpan sealDelay = engine.Options.WalSealDelay;
        long? unsealedSince = committer.UnsealedSince;
        if (unsealedSince is null || sealDelay == Timeout.InfiniteTimeSpan)
        {
            return Timeout.InfiniteTimeSpan;
        }

        // Waiting transactions will form a batch that serves as the seal. While there are any, the full delay is
        // returned.
        TimeSpan remaining = sealDelay;
        if (state.Backlog.Count == 0)
        {
            remaining -= Stopwatch.GetElapsedTime(unsealedSince.Value);
        }

        // The time is rounded up, because Monitor.Wait has millisecond resolution.
        double milliseconds = Math.Ceiling(remaining.TotalMilliseconds);
        return TimeSpan.FromMilliseconds(Math.Max(0, milliseconds));
    }

    /// <summary>
    /// Stands by while another thread (the notifier) resumes the submitters of the last batch, because that thread may
    /// then write the next batch itself. The caller holds the lock.
    /// </summary>
    private void WaitForNotifier()
    {
        state.SleepState = CommitSleepState.Standby;
        while (MustStandBy())
        {
            WaitForProgressOrAbandonRound();
        }

        state.SleepState = CommitSleepState.Awake;
    }

    /// <summary>
    /// Waits while the notifier resumes the submitters of one batch, which is called a round. Their code may block, so
    /// the wait has a time limit. The caller holds the lock, which is released during the wait.
    /// </summary>
    private void WaitForProgressOrAbandonRound()
    {
        long round = state.Round.Number;
        long startedAt = Stopwatch.GetTimestamp();
        do
        {
            Monitor.Wait(state.SyncRoot, NotificationRound.MaxDuration);
            if (HasNotifierProgressed(round))
            {
                return;
            }

            if (Stopwatch.GetElapsedTime(startedAt) >= NotificationRound.MaxDuration)
            {
                // The slow notifier keeps running, but the next batch no longer waits for it.
                state.Round.StartNextRound();
                return;
            }
        } while (MustStandBy());
    }

    /// <summary>
    /// Whether a notifier is writing, or the next batch should wait for the submitters that are being notified.
    /// </summary>
    private bool MustStandBy()
    {
        if (state.Writer == CommitWriterKind.Notifier)
        {
            return true;
        }

        return !state.IsOnRing && state.Round.ShouldDelayCommit(state.Backlog.Next.Count);
    }

    /// <summary>Whether a notifier is writing, or the given notification round has been replaced by another.</summary>
    private bool HasNotifierProgressed(long round) =>
        state.Writer == CommitWriterKind.Notifier || state.Round.Number != round;

    /// <summary>Rejects further transactions, and fails the waiters of those that have not become durable.</summary>
    private void FailPendingWaiters()
    {
        lock (state.SyncRoot)
        {
            state.Lifecycle = CommitLifecycle.Stopped;
        }

        IEnumerable<PendingTransaction> unfinished = committer.Batch.Transactions.Concat(state.Backlog.All);
        foreach (PendingTransaction transaction in unfinished)
        {
            if (transaction.Sink is CommitWaiter waiter)
            {
                ThreadPool.UnsafeQueueUserWorkItem(_ => waiter.Fail(engine.Failed.Result), state: null);
            }
        }
    }
}
