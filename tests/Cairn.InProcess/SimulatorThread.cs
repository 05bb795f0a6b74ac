using System.Collections.Concurrent;
using System.Diagnostics;
using Cairn.Simulation.Cluster;

namespace Cairn.InProcess;

/// <summary>
/// Owns a <see cref="SimCluster"/>, and advances its clock with real time. Other threads reach it only through
/// <see cref="Post"/>. After a stall, the events that are due run in their order, so a slow machine causes no timeout
/// between OSDs.
/// </summary>
/// <remarks>
/// An exception, such as a violated invariant, ends the test process with its stack trace, as it would end an OSD.
/// </remarks>
internal sealed class SimulatorThread : IAsyncDisposable
{
    /// <summary>
    /// Events run up to this much early, so that a request does not sleep for each simulated message and flush.
    /// </summary>
    private const int LookaheadMs = 20;

    private readonly ConcurrentQueue<Action<SimCluster>> _inbox = [];

    /// <summary>
    /// Counts the actions in the inbox. Unlike a <see cref="BlockingCollection{T}"/>, it does not spin before each wait,
    /// which took a quarter of this thread's CPU time.
    /// </summary>
    private readonly Semaphore _posted = new(initialCount: 0, int.MaxValue);

    private readonly TaskCompletionSource _exited = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile bool _isStopping;

    /// <param name="create">Runs on the new thread, because a simulation belongs to the thread that creates it.</param>
    public void Start(Func<SimCluster> create)
    {
        Thread thread = new(() => Run(create())) { Name = "simulator", IsBackground = true };
        thread.Start();
    }

    public void Post(Action<SimCluster> action)
    {
        _inbox.Enqueue(action);
        _posted.Release();
    }

    public Task<T> QueryAsync<T>(Func<SimCluster, T> query)
    {
        TaskCompletionSource<T> result = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Post(cluster => result.SetResult(query(cluster)));
        return result.Task;
    }

    public async ValueTask DisposeAsync()
    {
        _isStopping = true;
        await _exited.Task;
    }

    private void Run(SimCluster cluster)
    {
        long started = Stopwatch.GetTimestamp();
        while (!_isStopping)
        {
            Action<SimCluster>? action = WaitForAction();
            long nowUs = (long)Stopwatch.GetElapsedTime(started).TotalMicroseconds;
            cluster.Events.RunUntil(nowUs);
            action?.Invoke(cluster);

            // Unlike RunUntil, this leaves the clock at the last event, so the rest of the lookahead remains for the
            // next request.
            while (cluster.Events.RunNext(nowUs + (LookaheadMs * 1000))) { }
        }

        _exited.SetResult();
    }

    /// <returns>The next action, or null if none is posted within the lookahead.</returns>
    private Action<SimCluster>? WaitForAction()
    {
        if (!_posted.WaitOne(LookaheadMs))
        {
            return null;
        }

        _inbox.TryDequeue(out Action<SimCluster>? action);
        return action;
    }
}
