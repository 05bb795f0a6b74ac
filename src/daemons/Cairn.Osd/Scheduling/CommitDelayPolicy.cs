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
    private int _submitted;

    /// <summary>The number of those transactions that are small client writes with replicas.</summary>
    private int _delayable;

    /// <summary>The current number of eligible iterations from one delay to the next.</summary>
    private int _interval = 1;

    /// <summary>The number of eligible iterations that remain until the next delay.</summary>
    private int _untilNext = 1;

    /// <summary>Whether the previous iteration delayed its commit.</summary>
    private bool _isDelaying;

    /// <summary>Records that a transaction was submitted to the store.</summary>
    public void OnSubmitted() => _submitted++;

    /// <summary>Records that the last transaction was a client write.</summary>
    /// <param name="replicas">The number of OSDs that must acknowledge the write, including this one.</param>
    /// <param name="bytes">The size of the write. Large writes should start immediately.</param>
    public void OnWrite(int replicas, int bytes)
    {
        if (replicas > 1 && bytes < IObjectStore.MinBorrowedBytes)
        {
            _delayable++;
        }
    }

    /// <summary>Decides whether to delay the commit. The shard calls this at the end of each iteration.</summary>
    public bool ShouldDelay()
    {
        int submitted = _submitted;
        int delayable = _delayable;
        _submitted = 0;
        _delayable = 0;

        if (_isDelaying)
        {
            // The delay was useful only if more transactions have arrived to share the commit.
            bool wasUseful = submitted > 0;
            _isDelaying = false;
            _interval = wasUseful ? 1 : Math.Min(_interval * 2, MaxInterval);
            _untilNext = _interval;
            return false;
        }

        bool isEligible = submitted >= MinWrites && submitted == delayable;
        if (!isEligible)
        {
            return false;
        }

        _untilNext--;
        _isDelaying = _untilNext <= 0;
        return _isDelaying;
    }
}
