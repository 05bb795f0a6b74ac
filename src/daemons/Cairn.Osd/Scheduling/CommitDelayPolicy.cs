using Cairn.Store;

namespace Cairn.Osd.Scheduling;

/// <summary>
/// Decides whether to delay the commit of client writes until the shard's next iteration. By then, other primaries have
/// often sent replica writes to this OSD, and one commit covers both. A client write has to wait for its replicas
/// anyway.
/// </summary>
/// <remarks>
/// If no other work arrives, the next iteration starts only with the first replica acknowledgment. That is too late, so
/// each time it happens, the delay is tried half as often.
/// </remarks>
internal sealed class CommitDelayPolicy
{
    /// <summary>
    /// The minimum number of writes in one iteration for a delay. They indicate that the client has more writes in
    /// flight to other primaries.
    /// </summary>
    private const int MinWrites = 2;

    /// <summary>The maximum number of eligible iterations between two delays.</summary>
    private const int MaxInterval = 1024;

    /// <summary>The number of transactions that were submitted in this iteration.</summary>
    private int _transactionCount;

    /// <summary>The number of those transactions that are small client writes with replicas.</summary>
    private int _smallWriteCount;

    /// <summary>The current number of eligible iterations from one delay to the next.</summary>
    private int _iterationsPerDelay = 1;

    /// <summary>The number of eligible iterations that remain until the next delay.</summary>
    private int _iterationsUntilDelay = 1;

    /// <summary>Whether the previous iteration delayed its commit.</summary>
    private bool _isCommitDelayed;

    /// <summary>Records that a transaction was submitted to the store.</summary>
    public void OnSubmitted() => _transactionCount++;

    /// <summary>Records that the last transaction was a client write.</summary>
    /// <param name="replicas">The number of OSDs that must acknowledge the write, including this one.</param>
    /// <param name="bytes">The size of the write. Large writes should start immediately.</param>
    public void OnWrite(int replicas, int bytes)
    {
        if (replicas > 1 && bytes < IObjectStore.MinBorrowedBytes)
        {
            _smallWriteCount++;
        }
    }

    /// <summary>
    /// Ends the shard's current iteration, and decides whether its disk commit waits for the next iteration, so that
    /// more transactions can share it.
    /// </summary>
    public bool ShouldDelay()
    {
        // The counters cover one iteration, which is eligible if it had several small client writes and nothing else.
        bool hasTransactions = _transactionCount > 0;
        bool isEligible = HasOnlySeveralSmallWrites();
        _transactionCount = 0;
        _smallWriteCount = 0;

        if (_isCommitDelayed)
        {
            // The previous iteration delayed its commit, and a commit is never delayed twice. The delay was useful only
            // if more transactions have arrived to share the commit.
            EndDelay(wasUseful: hasTransactions);
            return false;
        }

        if (!isEligible)
        {
            return false;
        }

        // Each useless delay halves how often an eligible iteration is delayed, down to once in MaxInterval.
        return TryBeginDelay();
    }

    /// <summary>Whether this iteration has submitted several small client writes, and no other transaction.</summary>
    private bool HasOnlySeveralSmallWrites() => _transactionCount >= MinWrites && _transactionCount == _smallWriteCount;

    /// <summary>
    /// Begins a delay in an eligible iteration. After useless delays, some eligible iterations are skipped first.
    /// </summary>
    private bool TryBeginDelay()
    {
        _iterationsUntilDelay--;
        _isCommitDelayed = _iterationsUntilDelay <= 0;
        return _isCommitDelayed;
    }

    /// <summary>
    /// Schedules the next delay: at the next opportunity after a useful one, otherwise half as often.
    /// </summary>
    private void EndDelay(bool wasUseful)
    {
        _isCommitDelayed = false;
        _iterationsPerDelay = wasUseful ? 1 : Math.Min(_iterationsPerDelay * 2, MaxInterval);
        _iterationsUntilDelay = _iterationsPerDelay;
    }
}
