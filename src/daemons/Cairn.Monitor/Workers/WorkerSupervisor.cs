using System.Collections.Concurrent;
using System.Security.Cryptography.X509Certificates;
using Cairn.Maps.Commands;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State.Operations;
using Cairn.Security;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Workers;

/// <summary>How a monitor starts its workers.</summary>
/// <param name="Configuration">The options with which the monitor has found its configuration.</param>
internal sealed record WorkerSettings(WorkerLauncher Launch, string[] Configuration);

/// <summary>
/// Starts the workers that <see cref="WorkerPolicy"/> selects while this monitor is the leader, and reports their
/// deaths. Running workers continue after a change of leader.
/// </summary>
internal sealed class WorkerSupervisor(
    ILeaderView node,
    Proposer proposer,
    StateFeed feed,
    WorkerSettings settings,
    EntityIdentity identity,
    TimeProvider time,
    ILogger logger
)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(1);

    /// <summary>A worker that has not been its operation's runner for this long hangs, and blocks the next one.</summary>
    private static readonly TimeSpan MaxIdleTime = TimeSpan.FromSeconds(30);

    private readonly SemaphoreSlim _wake = new(0);

    /// <summary>The operations that have a worker, or whose next one is delayed, as they were at its start.</summary>
    private readonly ConcurrentDictionary<ulong, OperationRecord> _working = [];

    private bool HasOperations => feed.State.Operations.Active.Count > 0;

    /// <summary>Looks for queued operations now, because the state has changed.</summary>
    public void Wake()
    {
        if (HasOperations && _wake.CurrentCount == 0)
        {
            _wake.Release();
        }
    }

    /// <param name="stop">Also stops the workers. The monitor does not wait for them.</param>
    public async Task RunAsync(CancellationToken stop)
    {
        while (true)
        {
            // The polling notices that this monitor has become the leader, which does not change the state.
            await _wake.WaitAsync(HasOperations ? PollInterval : Timeout.InfiniteTimeSpan, stop);
            if (!node.IsLeader)
            {
                continue;
            }

            foreach (OperationRecord operation in WorkerPolicy.Select(feed.State, [.. _working.Values]))
            {
                _working[operation.Id] = operation;
                _ = SuperviseAsync(operation, stop);
            }
        }
    }

    /// <summary>Whether the attempt that follows the queued state, which is normally the worker's, is running.</summary>
    private static bool IsClaimed(OperationRecord queued, OperationRecord? current) =>
        current?.Phase == OperationPhase.Running && current.Attempt == queued.Attempt + 1;

    /// <summary>Runs one worker, and reports its failure. This method does not throw.</summary>
    private async Task SuperviseAsync(OperationRecord queued, CancellationToken stop)
    {
        try
        {
            string? failure = await RunWorkerAsync(queued, stop);
            if (failure is not null && !stop.IsCancellationRequested)
            {
                MonitorLog.WorkerFailed(logger, queued.Id, failure);
                Task backoff = Task.Delay(TimeSpan.FromSeconds(Math.Pow(2, queued.Interruptions)), time, stop);
                await Task.WhenAll(ReportFailureAsync(queued, failure, stop), backoff);
            }
        }
        catch (Exception e)
        {
            // Without the report, the leader notices the worker's silence.
            if (!stop.IsCancellationRequested)
            {
                MonitorLog.WorkerFailed(logger, queued.Id, e.Message);
            }
        }
        finally
        {
            _working.TryRemove(queued.Id, out _);
            Wake();
        }
    }

    /// <returns>Why the worker has failed, or null if it has not.</returns>
    private async Task<string?> RunWorkerAsync(OperationRecord queued, CancellationToken stop)
    {
        string worker = $"the worker of {identity.Name}";
        string lastOutput = "";
        using var dismissal = CancellationTokenSource.CreateLinkedTokenSource(stop);
        try
        {
            string[] arguments = WorkerCommandLine.FormatArguments($"{identity.Name}", queued, settings.Configuration);
            Task<int> exit = settings.Launch(arguments, Log, dismissal.Token);
            bool hangs = await WatchAsync(queued, exit);
            await dismissal.CancelAsync();

            int status = await exit;
            if (hangs)
            {
                return $"{worker} has stopped responding{lastOutput}";
            }

            return status == 0 ? null : $"{worker} exited with status {status}{lastOutput}";
        }
        catch (Exception e)
        {
            return $"cannot run {worker}: {e.Message}";
        }

        void Log(string line)
        {
            MonitorLog.WorkerOutput(logger, queued.Id, line);

            // The frames of a stack trace are indented, and follow the line that names the error.
            if (line.Length > 0 && !line.StartsWith(' ') && !line.StartsWith("---", StringComparison.Ordinal))
            {
                lastOutput = $": {line}";
            }
        }
    }

    /// <summary>
    /// Waits until a worker exits or hangs, or until it must be replaced because the certificate has been renewed.
    /// </summary>
    /// <returns>Whether it hangs.</returns>
    private async Task<bool> WatchAsync(OperationRecord queued, Task exit)
    {
        X509Certificate2 certificate = identity.Certificate;
        long activeAt = time.GetTimestamp();
        while (!exit.IsCompleted && ReferenceEquals(certificate, identity.Certificate))
        {
            if (IsClaimed(queued, feed.State.Operations.Find(queued.Id)))
            {
                activeAt = time.GetTimestamp();
            }
            else if (time.GetElapsedTime(activeAt) > MaxIdleTime)
            {
                return true;
            }

            await Task.WhenAny(exit, Task.Delay(PollInterval, time));
        }

        return false;
    }

    /// <summary>Counts a lost runner, unless the worker itself or another process has ended its attempt.</summary>
    private async Task ReportFailureAsync(OperationRecord queued, string failure, CancellationToken stop)
    {
        OperationRecord? current = feed.State.Operations.Find(queued.Id);
        if (current is null || !node.IsLeader)
        {
            return;
        }

        bool isUnclaimed = current.Phase == OperationPhase.Queued && current.Attempt == queued.Attempt;
        if (isUnclaimed || IsClaimed(queued, current))
        {
            await proposer.ProposeAsync(
                OperationTracker.CreateStep(current, OperationPhase.Interrupted, failure),
                stop
            );
        }
    }
}
