using Cairn.Store.Commit;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Index;
using Cairn.Store.Segments;
using Cairn.Store.Transactions;

namespace Cairn.Store.Maintenance;

/// <summary>
/// The thread that keeps the store in shape: destaging, checkpoints, cleaning, and the compaction of the index. It is woken when one of
/// them is needed.
/// </summary>
internal sealed class MaintenanceLoop : IAsyncDisposable
{
    private readonly EngineContext _engine;
    private readonly CommitQueue _commits;
    private readonly Destager _destager;
    private readonly Cleaner _cleaner;
    private readonly Checkpointer _checkpointer;
    private readonly RunMerge _merge;
    private readonly object _wake = new();
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly List<TaskCompletionSource> _checkpointWaiters = [];

    /// <summary>The callers that wait for the current round's checkpoint. Only the loop uses this.</summary>
    private readonly List<TaskCompletionSource> _underWay = [];
    private volatile bool _stopping;
    private bool _isWoken;
    private bool _hasEnded;
    private TransactionIntake? _intake;
    private long _garbageLeft;

    public MaintenanceLoop(EngineContext engine, CommitQueue commits)
    {
        _engine = engine;
        _commits = commits;
        _destager = new Destager(engine);
        _cleaner = new Cleaner(engine);
        var numbers = new RunNumbers(engine.Manifest.NextRun);
        _checkpointer = new Checkpointer(engine, commits, numbers);
        _merge = new RunMerge(engine, numbers);
    }

    public long BytesWritten => _destager.BytesWritten + _cleaner.BytesWritten + _checkpointer.BytesWritten + _merge.BytesWritten;

    public Task Ended => _ended.Task;

    public void Start(TransactionIntake intake)
    {
        _intake = intake;
        new Thread(Run) { IsBackground = true, Name = "store-maintenance" }.Start();
    }

    /// <summary>Wakes the loop if there is anything to do. This is cheap, since it is called after each commit.</summary>
    public void WakeIfNeeded()
    {
        if (NeedsWork)
        {
            Wake();
        }
    }

    /// <summary>This may be called after the loop has ended, by the last commits of a store that stops.</summary>
    public void Wake()
    {
        lock (_wake)
        {
            _isWoken = true;
            Monitor.Pulse(_wake);
        }
    }

    /// <summary>Makes a checkpoint, and completes when everything that was applied before the call is durable in it.</summary>
    public Task CheckpointAsync()
    {
        var waiter = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        lock (_checkpointWaiters)
        {
            if (_hasEnded)
            {
                waiter.SetException(EndedEarly());
                return waiter.Task;
            }

            _checkpointWaiters.Add(waiter);
        }

        Wake();
        return waiter.Task;
    }

    /// <summary>Makes the last checkpoint of a clean stop, when everything else has ended.</summary>
    public void LeaveWalBehind() => _checkpointer.LeaveWalBehind();

    /// <summary>Ends the loop after its present work, without a checkpoint.</summary>
    public async ValueTask DisposeAsync()
    {
        _stopping = true;
        Wake();
        await _ended.Task;
        _destager.Dispose();
        _cleaner.Dispose();
        _merge.Dispose();
    }

    /// <summary>
    /// Whether enough is staged to begin destaging, by bytes or by number. The number counts because onodes should still be in their cache
    /// when their data is moved. Otherwise each is encoded twice.
    /// </summary>
    private bool StagedIsMuch => StagedIsAbove(_engine.StagedBytesMax / 2, _engine.Options.OnodesCached / 2);

    private bool WalIsLong =>
        _commits.WalBytes > _engine.WalBytesMax
            || _commits.DurableSequence > _engine.Manifest.Sequence + (ulong)_engine.Options.WalTransactionsMax;

    /// <summary>
    /// Whether to clean now. Cleaning begins a little before only the cleaner's own slots are free, since others need room meanwhile. It
    /// does not begin much earlier: the more is kept free, the fuller is the rest, and the more cleaning costs.
    /// </summary>
    private bool FreeIsScarce =>
        _engine.Segments.FreeSlots < Math.Max(
            4, Math.Min(_engine.Segments.SlotCount / 8, _engine.Segments.SlotsForCleaning + 2 + _engine.Segments.SlotCount / 64));

    /// <summary>After a round of cleaning that has gained nothing, the next one waits until there is more to gain.</summary>
    private bool CleaningPays =>
        FreeIsScarce && _engine.Segments.GarbageBytes > Volatile.Read(ref _garbageLeft) + _engine.Segments.SegmentBytes;

    /// <summary>Only a checkpoint shows how large the index has become, or that removals have made it smaller.</summary>
    private bool IndexIsToBeMeasured => _engine.IndexIsCrowded && _engine.Sequence - _engine.Manifest.Sequence >= 1024;

    private bool NeedsWork =>
        IndexIsToBeMeasured || StagedIsMuch || WalIsLong || CleaningPays || _engine.Index.ChangesOutgrowMemory
        || _engine.Index.NeedsCompaction || !_engine.WalFiles.NextIsReady || _engine.Segments.WantsPreparing
        || _engine.Segments.WantsCheckpoint;

    private void Run()
    {
        try
        {
            while (!_stopping && !_engine.HasFailed)
            {
                Round();
                if (!_merge.IsUnderWay && !_engine.Index.NeedsCompaction)
                {
                    AwaitWork();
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
                _hasEnded = true;
            }

            _underWay.AddRange(TakeWaiters());
            _underWay.ForEach(waiter => waiter.TrySetException(EndedEarly()));
            _ended.SetResult();
        }
    }

    /// <summary>While nobody uses the disk, one segment at a time is made ready for the WAL, with pauses: somebody may come.</summary>
    private void AwaitWork()
    {
        ulong written = _commits.DurableSequence;
        TimeSpan wait = _engine.Options.IdleAfter;
        while (!IsWokenWithin(wait))
        {
            bool isIdle = !TakeWasRead() && written == _commits.DurableSequence;
            written = _commits.DurableSequence;
            wait = !isIdle ? _engine.Options.IdleAfter : WriteAhead() ? _engine.Options.IdleAfter / 10 : 10 * _engine.Options.IdleAfter;
            lock (_engine.Gate)
            {
                // Writes notice when other programs have made room on the file system. A full store gets no writes, so it has to check by
                // itself.
                _engine.Segments.FollowFileSystem();
            }
        }
    }

    private bool TakeWasRead()
    {
        lock (_engine.Gate)
        {
            bool wasRead = _engine.WasReadFromDisk || _engine.ReadsUnderWay > 0;
            _engine.WasReadFromDisk = false;
            return wasRead;
        }
    }

    private bool IsWokenWithin(TimeSpan time)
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

    private void Round()
    {
        if (!_engine.Segments.WantsCheckpoint)
        {
            PrepareSegment();
        }

        bool isReady = TryPrepareWal();
        DestageSome();

        bool scarce = FreeIsScarce;
        int freeBefore = _engine.Segments.FreeSlots;
        if (scarce)
        {
            Clean();
        }

        _underWay.AddRange(TakeWaiters());
        if (!isReady || WalIsLong || scarce || _engine.Segments.WantsCheckpoint
            || _engine.Index.ChangesOutgrowMemory || IndexIsToBeMeasured || _underWay.Count > 0)
        {
            Checkpoint();
            _underWay.ForEach(static w => w.TrySetResult());
            _underWay.Clear();
        }

        if (!isReady)
        {
            _engine.WalFiles.PrepareNext(); // This uses what the checkpoint has set free.
        }

        _merge.Step();
        if (_engine.Index.NeedsCompaction)
        {
            _engine.Index.Compact(_engine.Gate, IsGone);
        }

        lock (_engine.Gate)
        {
            bool gained = !scarce || _engine.Segments.FreeSlots > freeBefore;
            Volatile.Write(ref _garbageLeft, gained ? 0 : _engine.Segments.GarbageBytes);
            _engine.Index.GrowIfCrowded();
            _intake!.MaintenanceRounds++;
            Monitor.PulseAll(_engine.Gate);
        }
    }

    /// <returns>False if other programs have filled the file system.</returns>
    private bool TryPrepareWal()
    {
        try
        {
            _engine.WalFiles.PrepareNext();
            _engine.NotifyWaiters();
            return true;
        }
        catch (DiskFullException)
        {
            return false;
        }
    }

    private bool StagedIsAbove(long bytes, int count) => _engine.Staging.MemoryBytes > bytes || _engine.Staging.Count > count;

    private bool IsGone(IndexKey key, ReadOnlySpan<byte> value)
    {
        lock (_engine.Gate)
        {
            return _engine.Catalog.IsGoneMeta(key, value);
        }
    }

    private void DestageSome()
    {
        if (StagedIsMuch)
        {
            // Only a part is moved at a time, which delays commits less than moving everything at once. Writers may keep adding as much as
            // is moved, so a checkpoint that is due ends the run.
            _destager.Run(
                ulong.MaxValue,
                () => WalIsLong || !StagedIsAbove(_engine.StagedBytesMax * 3 / 8, _engine.Options.OnodesCached * 3 / 8),
                isUrgent: false);
        }
    }

    private void Checkpoint()
    {
        ulong sequence;
        lock (_engine.Gate)
        {
            sequence = _engine.Sequence;
        }

        _destager.Run(sequence, static () => false);
        _checkpointer.Run();
    }

    /// <summary>
    /// Makes the file of a segment before it is needed. Making one may have to wait for the file system's journal, and so would writers.
    /// </summary>
    private void PrepareSegment() => Prepare(_engine.Segments.TakeForPreparing, _engine.Segments.PrepareFile);

    /// <summary>Makes one more segment ready for the WAL.</summary>
    /// <returns>False if enough are ready, or if the WAL uses no segments.</returns>
    private bool WriteAhead() =>
        _engine.WalFiles.SegmentsHeld > 0 && Prepare(_engine.Segments.TakeForWritingAhead, _engine.Segments.PrepareForWal);

    private bool Prepare(Func<Segment?> take, Func<Segment, IBlockFile> prepare)
    {
        Segment? segment;
        lock (_engine.Gate)
        {
            segment = take();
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
            // There is no space for it. The table gets to know that below.
        }

        lock (_engine.Gate)
        {
            _engine.Segments.GiveBack(segment, file);
        }

        return file is not null;
    }

    /// <summary>Runs the cleaner, unless so many segments are already dead that a checkpoint alone frees enough.</summary>
    private void Clean()
    {
        bool enough;
        lock (_engine.Gate)
        {
            enough = _engine.Segments.DeadCount > _engine.Segments.SlotCount / 16;
        }

        if (!enough)
        {
            _cleaner.Run();
        }
    }

    private StoreFailedException EndedEarly() =>
        _engine.Failed.IsCompleted ? new StoreFailedException(_engine.Failed.Result.Message, _engine.Failed.Result)
            : new StoreFailedException("the store was closed");

    private List<TaskCompletionSource> TakeWaiters()
    {
        lock (_checkpointWaiters)
        {
            List<TaskCompletionSource> waiters = [.. _checkpointWaiters];
            _checkpointWaiters.Clear();
            return waiters;
        }
    }
}
