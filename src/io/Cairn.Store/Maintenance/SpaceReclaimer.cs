using Cairn.Store.Engine;
using Cairn.Store.Segments;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Schedules garbage collection, the counting of usage, cleaning and defragmentation, which share one thread.
/// </summary>
internal sealed class SpaceReclaimer : IDisposable
{
    /// <summary>
    /// Deleting garbage is cheaper than moving it, so it gets this many steps for each segment that is cleaned.
    /// </summary>
    private const int GarbageStepsPerSegment = 64;

    /// <summary>Writes may be waiting for the cleaner, so usage gets only one step for this many segments.</summary>
    private const int SegmentsPerUsageStep = 8;

    private const long NotIdle = -1;

    private readonly EngineContext _engine;
    private readonly Action _wakeCheckpointer;
    private readonly ExtentMover _mover;
    private readonly GarbageCollector _garbage;
    private readonly UsageCounter _usage;
    private readonly SegmentCleaner _cleaner;
    private readonly Defragmenter _defragmenter;

    /// <summary>The garbage in the segments when the cleaner last found nothing to do.</summary>
    private long _unreclaimableBytes = long.MinValue;

    /// <summary>
    /// The last transaction when the disk was found idle, or <see cref="NotIdle"/> if it has been used since.
    /// </summary>
    private long _idleSequence = NotIdle;

    private int _stepsSinceUsageStep;

    public SpaceReclaimer(EngineContext engine, Action wakeCheckpointer)
    {
        _engine = engine;
        _wakeCheckpointer = wakeCheckpointer;
        _mover = new ExtentMover(engine, AppendStream.Clean);
        _garbage = new GarbageCollector(engine);
        _usage = new UsageCounter(engine);
        _cleaner = new SegmentCleaner(engine, _mover);
        _defragmenter = new Defragmenter(engine, _mover);
    }

    public long BytesWritten => _mover.BytesWritten;

    /// <summary>Whether a step would do anything. Its changes must fit into the next checkpoint.</summary>
    public bool HasWork
    {
        get
        {
            if (_engine.AreChangesAtLimit)
            {
                return false;
            }

            if (ShouldClean)
            {
                return true;
            }

            if (OnlyCleans)
            {
                return false;
            }

            return _garbage.HasWork || _usage.HasWork || ShouldDefragment;
        }
    }

    /// <summary>
    /// Whether other work must wait, because its tombstones and new records would fill the store before they are
    /// merged.
    /// </summary>
    public bool OnlyCleans { get; set; }

    /// <summary>Whether cleaning is needed and likely to reclaim space.</summary>
    public bool ShouldClean =>
        _engine.Segments.CleanerLag > 0
        && _engine.Segments.GarbageBytes - _engine.Segments.SegmentBytes > Volatile.Read(ref _unreclaimableBytes);

    private bool ShouldDefragment =>
        Volatile.Read(ref _idleSequence) == (long)_engine.Sequence
        && !_engine.WasReadFromDisk
        && _defragmenter.HasWork
        && !_engine.Segments.HasNoSlotForWal;

    public void OnDiskIdle(ulong sequence) => Volatile.Write(ref _idleSequence, (long)sequence);

    /// <summary>
    /// Makes the cleaner try again, because a checkpoint has freed slots, or has turned WAL files into segments.
    /// </summary>
    public void OnSlotsReleased() => Volatile.Write(ref _unreclaimableBytes, long.MinValue);

    /// <summary>
    /// Deletes some garbage (obsolete records), and advances the space usage statistics. It then cleans a segment,
    /// which moves the live data out of a data file so that it can be freed, or else defragments objects.
    /// </summary>
    /// <returns>False if there was nothing to do.</returns>
    public bool RunStep()
    {
        _engine.ThrowIfFailed();

        // Dispose only releases the idle cleaner's memory. The cleaner remains usable.
        if (!HasWork)
        {
            _cleaner.Dispose();
            return false;
        }

        CollectGarbage();
        CountUsage();
        if (ShouldClean)
        {
            CleanSegment();
        }
        else if (!OnlyCleans && ShouldDefragment)
        {
            Defragment();
        }

        // The space that was reclaimed becomes free only with a checkpoint.
        _wakeCheckpointer();
        return true;
    }

    public void Dispose()
    {
        _cleaner.Dispose();
        _mover.Dispose();
    }

    private void CollectGarbage()
    {
        for (int i = 0; i < GarbageStepsPerSegment; i++)
        {
            if (_engine.AreChangesAtLimit || OnlyCleans)
            {
                return;
            }

            bool hadWork = _garbage.RunStep();
            if (!hadWork)
            {
                return;
            }

            _engine.CleanerPacer.RemoveLimit();
        }
    }

    private void CountUsage()
    {
        if (!_usage.HasWork || _engine.AreChangesAtLimit || OnlyCleans)
        {
            return;
        }

        _stepsSinceUsageStep++;
        if (ShouldClean && _stepsSinceUsageStep < SegmentsPerUsageStep)
        {
            return;
        }

        _stepsSinceUsageStep = 0;
        _usage.RunStep();
        _engine.CleanerPacer.RemoveLimit();
    }

    private void CleanSegment()
    {
        ulong checkpoint = _engine.Manifest.Checkpoint;
        bool hasCleaned = _cleaner.Run();

        // If a checkpoint has completed in the meantime, it may have freed slots, and the cleaner should try again.
        if (!hasCleaned && checkpoint == _engine.Manifest.Checkpoint)
        {
            Volatile.Write(ref _unreclaimableBytes, _engine.Segments.GarbageBytes);
        }
    }

    private void Defragment()
    {
        _engine.CleanerPacer.RemoveLimit();
        bool canContinue = _defragmenter.RunStep();
        if (!canContinue)
        {
            Volatile.Write(ref _idleSequence, NotIdle);
        }
    }
}
