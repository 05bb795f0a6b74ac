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

    /// <summary>A signal that is completed and replaced whenever a worker finishes a step.</summary>
    private TaskCompletionSource _progress = CreateSignal();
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
        if (_client is not null)
        {
            await _client.DisposeAsync();
        }
    }

    /// <summary>Starts a task for each pool whose directory must be loaded or is out of date.</summary>
    public void Wake()
    {
        MonitorState state = feed.State;
        lock (_gate)
        {
            RemoveWorkersOfRemovedPools(state);
            if (state.Map?.VolumeFences is null || _stopping.IsCancellationRequested)
            {
                return;
            }

            foreach (Pool pool in state.Map.Pools.Values)
            {
                StartWorkerIfNeeded(state, pool.Id);
            }
        }
    }

    /// <summary>
    /// Waits until the current catalogs of these pools have been saved, or returns without an error after a short
    /// timeout.
    /// </summary>
    public async Task WaitUntilSavedAsync(IEnumerable<long> pools, CancellationToken cancellationToken)
    {
        VolumeCatalog catalog = feed.State.Volumes;

        // Only the directories that the monitors have taken over are saved.
        long[] claimed = [.. pools.Distinct().Where(pool => IsClaimed(feed.State, pool))];

        using TimeoutSource timeout = new(SaveTimeout, time, cancellationToken);
        while (!timeout.Token.IsCancellationRequested)
        {
            // The signal is read before the check, so that a save that finishes in between is not missed.
            Task progress = Volatile.Read(ref _progress).Task;
            Wake();
            lock (_gate)
            {
                if (claimed.All(pool => IsSaved(catalog, pool)))
                {
                    return;
                }
            }

            await progress.WaitAsync(timeout.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>Describes each pool whose worker has made no progress for a while, for the health check.</summary>
    public IReadOnlyList<string> GetProblems()
    {
        MonitorState state = feed.State;
        List<string> problems = [];
        lock (_gate)
        {
            foreach ((long poolId, Worker worker) in _workers)
            {
                Pool? pool = state.Map!.Pools.GetValueOrDefault(poolId);
                if (pool is not null && IsStalled(worker))
                {
                    problems.Add(FormatProblem(state, pool, worker.Error));
                }
            }
        }

        return problems;
    }

    private bool IsStalled(Worker worker) =>
        worker.IsRunning && time.GetElapsedTime(worker.LastProgressTimestamp) > WarningDelay;

    private static string FormatProblem(MonitorState state, Pool pool, string? error)
    {
        bool isLoaded = state.Volumes.Pools.GetValueOrDefault(pool.Id) is { IsLoaded: true };
        string consequence = isLoaded
            ? $"recent changes to the volumes of pool '{pool.Name}' would not survive the loss of all monitors"
            : $"the volumes of pool '{pool.Name}' cannot be opened, and no snapshot of a volume can be removed";
        if (error is not null)
        {
            return $"{consequence}: {error}";
        }

        return $"{consequence}: the PG that stores the backup of the volume catalog is unavailable, full or paused; "
            + $"run 'cairn osd map {pool.Name} volumes' to identify the PG";
    }

    /// <summary>Forgets the finished workers of pools that no longer exist. The caller holds the lock.</summary>
    private void RemoveWorkersOfRemovedPools(MonitorState state)
    {
        foreach ((long pool, Worker worker) in _workers.ToArray())
        {
            if (!state.Map!.Pools.ContainsKey(pool) && !worker.IsRunning)
            {
                _workers.Remove(pool);
            }
        }
    }

    /// <summary>Starts a pool's worker if it is idle and has work. The caller holds the lock.</summary>
    private void StartWorkerIfNeeded(MonitorState state, long pool)
    {
        Worker? worker = _workers.GetValueOrDefault(pool);
        if (worker is { IsRunning: true } || !HasWork(state, pool, worker?.Directory))
        {
            return;
        }

        _client ??= createClient();
        if (worker is null)
        {
            worker = new Worker(new VolumeDirectorySynchronizer(_client, pool, node, proposer, feed));
            _workers[pool] = worker;
        }

        worker.RecordProgress(time.GetTimestamp());
        worker.Running = Task.Run(() => SynchronizeAsync(pool, worker));
    }

    /// <summary>
    /// Whether a pool's directory is known to be at least as new as this catalog. The caller holds the lock.
    /// </summary>
    private bool IsSaved(VolumeCatalog catalog, long pool)
    {
        ulong? savedVersion = _workers.GetValueOrDefault(pool)?.Directory.SavedVersion;
        ulong? requiredVersion = catalog.Pools.GetValueOrDefault(pool)?.Version;
        return savedVersion is not null && requiredVersion is not null && savedVersion >= requiredVersion;
    }

    /// <summary>
    /// Whether the monitors have taken over a pool's volume directory, so that clients cannot write to it.
    /// </summary>
    private static bool IsClaimed(MonitorState state, long poolId)
    {
        Pool? pool = state.Map!.Pools.GetValueOrDefault(poolId);
        return pool is not null && pool.Flags.HasFlag(PoolFlags.VolumeCatalog);
    }

    /// <summary>
    /// Whether this monitor should load or save a pool's volume directory now. The directory is an object in the pool
    /// that holds a copy of the catalog, which is the monitors' own list of the pool's volumes.
    /// </summary>
    private bool HasWork(MonitorState state, long pool, VolumeDirectorySynchronizer? directory)
    {
        if (!node.IsLeader || hasLostHistory() || _stopping.IsCancellationRequested)
        {
            return false;
        }

        bool poolExists = state.Map is not null && state.Map.Pools.ContainsKey(pool);
        if (!poolExists)
        {
            return false;
        }

        PoolCatalog? catalog = state.Volumes.Pools.GetValueOrDefault(pool);
        if (catalog is null || !catalog.IsLoaded)
        {
            return true; // The catalog must be loaded from the directory.
        }

        // A claimed directory is one that only the monitors may write. It is saved unless it is known to match the
        // catalog, so also if it has no synchronizer yet.
        bool isSaved = directory?.SavedVersion == catalog.Version && !directory.MayHaveBeenLost(state.Map!);
        return IsClaimed(state, pool) && !isSaved;
    }

    /// <summary>
    /// Runs a pool's worker until it has no more work. HasWork also returns false when the monitor is stopping.
    /// </summary>
    private async Task SynchronizeAsync(long pool, Worker worker)
    {
        while (HasWork(feed.State, pool, worker.Directory))
        {
            try
            {
                await worker.Directory.RunOnceAsync(_stopping.Token);
                worker.RecordProgress(time.GetTimestamp());

                // This wakes the commands that wait in WaitUntilSavedAsync, and installs a new signal for the next
                // step.
                TaskCompletionSource signal = Interlocked.Exchange(ref _progress, CreateSignal());
                signal.SetResult();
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

        // A change that arrived after the last check could not start this worker, because it still counted as running.
        // It is therefore marked as idle, and Wake restarts it if there is more work.
        lock (_gate)
        {
            worker.Running = Task.CompletedTask;
        }

        Wake();
    }

    private static TaskCompletionSource CreateSignal() => new(TaskCreationOptions.RunContinuationsAsynchronously);

    private sealed class Worker(VolumeDirectorySynchronizer directory)
    {
        public VolumeDirectorySynchronizer Directory => directory;

        public Task Running { get; set; } = Task.CompletedTask;

        public bool IsRunning => !Running.IsCompleted;

        /// <summary>The time at which the worker was started or last finished a step.</summary>
        public long LastProgressTimestamp { get; private set; }

        /// <summary>The latest error since then, or null.</summary>
        public string? Error { get; set; }

        public void RecordProgress(long timestamp)
        {
            LastProgressTimestamp = timestamp;
            Error = null;
        }
    }
}
