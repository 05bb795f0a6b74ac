using Cairn.Client;
using Cairn.Maps;
using Cairn.Messaging;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.Volumes;

/// <summary>
/// Keeps the volume directory of every pool synchronized with the catalog while this monitor is the leader. Each pool
/// has its own task, so a PG that is down affects only its pool. Commands never depend on the directory: it is a backup
/// for the loss of all monitors.
/// </summary>
/// <param name="createClient">Creates the client for the OSDs. It is called only if a pool has volumes.</param>
/// <param name="hasLostHistory">
/// Whether the OSDs have shown that these monitors were rolled back. If so, nothing is saved.
/// </param>
internal sealed class VolumeDirectoryTask(
    RaftNode node,
    Proposer proposer,
    StateFeed feed,
    Func<CairnClient> createClient,
    Func<bool> hasLostHistory,
    TimeProvider time
)
{
    /// <summary>
    /// How long a command waits for the backup before it is acknowledged anyway. A persistent lag raises a health
    /// check.
    /// </summary>
    private static readonly TimeSpan SaveTimeout = TimeSpan.FromSeconds(2);

    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan WarningDelay = TimeSpan.FromSeconds(30);

    private readonly Lock _gate = new();
    private readonly Dictionary<long, Worker> _workers = [];
    private readonly CancellationTokenSource _stopping = new();
    private TaskCompletionSource _progress = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private CairnClient? _client;

    /// <summary>Waits for the shutdown, and then stops the tasks and the client.</summary>
    public async Task RunAsync(CancellationToken stop)
    {
        await Task.Delay(Timeout.InfiniteTimeSpan, time, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await _stopping.CancelAsync();
        Task running;
        lock (_gate)
        {
            running = Task.WhenAll(_workers.Values.Select(static w => w.Running));
        }

        await running;
        await (_client?.DisposeAsync() ?? default);
    }

    /// <summary>Starts a task for each pool whose directory must be loaded or is out of date.</summary>
    public void Wake()
    {
        MonitorState state = feed.State;
        lock (_gate)
        {
            foreach (
                long ended in _workers
                    .Keys.Where(p => !state.Map!.Pools.ContainsKey(p) && _workers[p].Running.IsCompleted)
                    .ToArray()
            )
            {
                _workers.Remove(ended);
            }

            foreach (
                Pool pool in state.Map?.VolumeFences is null || _stopping.IsCancellationRequested
                    ? []
                    : state.Map.Pools.Values
            )
            {
                Worker? worker = _workers.GetValueOrDefault(pool.Id);
                if (worker is not { Running.IsCompleted: false } && HasWork(state, pool.Id, worker?.Directory))
                {
                    _client ??= createClient();
                    _workers[pool.Id] = worker ??= new Worker(
                        new VolumeDirectorySynchronizer(_client, pool.Id, node, proposer, feed)
                    );
                    (worker.Since, worker.Error) = (time.GetTimestamp(), null);
                    worker.Running = Task.Run(() => SynchronizeAsync(pool.Id, worker));
                }
            }
        }
    }

    /// <summary>Waits briefly until the current catalogs of these pools have been saved.</summary>
    public async Task WaitUntilSavedAsync(IEnumerable<long> pools, CancellationToken cancellationToken)
    {
        VolumeCatalog catalog = feed.State.Volumes;
        long[] claimed = [.. pools.Distinct().Where(p => IsClaimed(feed.State, p))];
        using TimeoutSource timeout = new(SaveTimeout, time, cancellationToken);
        while (!timeout.Token.IsCancellationRequested)
        {
            Task progress = Volatile.Read(ref _progress).Task;
            Wake();
            lock (_gate)
            {
                if (
                    claimed.All(p =>
                        _workers.GetValueOrDefault(p)?.Directory.SavedVersion
                        >= catalog.Pools.GetValueOrDefault(p)?.Version
                    )
                )
                {
                    return;
                }
            }

            await progress.WaitAsync(timeout.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    public IReadOnlyList<string> GetProblems()
    {
        MonitorState state = feed.State;
        lock (_gate)
        {
            return
            [
                .. from worker in _workers
                let pool = state.Map!.Pools.GetValueOrDefault(worker.Key)
                where
                    pool is not null
                    && !worker.Value.Running.IsCompleted
                    && time.GetElapsedTime(worker.Value.Since) > WarningDelay
                select (
                    state.Volumes.Pools.GetValueOrDefault(pool.Id) is { IsLoaded: true }
                        ? $"recent changes to the volumes of pool '{pool.Name}' would not survive the loss of all monitors"
                        : $"the volumes of pool '{pool.Name}' cannot be opened, and no snapshot of a volume can be removed"
                )
                    + ": "
                    + (
                        worker.Value.Error
                        ?? "the PG that stores the backup of the volume catalog is unavailable, full or "
                            + $"paused; run 'cairn osd map {pool.Name} volumes' to identify the PG"
                    ),
            ];
        }
    }

    private static bool IsClaimed(MonitorState state, long pool) =>
        state.Map!.Pools.GetValueOrDefault(pool)?.Flags.HasFlag(PoolFlags.VolumeCatalog) == true;

    private bool HasWork(MonitorState state, long pool, VolumeDirectorySynchronizer? directory) =>
        node.IsLeader
        && !hasLostHistory()
        && !_stopping.IsCancellationRequested
        && state.Map!.Pools.ContainsKey(pool)
        && (
            state.Volumes.Pools.GetValueOrDefault(pool) is not { IsLoaded: true } catalog
            || (IsClaimed(state, pool) && directory?.SavedVersion != catalog.Version)
        );

    private async Task SynchronizeAsync(long pool, Worker worker)
    {
        while (HasWork(feed.State, pool, worker.Directory))
        {
            try
            {
                await worker.Directory.RunOnceAsync(_stopping.Token);
                (worker.Since, worker.Error) = (time.GetTimestamp(), null);
                Interlocked
                    .Exchange(ref _progress, new(TaskCreationOptions.RunContinuationsAsynchronously))
                    .SetResult();
            }
            catch (Exception e)
            {
                // The backup must not stop the monitor, whatever the directory contains. A persistent error raises a
                // health check.
                worker.Error = e.Message;
                await Task.Delay(RetryDelay, time, _stopping.Token)
                    .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }

        // A change may have arrived after the last check, while this task still counted as running.
        lock (_gate)
        {
            worker.Running = Task.CompletedTask;
        }

        Wake();
    }

    private sealed class Worker(VolumeDirectorySynchronizer directory)
    {
        public VolumeDirectorySynchronizer Directory => directory;

        public Task Running { get; set; } = Task.CompletedTask;

        /// <summary>The time at which the worker last made progress.</summary>
        public long Since { get; set; }

        public string? Error { get; set; }
    }
}
