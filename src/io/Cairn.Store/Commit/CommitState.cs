using Cairn.Store.Engine;

namespace Cairn.Store.Commit;

/// <summary>
/// The state through which the submitters and the writers of a <see cref="CommitQueue"/> coordinate. A thread becomes
/// the writer by setting <see cref="Writer"/> under the lock, and only while there is no other. It then uses the
/// <see cref="WalCommitter"/> without the lock, and resets <see cref="Writer"/> when its batch is complete.
/// </summary>
/// <remarks>The caller of every member holds <see cref="SyncRoot"/>, unless the member states otherwise.</remarks>
internal sealed class CommitState(EngineContext engine, CommitBacklog backlog)
{
    private bool _moreExpected;

    /// <summary>
    /// The commit queue's lock, which guards all of its state. It must be held only briefly, since submitters acquire
    /// it while holding the store's lock. The commit thread sleeps on its monitor, and so does a writer that waits for
    /// bulk data.
    /// </summary>
    public object SyncRoot { get; } = new();

    public CommitBacklog Backlog { get; } = backlog;

    public NotificationRound Round { get; } = new();

    /// <summary>The writer of the current batch.</summary>
    public CommitWriterKind Writer { get; set; }

    /// <summary>What the commit thread is waiting for.</summary>
    public CommitSleepState SleepState { get; set; }

    public CommitLifecycle Lifecycle { get; set; }

    /// <summary>
    /// Whether the last submitter has announced more transactions. Waiting for them saves a disk write.
    /// </summary>
    public bool MoreExpected
    {
        get => _moreExpected;
        set => _moreExpected = value;
    }

    public bool IsOpen => Lifecycle == CommitLifecycle.Open;

    /// <summary>Whether more transactions have been announced, and they could still join the next batch.</summary>
    public bool ShouldWaitForMore => _moreExpected && !Backlog.HasOverflow;

    /// <summary>Whether the commit thread is standing by for a notifier.</summary>
    public bool IsOnStandby => SleepState == CommitSleepState.Standby;

    /// <summary>Whether a ring is writing the current batch.</summary>
    public bool IsOnRing => Writer is CommitWriterKind.Ring or CommitWriterKind.UnattendedRing;

    /// <summary>
    /// Whether no batch is being written and the commit thread is asleep. The next batch is then not written until it
    /// is explicitly dispatched.
    /// </summary>
    public bool IsIdle =>
        Writer == CommitWriterKind.None
        && SleepState is (CommitSleepState.TimedWait or CommitSleepState.IndefiniteWait);

    /// <summary>Reads <see cref="MoreExpected"/> for a caller that does not hold the lock.</summary>
    public bool ReadMoreExpectedWithoutLock() => Volatile.Read(ref _moreExpected);

    /// <summary>Makes the next batch the current one, and records its writer.</summary>
    public void AssignBatchToWriter(CommitWriterKind writerKind, WalCommitter committer)
    {
        Writer = writerKind;
        committer.Batch = Backlog.SwapNextBatch(committer.Batch);
    }

    /// <summary>Makes the commit thread check the queue again.</summary>
    public void WakeCommitThread()
    {
        // Only the commit thread itself ends its standby, once it has seen that no notifier will write.
        if (!IsOnStandby)
        {
            SleepState = CommitSleepState.Awake;
        }

        Monitor.PulseAll(SyncRoot);
    }

    /// <summary>Asks the commit thread to exit. The caller does not hold the lock.</summary>
    /// <param name="failure">The error that fails the store, or null if the store is being closed.</param>
    public void Stop(Exception? failure)
    {
        if (failure is not null)
        {
            engine.Fail(failure);
        }

        lock (SyncRoot)
        {
            if (IsOpen)
            {
                Lifecycle = CommitLifecycle.Stopping;
            }

            WakeCommitThread();
        }
    }
}
