namespace Cairn.Store.Commit;

/// <summary>
/// Counts the awaiting submitters that are being notified of a commit. They often submit again immediately, so the next
/// batch waits for them. Guarded by the commit queue's lock.
/// </summary>
internal sealed class NotificationRound
{
    /// <summary>
    /// Up to this many waiters are notified by one thread, which then writes what they have submitted. Above this
    /// number, it is faster to notify them on several threads while the commit thread writes.
    /// </summary>
    public const int MaxWaitersPerThread = 64;

    /// <summary>
    /// How long the commit thread waits for a round. A waiter's continuation may run for a long time, or block on what
    /// it has just submitted.
    /// </summary>
    public static readonly TimeSpan MaxDuration = TimeSpan.FromMilliseconds(1);

    /// <summary>
    /// While many waiters are being notified, the commit thread starts once this many transactions are queued.
    /// </summary>
    private const int MinBatchSize = 16;

    private int _unnotified;

    /// <summary>The number of the current round. Waiters from earlier rounds are ignored.</summary>
    public long Number { get; private set; }

    /// <summary>
    /// Whether there are so few submitters that one thread should both notify them and write the next batch.
    /// </summary>
    public bool HasFewSubmitters { get; private set; }

    public bool IsComplete => _unnotified == 0;

    /// <summary>
    /// Whether a batch of this many transactions should wait for the submitters that are being notified.
    /// </summary>
    public bool ShouldDelayCommit(int queued) => _unnotified > 0 && (HasFewSubmitters || queued < MinBatchSize);

    /// <summary>
    /// Whether the transaction that was just added is the one that ends <see cref="ShouldDelayCommit"/>.
    /// </summary>
    public bool ShouldEndCommitDelay(int queued) => !HasFewSubmitters && queued == MinBatchSize;

    public void AddWaiters(int waiters, int waitingTransactions)
    {
        _unnotified += waiters;
        HasFewSubmitters = _unnotified + waitingTransactions <= MaxWaitersPerThread;
    }

    public void RemoveWaiters(WaiterBatch notified)
    {
        if (notified.Round == Number)
        {
            _unnotified -= notified.Count;
        }
    }

    /// <summary>Starts a new round, which does not count the waiters that have not been notified yet.</summary>
    public void StartNextRound()
    {
        Number++;
        _unnotified = 0;
    }
}
