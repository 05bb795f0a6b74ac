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

    /// <summary>An index of more than this many times the size of its memory makes replay slow.</summary>
    private const int SlowReplayIndexFactor = 4;

    /// <summary>If replay is slow, the limit for transactions in the WAL is divided by this.</summary>
    private const int SlowReplayDivisor = 3;

    /// <summary>A nearly full index is measured again after this many transactions.</summary>
    private const ulong IndexSizeUpdateTransactions = 1024;

    /// <summary>
    /// A nearly full index is also measured when its changes exceed this fraction of its size, plus a fixed amount.
    /// </summary>
    private const int IndexSizeUpdateDivisor = 64;
    private const int MinIndexSizeUpdateBytes = 128 << 10;

    /// <summary>Staged data above this fraction of the capacity noticeably affects the usage.</summary>
    private const int NoticeableStagingDivisor = 256;

    private readonly EngineContext _engine;
    private readonly CommitQueue _commits;
    private readonly Destager _destager;
    private readonly SpaceReclaimer _reclaimer;
    private readonly Checkpointer _checkpointer;
    private readonly IndexRunCompactor _compactor;
    private readonly SegmentPreallocator _preallocator;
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
        _preallocator = new SegmentPreallocator(engine.Segments);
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
    /// Whether the WAL has grown enough, in bytes or in transactions, to need a checkpoint.
    /// </summary>
    private bool IsWalOverLimit =>
        _commits.WalBytes > _engine.MaxWalBytes
        || _commits.DurableSequence > _engine.Manifest.Sequence + (ulong)MaxWalTransactions;

    /// <summary>
    /// The number of transactions between two checkpoints. If the index is larger than its cache, replay reads the disk
    /// for most transactions, so fewer are allowed.
    /// </summary>
    private int MaxWalTransactions
    {
        get
        {
            int configured = _engine.Options.MaxWalTransactions;
            bool isReplaySlow = _engine.Manifest.RunBytes > SlowReplayIndexFactor * _engine.Options.IndexMemoryBytes;
            return isReplaySlow ? configured / SlowReplayDivisor : configured;
        }
    }

    /// <summary>
    /// Whether a checkpoint is needed to measure the index. Only a checkpoint shows how much it has grown or shrunk.
    /// </summary>
    private bool NeedsIndexSizeUpdate
    {
        get
        {
            if (!_engine.Space.IsIndexNearlyFull)
            {
                return false;
            }

            ulong transactionsSinceCheckpoint = _engine.Sequence - _engine.Manifest.Sequence;
            if (transactionsSinceCheckpoint >= IndexSizeUpdateTransactions)
            {
                return true;
            }

            return _engine.ChangeBytes > (_engine.Manifest.RunBytes / IndexSizeUpdateDivisor) + MinIndexSizeUpdateBytes;
        }
    }

    /// <summary>
    /// Whether a checkpoint would noticeably correct the usage, which includes staged writes along with the data that
    /// they overwrite, and index records that have been deleted.
    /// </summary>
    private bool MayOverstateUsage =>
        _engine.Staging.Bytes > _engine.Space.TotalBytes / NoticeableStagingDivisor
        || (_engine.Space.IsIndexLarge && _engine.ChangeBytes > 0);

    private bool NeedsCheckpoint =>
        IsWalOverLimit
        || _engine.ChangeBytes > _engine.MaxChangeBytes
        || _engine.Segments.NeedsCheckpoint
        || NeedsIndexSizeUpdate;

    private bool AreWorkersIdle => _reclaimWorker.IsIdle && _mergeWorker.IsIdle;

    private bool NeedsWork =>
        NeedsCheckpoint || NeedsDestaging || !_engine.WalFileManager.IsNextReady || _preallocator.NeedsPreallocation;

    /// <summary>
    /// The body of the thread, which alternates between working and waiting until the store stops or fails.
    /// </summary>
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
            FailCheckpointWaiters();
            _exited.SetResult();
        }
    }

    /// <summary>
    /// Fails the outstanding requests for a checkpoint, and all later ones, because the loop is exiting.
    /// </summary>
    private void FailCheckpointWaiters()
    {
        lock (_checkpointWaiters)
        {
            _hasExited = true;
        }

        _currentWaiters.AddRange(DrainWaiters());
        foreach (TaskCompletionSource waiter in _currentWaiters)
        {
            waiter.TrySetException(CreateStoppedException());
        }
    }

    /// <summary>
    /// Waits until the loop is woken. Each time that the wait times out instead, it does the work that is reserved for
    /// quiet periods, in small steps in case client I/O resumes.
    /// </summary>
    private void WaitForWork()
    {
        ulong sequenceAtLastCheck = _commits.DurableSequence;
        TimeSpan timeout = _engine.Options.IdleTimeout;
        while (!WaitForWakeup(timeout))
        {
            if (HaveWritesPaused(sequenceAtLastCheck) && AreWorkersIdle)
            {
                CorrectOverstatedUsage();
            }

            timeout = UseDiskIfIdle(ref sequenceAtLastCheck);
            PollFileSystemSpace();
        }
    }

    /// <summary>Does one step of idle work if nothing has been read or committed since the last check.</summary>
    /// <param name="sequenceAtLastCheck">The last durable transaction at the last check, which this updates.</param>
    /// <returns>How long to wait until the next check.</returns>
    private TimeSpan UseDiskIfIdle(ref ulong sequenceAtLastCheck)
    {
        bool wasRead = TestAndClearReadActivity();
        bool isDiskIdle = !wasRead && sequenceAtLastCheck == _commits.DurableSequence;
        sequenceAtLastCheck = _commits.DurableSequence;
        if (!isDiskIdle)
        {
            return _engine.Options.IdleTimeout;
        }

        return UseIdleDisk(sequenceAtLastCheck);
    }

    /// <summary>
    /// Writes normally detect that other processes have freed file system space. A full store receives no writes, so it
    /// must poll.
    /// </summary>
    private void PollFileSystemSpace()
    {
        lock (_engine.StoreLock)
        {
            _engine.Segments.RefreshAvailableSlots();
        }
    }

    /// <summary>Whether the commits since this sequence number are few enough to count as a pause.</summary>
    private bool HaveWritesPaused(ulong lastSequence)
    {
        // Clients keep retrying at a full OSD, which logs each rejection.
        bool mayBeFull = _engine.Space.UsedBytes > _engine.Space.TotalBytes / 10 * 7;
        ulong maxCommits = mayBeFull ? MaxCommitsWhileFull : 0;
        return _commits.DurableSequence - lastSequence <= maxCommits;
    }

    /// <summary>Lets the reclaimer defragment, and pre-zeroes one segment.</summary>
    /// <returns>How long to wait next: briefly if there may be more to pre-zero, and much longer otherwise.</returns>
    private TimeSpan UseIdleDisk(ulong sequence)
    {
        _reclaimer.OnDiskIdle(sequence);
        WakeReclaimerIfNeeded();

        bool hasPrezeroed = PrezeroSegment();
        return hasPrezeroed ? _engine.Options.IdleTimeout / 10 : 10 * _engine.Options.IdleTimeout;
    }

    /// <summary>
    /// Starts the work that lowers an overstated usage. This runs when writes pause. A store that only appears full
    /// gets no more writes, so nothing else would correct it.
    /// </summary>
    private void CorrectOverstatedUsage()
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

    /// <returns>Whether the disk has been read since the last call, or is being read now.</returns>
    private bool TestAndClearReadActivity()
    {
        lock (_engine.StoreLock)
        {
            bool wasRead = _engine.WasReadFromDisk || _engine.ReadsInFlight > 0;
            _engine.WasReadFromDisk = false;
            return wasRead;
        }
    }

    /// <returns>False if the timeout has expired.</returns>
    private bool WaitForWakeup(TimeSpan timeout)
    {
        lock (_wake)
        {
            if (!_isWoken)
            {
                bool wasPulsed = Monitor.Wait(_wake, timeout);
                if (!wasPulsed)
                {
                    return false;
                }
            }

            _isWoken = false;
            return true;
        }
    }

    /// <summary>
    /// Performs one round of maintenance: prepares files, moves small writes from the WAL to their permanent location
    /// (destaging), writes a checkpoint if needed, and wakes the workers that reclaim space and merge the index.
    /// </summary>
    private void RunIteration()
    {
        PreallocateSegmentsIfNeeded();
        bool isWalReady = TryPrepareWal();
        DestageIfNeeded();
        CheckpointIfNeeded(needsSpaceForWal: !isWalReady);
        if (!isWalReady)
        {
            _engine.WalFileManager.PrepareNextFile(); // This uses the space that the checkpoint has freed.
        }

        UpdateIndexSpaceWait();
        WakeReclaimerIfNeeded();
        WakeMergerIfNeeded();
        ReportRoundToWriters();
    }

    private void PreallocateSegmentsIfNeeded()
    {
        // No segment files are created while a checkpoint is about to free existing ones.
        if (!_engine.Segments.NeedsCheckpoint)
        {
            PreallocateSegments();
        }
    }

    /// <summary>Writes a checkpoint if a limit has been reached, if it would free space, or on request.</summary>
    private void CheckpointIfNeeded(bool needsSpaceForWal)
    {
        _currentWaiters.AddRange(DrainWaiters());
        bool isRequested = _currentWaiters.Count > 0;
        if (needsSpaceForWal || NeedsCheckpoint || _engine.Segments.MayGainFromCheckpoint || isRequested)
        {
            Checkpoint();
            CompleteCheckpointWaiters();
        }
    }

    private void WakeMergerIfNeeded()
    {
        if (_mergeWorker.IsIdle && _compactor.HasWork)
        {
            _mergeWorker.Wake();
        }
    }

    private void CompleteCheckpointWaiters()
    {
        foreach (TaskCompletionSource waiter in _currentWaiters)
        {
            waiter.TrySetResult();
        }

        _currentWaiters.Clear();
    }

    /// <summary>
    /// A writer that waits for space gives up after a few rounds in which nothing more can be done. A round does not
    /// count while a worker is busy, and that worker wakes this loop again when it has finished.
    /// </summary>
    private void ReportRoundToWriters()
    {
        lock (_engine.StoreLock)
        {
            if (AreWorkersIdle)
            {
                _submitter!.MaintenanceRounds++;
            }

            // The workers change their state without this lock, so this check may differ from the one above.
            if (AreWorkersIdle)
            {
                Monitor.PulseAll(_engine.StoreLock);
            }
        }
    }

    /// <summary>
    /// Makes transactions wait while the index is out of space, for as long as merging or cleaning can make room.
    /// </summary>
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

    /// <summary>Prepares the next WAL file, unless one is ready.</summary>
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
            _destager.Run(sequence: ulong.MaxValue, ShouldStopDestaging, isUrgent: false);
        }
    }

    /// <summary>
    /// Only part of the data is destaged at a time, which delays commits less than destaging all of it. Writers may add
    /// data as fast as it is destaged, so destaging also stops when a checkpoint is needed.
    /// </summary>
    private bool ShouldStopDestaging()
    {
        if (NeedsCheckpoint)
        {
            return true;
        }

        long targetBytes = _engine.MaxStagedBytes * 3 / 8;
        int targetCount = _engine.Options.OnodeCacheSize * 3 / 8;
        return !ExceedsStagingLimit(targetBytes, targetCount);
    }

    /// <summary>Moves the small writes so far to their permanent location, and then writes a checkpoint.</summary>
    private void Checkpoint()
    {
        DestageAppliedWrites();

        int freeSlotsBefore = _engine.Segments.FreeSlots;
        ulong walFileBefore = _engine.Manifest.WalFile;
        _checkpointer.Run();

        // A cleaner that had given up may succeed if the checkpoint has freed segments or released WAL files.
        bool hasFreedSpace = _engine.Segments.FreeSlots > freeSlotsBefore || _engine.Manifest.WalFile > walFileBefore;
        if (hasFreedSpace)
        {
            _reclaimer.OnSlotsReleased();
        }

        UpdateMaxChangeBytes();
        _engine.NotifyWaiters();
    }

    private void DestageAppliedWrites()
    {
        ulong lastApplied;
        lock (_engine.StoreLock)
        {
            lastApplied = _engine.Sequence;
        }

        _destager.Run(lastApplied, shouldStop: static () => false);
    }

    /// <summary>Limits the size of the next checkpoint to what fits in memory and on the device.</summary>
    private void UpdateMaxChangeBytes()
    {
        long memoryLimit = _engine.Options.IndexMemoryBytes / 4;

        // On a full device, three checkpoints of twice this size can be under way before writers are stopped.
        long spaceLimit = Math.Max(_engine.Space.IndexGrowthBytes / 16, _engine.Segments.SegmentBytes / 2);
        _engine.MaxChangeBytes = Math.Min(memoryLimit, spaceLimit);
    }

    /// <summary>
    /// Creates the files of segments before they are needed. That may block on the file system's journal, which would
    /// stall writers.
    /// </summary>
    private void PreallocateSegments() =>
        TryPrepareFiles(_preallocator.AcquireForPreallocation, _engine.Segments.Files.Preallocate);

    /// <summary>Pre-zeroes one more segment for the WAL.</summary>
    /// <returns>False if enough are ready, or if the WAL uses no segments.</returns>
    private bool PrezeroSegment()
    {
        bool walUsesSegments = _engine.WalFileManager.SegmentsHeld > 0;
        if (!walUsesSegments)
        {
            return false;
        }

        return TryPrepareFiles(AcquireForPrezeroing, PrezeroFiles);
    }

    private Segment[] AcquireForPrezeroing()
    {
        Segment? segment = _preallocator.AcquireForPrezeroing();
        return segment is null ? [] : [segment];
    }

    private IBlockFile[] PrezeroFiles(Segment[] segments) => Array.ConvertAll(segments, _engine.Segments.PrepareForWal);

    /// <summary>
    /// Acquires segments (also called slots) under the lock, and prepares their data files without it.
    /// <c>ReturnSlots</c> then takes the lock again to hand them back.
    /// </summary>
    /// <returns>False if no slot was acquired, or there was no space for the files.</returns>
    private bool TryPrepareFiles(Func<Segment[]> acquireSlots, Func<Segment[], IBlockFile[]> prepareFiles)
    {
        Segment[] segments;
        lock (_engine.StoreLock)
        {
            segments = acquireSlots();
        }

        if (segments.Length == 0)
        {
            return false;
        }

        IBlockFile[]? files = null;
        try
        {
            files = prepareFiles(segments);
        }
        catch (DiskFullException)
        {
            // The files stay null, which makes ReturnSlots record that the file system is full.
        }

        ReturnSlots(segments, files);
        return files is not null;
    }

    private void ReturnSlots(Segment[] segments, IBlockFile[]? files)
    {
        lock (_engine.StoreLock)
        {
            for (int i = 0; i < segments.Length; i++)
            {
                _engine.Segments.ReturnSlot(segments[i], files?[i]);
            }
        }
    }

    private StoreFailedException CreateStoppedException()
    {
        if (!_engine.Failed.IsCompleted)
        {
            return new StoreFailedException("the store is closed");
        }

        StoreFailedException failure = _engine.Failed.Result;
        return new StoreFailedException(failure.Message, failure);
    }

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
