using Cairn.Store.Commit;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Segments;
using Cairn.Store.Transactions;

namespace Cairn.Store.Maintenance;

/// <summary>
/// The background thread for what writers soon depend on: destaging, checkpoints and new WAL files. Merging the index
/// and reclaiming space take longer, so it leaves them to two other threads.
/// </summary>
internal sealed class MaintenanceLoop : IAsyncDisposable
{
    /// <summary>
    /// With up to this many commits in an idle period, writes to a store that may be full count as paused.
    /// </summary>
    private const ulong MaxCommitsWhileFull = 256;

    private readonly EngineContext _engine;
    private readonly CommitQueue _commits;
    private readonly Destager _destager;
    private readonly SpaceReclaimer _reclaimer;
    private readonly Checkpointer _checkpointer;
    private readonly IndexRunCompactor _compactor;
    private readonly BackgroundWorker _reclaimWorker;
    private readonly BackgroundWorker _mergeWorker;
    private readonly object _wake = new();
    private readonly TaskCompletionSource _exited = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly List<TaskCompletionSource> _checkpointWaiters = [];

    /// <summary>The callers waiting for the current iteration's checkpoint. Accessed only by the loop.</summary>
    private readonly List<TaskCompletionSource> _currentWaiters = [];
    private volatile bool _stopping;
    private bool _isWoken;
    private bool _hasExited;
    private TransactionSubmitter? _submitter;

    public MaintenanceLoop(EngineContext engine, CommitQueue commits)
    {
        _engine = engine;
        _commits = commits;
        _destager = new Destager(engine);
        _reclaimer = new SpaceReclaimer(engine, WakeIfNeeded);
        _checkpointer = new Checkpointer(engine, commits);
        _compactor = new IndexRunCompactor(engine);
        _reclaimWorker = new BackgroundWorker("store-reclaim", _reclaimer.RunStep, Wake, e => engine.Fail(e));
        _mergeWorker = new BackgroundWorker("store-merge", RunMergeStep, Wake, e => engine.Fail(e));
    }

    public long BytesWritten =>
        _destager.BytesWritten + _reclaimer.BytesWritten + _checkpointer.BytesWritten + _compactor.BytesWritten;

    public bool IsSettled => !_reclaimer.HasWork && !_compactor.HasWork && !NeedsCheckpoint && AreWorkersIdle;

    public Task Completion => _exited.Task;

    public void Start(TransactionSubmitter submitter)
    {
        _submitter = submitter;
        new Thread(Run) { IsBackground = true, Name = "store-maintenance" }.Start();
    }

    /// <summary>
    /// Wakes the loop if there is work to do. This must be cheap, since it is called after every commit.
    /// </summary>
    public void WakeIfNeeded()
    {
        if (NeedsWork)
        {
            Wake();
        }

        WakeReclaimerIfNeeded();
    }

    /// <summary>Wakes the loop. The last commits during shutdown may call this after the loop has exited.</summary>
    public void Wake()
    {
        lock (_wake)
        {
            _isWoken = true;
            Monitor.Pulse(_wake);
        }
    }

    /// <summary>
    /// Requests a checkpoint, and completes when it durably includes all transactions applied before the call.
    /// </summary>
    public Task CheckpointAsync()
    {
        var waiter = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        lock (_checkpointWaiters)
        {
            if (_hasExited)
            {
                waiter.SetException(CreateStoppedException());
                return waiter.Task;
            }

            _checkpointWaiters.Add(waiter);
        }

        Wake();
        return waiter.Task;
    }

    /// <summary>Finalizes the last checkpoint of a clean shutdown, after all other activity has stopped.</summary>
    public void TrimWalOnShutdown() => _checkpointer.TrimWalOnShutdown();

    /// <summary>Stops the loop after its current work, without a checkpoint.</summary>
    public async ValueTask DisposeAsync()
    {
        _stopping = true;
        Wake();
        await _exited.Task;
        await Task.WhenAll(_reclaimWorker.StopAsync(), _mergeWorker.StopAsync());
        _destager.Dispose();
        _reclaimer.Dispose();
    }

    /// <summary>
    /// Whether enough is staged, by size or by count, to start destaging. The count matters because onodes should still
    /// be cached when their data is destaged; otherwise each is encoded twice.
    /// </summary>
    private bool NeedsDestaging => ExceedsStagingLimit(_engine.MaxStagedBytes / 2, _engine.Options.OnodeCacheSize / 2);

    /// <summary>
    /// If the index is larger than its cache, replay reads the disk for most transactions, so it gets fewer of them.
    /// </summary>
    private bool IsWalOverLimit =>
        _commits.WalBytes > _engine.MaxWalBytes
        || _commits.DurableSequence
            > _engine.Manifest.Sequence
                + (ulong)(
                    _engine.Options.MaxWalTransactions
                    / (_engine.Manifest.RunBytes > 4 * _engine.Options.IndexMemoryBytes ? 3 : 1)
                );

    /// <summary>
    /// Whether a checkpoint is needed to measure the index. Only a checkpoint shows how much it has grown or shrunk.
    /// </summary>
    private bool NeedsIndexSizeUpdate =>
        _engine.Space.IsIndexNearlyFull
        && (
            _engine.Sequence - _engine.Manifest.Sequence >= 1024
            || _engine.ChangeBytes > _engine.Manifest.RunBytes / 64 + (128 << 10)
        );

    /// <summary>
    /// Whether a checkpoint would noticeably correct the usage, which includes staged writes along with the data that
    /// they overwrite, and index records that have been deleted.
    /// </summary>
    private bool MayOverstateUsage =>
        _engine.Staging.Bytes > _engine.Space.TotalBytes / 256
        || (_engine.Space.IsIndexLarge && _engine.ChangeBytes > 0);

    private bool NeedsCheckpoint =>
        IsWalOverLimit
        || _engine.ChangeBytes > _engine.MaxChangeBytes
        || _engine.Segments.NeedsCheckpoint
        || NeedsIndexSizeUpdate;

    private bool AreWorkersIdle => _reclaimWorker.IsIdle && _mergeWorker.IsIdle;

    private bool NeedsWork =>
        NeedsCheckpoint || NeedsDestaging || !_engine.WalFileManager.IsNextReady || _engine.Segments.NeedsPreallocation;

    private void Run()
    {
        try
        {
            while (!_stopping && !_engine.HasFailed)
            {
                RunIteration();
                WaitForWork();
            }
        }
        catch (Exception e)
        {
            _engine.Fail(e);
        }
        finally
        {
            lock (_checkpointWaiters)
            {
                _hasExited = true;
            }

            _currentWaiters.AddRange(DrainWaiters());
            _currentWaiters.ForEach(waiter => waiter.TrySetException(CreateStoppedException()));
            _exited.SetResult();
        }
    }

    /// <summary>
    /// Waits for work. While the disk is idle, it pre-zeroes segments for the WAL one at a time, pausing in between in
    /// case client I/O resumes.
    /// </summary>
    private void WaitForWork()
    {
        ulong written = _commits.DurableSequence;
        TimeSpan wait = _engine.Options.IdleTimeout;
        while (!WaitForWakeup(wait))
        {
            // Clients keep retrying at a full OSD, which logs each rejection.
            ulong maxCommits = _engine.Space.UsedBytes > _engine.Space.TotalBytes / 10 * 7 ? MaxCommitsWhileFull : 0;
            if (_commits.DurableSequence - written <= maxCommits && AreWorkersIdle)
            {
                CorrectUsage();
            }

            bool isIdle = !TestAndClearReadActivity() && written == _commits.DurableSequence;
            written = _commits.DurableSequence;
            if (isIdle)
            {
                _reclaimer.OnDiskIdle(written);
                WakeReclaimerIfNeeded();
            }

            wait =
                !isIdle ? _engine.Options.IdleTimeout
                : PrezeroSegment() ? _engine.Options.IdleTimeout / 10
                : 10 * _engine.Options.IdleTimeout;
            lock (_engine.StoreLock)
            {
                // Writes normally detect that other processes have freed file system space. A full store receives no
                // writes, so it must poll.
                _engine.Segments.RefreshAvailableSlots();
            }
        }
    }

    /// <summary>
    /// Runs when writes pause. A store that only appears full gets no more writes, so nothing else would correct it.
    /// </summary>
    private void CorrectUsage()
    {
        if (MayOverstateUsage)
        {
            Checkpoint();
            Wake();
        }

        _compactor.OnWritesPaused();
        if (_compactor.HasWork)
        {
            Wake();
        }
    }

    private bool TestAndClearReadActivity()
    {
        lock (_engine.StoreLock)
        {
            bool wasRead = _engine.WasReadFromDisk || _engine.ReadsInFlight > 0;
            _engine.WasReadFromDisk = false;
            return wasRead;
        }
    }

    private bool WaitForWakeup(TimeSpan time)
    {
        lock (_wake)
        {
            if (!_isWoken && !Monitor.Wait(_wake, time))
            {
                return false;
            }

            _isWoken = false;
            return true;
        }
    }

    private void RunIteration()
    {
        if (!_engine.Segments.NeedsCheckpoint)
        {
            PreallocateSegments();
        }

        bool isReady = TryPrepareWal();
        DestageIfNeeded();

        _currentWaiters.AddRange(DrainWaiters());
        if (!isReady || NeedsCheckpoint || _engine.Segments.MayGainFromCheckpoint || _currentWaiters.Count > 0)
        {
            Checkpoint();
            _currentWaiters.ForEach(static w => w.TrySetResult());
            _currentWaiters.Clear();
        }

        if (!isReady)
        {
            _engine.WalFileManager.PrepareNextFile(); // This uses the space that the checkpoint has freed.
        }

        UpdateIndexSpaceWait();
        WakeReclaimerIfNeeded();
        if (_mergeWorker.IsIdle && _compactor.HasWork)
        {
            _mergeWorker.Wake();
        }

        // A writer that waits for space gives up after a few rounds in which nothing more can be done. Busy workers
        // wake this loop again.
        lock (_engine.StoreLock)
        {
            _submitter!.MaintenanceRounds += AreWorkersIdle ? 1 : 0;
            if (AreWorkersIdle)
            {
                Monitor.PulseAll(_engine.StoreLock);
            }
        }
    }

    private void UpdateIndexSpaceWait()
    {
        bool wasWaiting = _engine.IsWaitingForIndexSpace;
        _engine.IsWaitingForIndexSpace =
            _engine.Space.IsIndexOutOfSpace && (_compactor.HasWork || _reclaimer.ShouldClean);
        _reclaimer.OnlyCleans =
            _engine.IsWaitingForIndexSpace || (_engine.Space.IsIndexNearlyFull && _compactor.HasWork);
        if (wasWaiting && !_engine.IsWaitingForIndexSpace)
        {
            _engine.NotifyWaiters();
        }
    }

    private bool RunMergeStep()
    {
        bool hasMore = _compactor.RunStep();
        if (_engine.IsWaitingForIndexSpace)
        {
            Wake();
        }

        return hasMore;
    }

    private void WakeReclaimerIfNeeded()
    {
        if (_reclaimWorker.IsIdle && _reclaimer.HasWork)
        {
            _reclaimWorker.Wake();
        }
    }

    /// <returns>False if other processes have filled the file system.</returns>
    private bool TryPrepareWal()
    {
        try
        {
            // A writer that is woken for nothing wakes this loop again, and the two would spin for as long as it has to
            // wait.
            if (!_engine.WalFileManager.IsNextReady)
            {
                _engine.WalFileManager.PrepareNextFile();
                _engine.NotifyWaiters();
            }

            return true;
        }
        catch (DiskFullException)
        {
            return false;
        }
    }

    private bool ExceedsStagingLimit(long bytes, int count) =>
        _engine.Staging.MemoryBytes > bytes || _engine.Staging.Count > count;

    private void DestageIfNeeded()
    {
        if (NeedsDestaging)
        {
            // Destage only part of the data at a time, which delays commits less than destaging all of it. Writers may
            // add data as fast as it is destaged, so stop when a checkpoint is needed.
            _destager.Run(
                ulong.MaxValue,
                () =>
                    NeedsCheckpoint
                    || !ExceedsStagingLimit(_engine.MaxStagedBytes * 3 / 8, _engine.Options.OnodeCacheSize * 3 / 8),
                isUrgent: false
            );
        }
    }

    private void Checkpoint()
    {
        ulong sequence;
        lock (_engine.StoreLock)
        {
            sequence = _engine.Sequence;
        }

        _destager.Run(sequence, static () => false);
        (int FreeSlots, ulong WalFile) before = (_engine.Segments.FreeSlots, _engine.Manifest.WalFile);
        _checkpointer.Run();
        if (_engine.Segments.FreeSlots > before.FreeSlots || _engine.Manifest.WalFile > before.WalFile)
        {
            _reclaimer.OnSlotsReleased();
        }

        // On a full device, three checkpoints of twice this size can be under way before writers are stopped.
        _engine.MaxChangeBytes = Math.Min(
            _engine.Options.IndexMemoryBytes / 4,
            Math.Max(_engine.Space.IndexGrowthBytes / 16, _engine.Segments.SegmentBytes / 2)
        );
        _engine.NotifyWaiters();
    }

    /// <summary>
    /// Creates the files of segments before they are needed. That may block on the file system's journal, which would
    /// stall writers.
    /// </summary>
    private void PreallocateSegments() =>
        TryPrepareFiles(_engine.Segments.AcquireForPreallocation, _engine.Segments.PreallocateFiles);

    /// <summary>Pre-zeroes one more segment for the WAL.</summary>
    /// <returns>False if enough are ready, or if the WAL uses no segments.</returns>
    private bool PrezeroSegment() =>
        _engine.WalFileManager.SegmentsHeld > 0
        && TryPrepareFiles(
            () => _engine.Segments.AcquireForPrezeroing() is { } segment ? [segment] : [],
            segments => Array.ConvertAll(segments, _engine.Segments.PrepareForWal)
        );

    private bool TryPrepareFiles(Func<Segment[]> acquire, Func<Segment[], IBlockFile[]> prepare)
    {
        Segment[] segments;
        lock (_engine.StoreLock)
        {
            segments = acquire();
        }

        if (segments.Length == 0)
        {
            return false;
        }

        IBlockFile[]? files = null;
        try
        {
            files = prepare(segments);
        }
        catch (DiskFullException)
        {
            // There is no space for the files. The segment table is updated below.
        }

        lock (_engine.StoreLock)
        {
            for (int i = 0; i < segments.Length; i++)
            {
                _engine.Segments.ReturnSlot(segments[i], files?[i]);
            }
        }

        return files is not null;
    }

    private StoreFailedException CreateStoppedException() =>
        _engine.Failed.IsCompleted
            ? new StoreFailedException(_engine.Failed.Result.Message, _engine.Failed.Result)
            : new StoreFailedException("the store is closed");

    private List<TaskCompletionSource> DrainWaiters()
    {
        lock (_checkpointWaiters)
        {
            List<TaskCompletionSource> waiters = [.. _checkpointWaiters];
            _checkpointWaiters.Clear();
            return waiters;
        }
    }
}
