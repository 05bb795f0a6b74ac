namespace Cairn.Monitor.Raft;

/// <summary>
/// Lets queries share the rounds in which the leader confirms its leadership. A caller gets the result of the first
/// round that starts after its arrival, because an earlier one could miss a new leader's commands. Thread-safe.
/// </summary>
/// <param name="runRound">Contacts a quorum. Rounds can overlap.</param>
internal sealed class ReadBarrier(Func<Task> runRound, TimeProvider time)
{
    /// <summary>Any number of periodic heartbeats causes at most one round in this time.</summary>
    public static readonly TimeSpan MaxDelay = TimeSpan.FromMilliseconds(40);

    private readonly Lock _gate = new();

    /// <summary>Gives the next round to the callers that are waiting for it. It is null if there are none.</summary>
    private TaskCompletionSource<Task>? _nextRound;

    /// <summary>Starts a round at once, which also serves the waiting callers.</summary>
    public Task PassNowAsync()
    {
        TaskCompletionSource<Task>? waiting;
        lock (_gate)
        {
            waiting = _nextRound;
            _nextRound = null;
        }

        Task round = runRound();
        waiting?.SetResult(round);
        return round;
    }

    /// <summary>Joins the next round, which starts within <see cref="MaxDelay"/>.</summary>
    public Task PassSoonAsync()
    {
        TaskCompletionSource<Task> next;
        lock (_gate)
        {
            if (_nextRound is not null)
            {
                return _nextRound.Task.Unwrap();
            }

            next = new(TaskCreationOptions.RunContinuationsAsynchronously);
            _nextRound = next;
        }

        return StartUnlessStartedAsync(next.Task);
    }

    private async Task StartUnlessStartedAsync(Task<Task> started)
    {
        await Task.WhenAny(started, Task.Delay(MaxDelay, time));
        Task round = started.IsCompleted ? started.Unwrap() : PassNowAsync();
        await round;
    }
}
