using Cairn.Store.Commit;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Index;
using Cairn.Store.Segments;
using Cairn.Store.Transactions;

namespace Cairn.Store.Maintenance;

/// <summary>
/// The background thread that runs destaging, checkpoints, segment cleaning and index compaction. It is woken when any of them is needed.
/// </summary>
internal sealed class MaintenanceLoop : IAsyncDisposable
{
    private readonly EngineContext _engine;
    private readonly CommitQueue _commits;
    private readonly Destager _destager;
    private readonly SegmentCleaner _segmentCleaner;
    private readonly Checkpointer _checkpointer;
    private readonly IndexRunCompactor _compactor;
    private readonly object _wake = new();
    private readonly TaskCompletionSource _exited = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly List<TaskCompletionSource> _checkpointWaiters = [];

    /// <summary>The callers waiting for the current iteration's checkpoint. Accessed only by the loop.</summary>
    private readonly List<TaskCompletionSource> _currentWaiters = [];
    private volatile bool _stopping;
    private bool _isWoken;
    private bool _hasExited;
    private TransactionSubmitter? _submitter;
    private long _unreclaimableBytes;

    public MaintenanceLoop(EngineContext engine, CommitQueue commits)
    {
        _engine = engine;
        _commits = commits;
        _destager = new Destager(engine);
        _segmentCleaner = new SegmentCleaner(engine);
        var runIds = new IndexRunIdAllocator(engine.Manifest.NextRun);
        _checkpointer = new Checkpointer(engine, commits, runIds);
        _compactor = new IndexRunCompactor(engine, runIds);
    }

    public long BytesWritten =>
        _destager.BytesWritten + _segmentCleaner.BytesWritten + _checkpointer.BytesWritten + _compactor.BytesWritten;

    public Task Completion => _exited.Task;

    public void Start(TransactionSubmitter submitter)
    {
        _submitter = submitter;
        new Thread(Run) { IsBackground = true, Name = "store-maintenance" }.Start();
    }

    /// <summary>Wakes the loop if there is work to do. This must be cheap, since it is called after every commit.</summary>
    public void WakeIfNeeded()
    {
        if (NeedsWork)
        {
            Wake();
        }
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

    /// <summary>Requests a checkpoint, and completes when it durably includes all transactions applied before the call.</summary>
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
        _destager.Dispose();
        _segmentCleaner.Dispose();
        _compactor.Dispose();
    }

    /// <summary>
    /// Whether enough is staged, by size or by count, to start destaging. The count matters because onodes should still be cached when
    /// their data is destaged; otherwise each is encoded twice.
    /// </summary>
    private bool NeedsDestaging => ExceedsStagingLimit(_engine.MaxStagedBytes / 2, _engine.Options.OnodeCacheSize / 2);

    private bool IsWalOverLimit =>
        _commits.WalBytes > _engine.MaxWalBytes
            || _commits.DurableSequence > _engine.Manifest.Sequence + (ulong)_engine.Options.MaxWalTransactions;

    /// <summary>
    /// Whether cleaning should start. It starts shortly before only the cleaner's reserved slots are left, since other writers need space
    /// in the meantime. It does not start much earlier: the more slots are kept free, the fuller the others are, and the more cleaning
    /// costs.
    /// </summary>
    private bool IsLowOnFreeSlots =>
        _engine.Segments.FreeSlots < Math.Max(
            4, Math.Min(_engine.Segments.SlotCount / 8, _engine.Segments.SlotsForCleaning + 2 + _engine.Segments.SlotCount / 64));

    /// <summary>
    /// Whether cleaning is needed and likely to reclaim space. After a pass that reclaimed nothing, the next one waits for more garbage.
    /// </summary>
    private bool ShouldClean =>
        IsLowOnFreeSlots && _engine.Segments.GarbageBytes > Volatile.Read(ref _unreclaimableBytes) + _engine.Segments.SegmentBytes;

    /// <summary>Whether a checkpoint is needed to measure the index. Only a checkpoint shows how much it has grown or shrunk.</summary>
    private bool NeedsIndexSizeUpdate => _engine.IsIndexNearlyFull && _engine.Sequence - _engine.Manifest.Sequence >= 1024;

    private bool NeedsWork =>
        NeedsIndexSizeUpdate || NeedsDestaging || IsWalOverLimit || ShouldClean || _engine.Index.ChangesExceedMemory
        || _engine.Index.NeedsCompaction || !_engine.WalFileManager.IsNextReady || _engine.Segments.NeedsPreallocation
        || _engine.Segments.NeedsCheckpoint;

    private void Run()
    {
        try
        {
            while (!_stopping && !_engine.HasFailed)
            {
                RunIteration();
                if (!_compactor.IsInProgress && !_engine.Index.NeedsCompaction)
                {
                    WaitForWork();
                }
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
    /// Waits for work. While the disk is idle, it pre-zeroes segments for the WAL one at a time, pausing in between in case client I/O
    /// resumes.
    /// </summary>
    private void WaitForWork()
    {
        ulong written = _commits.DurableSequence;
        TimeSpan wait = _engine.Options.IdleTimeout;
        while (!WaitForWakeup(wait))
        {
            bool isIdle = !TestAndClearReadActivity() && written == _commits.DurableSequence;
            written = _commits.DurableSequence;
            wait = !isIdle
                ? _engine.Options.IdleTimeout
                : PrezeroSegment() ? _engine.Options.IdleTimeout / 10 : 10 * _engine.Options.IdleTimeout;
            lock (_engine.StoreLock)
            {
                // Writes normally detect that other processes have freed file system space. A full store receives no writes, so it must
                // poll.
                _engine.Segments.RefreshAvailableSlots();
            }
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
            PreallocateSegment();
        }

        bool isReady = TryPrepareWal();
        DestageIfNeeded();

        bool isLowOnSlots = IsLowOnFreeSlots;
        int freeBefore = _engine.Segments.FreeSlots;
        if (isLowOnSlots)
        {
            RunCleaner();
        }

        _currentWaiters.AddRange(DrainWaiters());
        if (!isReady || IsWalOverLimit || isLowOnSlots || _engine.Segments.NeedsCheckpoint
            || _engine.Index.ChangesExceedMemory || NeedsIndexSizeUpdate || _currentWaiters.Count > 0)
        {
            Checkpoint();
            _currentWaiters.ForEach(static w => w.TrySetResult());
            _currentWaiters.Clear();
        }

        if (!isReady)
        {
            _engine.WalFileManager.PrepareNextFile(); // This uses the space that the checkpoint has freed.
        }

        _compactor.RunMergeStep();
        if (_engine.Index.NeedsCompaction)
        {
            _engine.Index.Compact(_engine.StoreLock, IsDeletedRecord);
        }

        lock (_engine.StoreLock)
        {
            bool gained = !isLowOnSlots || _engine.Segments.FreeSlots > freeBefore;
            Volatile.Write(ref _unreclaimableBytes, gained ? 0 : _engine.Segments.GarbageBytes);
            _engine.Index.GrowIfNeeded();
            _submitter!.MaintenanceRounds++;
            Monitor.PulseAll(_engine.StoreLock);
        }
    }

    /// <returns>False if other processes have filled the file system.</returns>
    private bool TryPrepareWal()
    {
        try
        {
            _engine.WalFileManager.PrepareNextFile();
            _engine.NotifyWaiters();
            return true;
        }
        catch (DiskFullException)
        {
            return false;
        }
    }

    private bool ExceedsStagingLimit(long bytes, int count) => _engine.Staging.MemoryBytes > bytes || _engine.Staging.Count > count;

    private bool IsDeletedRecord(IndexKey key, ReadOnlySpan<byte> value)
    {
        lock (_engine.StoreLock)
        {
            return _engine.Catalog.IsDeletedMeta(key, value);
        }
    }

    private void DestageIfNeeded()
    {
        if (NeedsDestaging)
        {
            // Destage only part of the data at a time, which delays commits less than destaging all of it. Writers may add data as fast as
            // it is destaged, so stop when a checkpoint is needed.
            _destager.Run(
                ulong.MaxValue,
                () => IsWalOverLimit || !ExceedsStagingLimit(_engine.MaxStagedBytes * 3 / 8, _engine.Options.OnodeCacheSize * 3 / 8),
                isUrgent: false);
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
        _checkpointer.Run();
    }

    /// <summary>
    /// Creates a segment's file before it is needed. Creating a file may block on the file system's journal, which would stall writers.
    /// </summary>
    private void PreallocateSegment() => TryPrepareSegmentFile(_engine.Segments.AcquireForPreallocation, _engine.Segments.PreallocateFile);

    /// <summary>Pre-zeroes one more segment for the WAL.</summary>
    /// <returns>False if enough are ready, or if the WAL uses no segments.</returns>
    private bool PrezeroSegment() =>
        _engine.WalFileManager.SegmentsHeld > 0
            && TryPrepareSegmentFile(_engine.Segments.AcquireForPrezeroing, _engine.Segments.PrepareForWal);

    private bool TryPrepareSegmentFile(Func<Segment?> acquire, Func<Segment, IBlockFile> prepare)
    {
        Segment? segment;
        lock (_engine.StoreLock)
        {
            segment = acquire();
        }

        if (segment is null)
        {
            return false;
        }

        IBlockFile? file = null;
        try
        {
            file = prepare(segment);
        }
        catch (DiskFullException)
        {
            // There is no space for the file. The segment table is updated below.
        }

        lock (_engine.StoreLock)
        {
            _engine.Segments.ReturnSlot(segment, file);
        }

        return file is not null;
    }

    /// <summary>Runs the cleaner, unless so many segments are already dead that a checkpoint alone frees enough.</summary>
    private void RunCleaner()
    {
        bool enough;
        lock (_engine.StoreLock)
        {
            enough = _engine.Segments.DeadCount > _engine.Segments.SlotCount / 16;
        }

        if (!enough)
        {
            _segmentCleaner.Run();
        }
    }

    private StoreFailedException CreateStoppedException() =>
        _engine.Failed.IsCompleted ? new StoreFailedException(_engine.Failed.Result.Message, _engine.Failed.Result)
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
