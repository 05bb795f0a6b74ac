using Cairn.Store.Engine;
using Cairn.Store.Segments;

namespace Cairn.Store.Maintenance;

/// <summary>Schedules garbage collection, cleaning and defragmentation, which share one background thread.</summary>
internal sealed class SpaceReclaimer : IDisposable
{
    /// <summary>
    /// Deleting garbage is cheaper than moving it, so it gets this many steps for each segment that is cleaned.
    /// </summary>
    private const int GarbageStepsPerSegment = 64;

    private readonly EngineContext _engine;
    private readonly Action _wakeCheckpointer;
    private readonly ExtentMover _mover;
    private readonly GarbageCollector _garbage;
    private readonly SegmentCleaner _cleaner;
    private readonly Defragmenter _defragmenter;

    /// <summary>The garbage in the segments when the cleaner last found nothing to do.</summary>
    private long _unreclaimableBytes = long.MinValue;

    /// <summary>The last transaction when the disk was found idle, or -1 if it has been used since.</summary>
    private long _idleSequence = -1;

    public SpaceReclaimer(EngineContext engine, Action wakeCheckpointer)
    {
        (_engine, _wakeCheckpointer, _mover) = (engine, wakeCheckpointer, new ExtentMover(engine, AppendStream.Clean));
        (_garbage, _cleaner, _defragmenter) = (new GarbageCollector(engine), new(engine, _mover), new(engine, _mover));
    }

    public long BytesWritten => _mover.BytesWritten;

    /// <summary>Whether a step would do anything. Its changes must fit into the next checkpoint.</summary>
    public bool HasWork =>
        !_engine.AreChangesAtLimit && (ShouldClean || (!OnlyCleans && (_garbage.HasWork || ShouldDefragment)));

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

    /// <returns>False if there was nothing to do.</returns>
    public bool RunStep()
    {
        _engine.ThrowIfFailed();
        if (!HasWork)
        {
            _cleaner.Dispose();
            return false;
        }

        for (
            int i = 0;
            i < GarbageStepsPerSegment && !_engine.AreChangesAtLimit && !OnlyCleans && _garbage.RunStep();
            i++
        )
        {
            _engine.CleanerPacer.Grant(null);
        }

        if (ShouldClean)
        {
            ulong checkpoint = _engine.Manifest.Checkpoint;
            if (!_cleaner.Run() && checkpoint == _engine.Manifest.Checkpoint)
            {
                Volatile.Write(ref _unreclaimableBytes, _engine.Segments.GarbageBytes);
            }
        }
        else if (!OnlyCleans && ShouldDefragment)
        {
            _engine.CleanerPacer.Grant(null);
            if (!_defragmenter.RunStep())
            {
                Volatile.Write(ref _idleSequence, -1);
            }
        }

        _wakeCheckpointer();
        return true;
    }

    public void Dispose()
    {
        _cleaner.Dispose();
        _mover.Dispose();
    }
}
