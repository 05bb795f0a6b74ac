using System.Collections.Concurrent;
using System.Threading.Tasks.Sources;
using Cairn.Maps;

namespace Cairn.Store.Commit;

/// <summary>
/// The awaitable that completes when a transaction is durable. It may be awaited once, and is then reused.
/// </summary>
internal sealed class CommitWaiter : ICommitSink, IValueTaskSource
{
    private const int MaxPooled = 256;
    private static readonly ConcurrentQueue<CommitWaiter> Free = new();
    private ManualResetValueTaskSourceCore<bool> _core;

    public ValueTask Task => new(this, _core.Version);

    public static CommitWaiter Rent() => Free.TryDequeue(out CommitWaiter? waiter) ? waiter : new CommitWaiter();

    /// <summary>
    /// Returns the waiter to the pool. Call this directly only if the transaction was rejected, so that the waiter is
    /// never awaited.
    /// </summary>
    public void Return()
    {
        _core.Reset();
        if (Free.Count < MaxPooled)
        {
            Free.Enqueue(this);
        }
    }

    /// <summary>Runs the awaiter's continuation synchronously on this thread.</summary>
    public void OnCommitted(PgId pg, ulong token) => _core.SetResult(true);

    public void Fail(StoreFailedException reason) => _core.SetException(reason);

    void IValueTaskSource.GetResult(short token)
    {
        try
        {
            _core.GetResult(token);
        }
        finally
        {
            Return();
        }
    }

    ValueTaskSourceStatus IValueTaskSource.GetStatus(short token) => _core.GetStatus(token);

    void IValueTaskSource.OnCompleted(
        Action<object?> continuation,
        object? state,
        short token,
        ValueTaskSourceOnCompletedFlags flags
    ) => _core.OnCompleted(continuation, state, token, flags);
}
