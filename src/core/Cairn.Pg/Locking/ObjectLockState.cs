using Cairn.Common;
using Cairn.Objects;
using Cairn.Pg.Log;

namespace Cairn.Pg.Locking;

/// <summary>
/// Tracks the operations on one object and the data ranges that they use. Writes may be pipelined. Reads wait until
/// overlapping writes are committed, and writes wait for overlapping reads, so that no read sees data that might still
/// be rolled back.
/// </summary>
internal sealed class ObjectLockState
{
    private readonly Queue<UncommittedWrite> _writes = [];
    private readonly List<DataRange> _readers = [];

    /// <summary>The number of writes that are not committed yet.</summary>
    public int WritesInFlight => _writes.Count;

    /// <summary>The number of running reads. Their data must not change until they finish.</summary>
    public int Readers => _readers.Count;

    /// <summary>The write that is reading data it depends on, if any. All other operations wait for it.</summary>
    public WaitingOp? Exclusive { get; set; }

    /// <summary>
    /// A write of the PG's own that has not started yet. It starts when the running operations allow it, before any
    /// waiting operation, and this property is cleared then.
    /// </summary>
    public Action? WaitingInternalWrite { get; set; }

    /// <summary>The waiting operations, in order of arrival.</summary>
    public List<WaitingOp> Waiting { get; } = [];

    /// <summary>Whether operations are being started on this object right now, further up the call stack.</summary>
    public bool IsDraining { get; set; }

    /// <summary>
    /// Whether the object was unblocked while <see cref="IsDraining"/> was set, so that the waiting operations must be
    /// retried again afterwards.
    /// </summary>
    public bool NeedsRedrain { get; set; }

    /// <summary>
    /// The number of times that the local copy was found to be corrupt. A read that spans such an event may have seen
    /// partially replaced data.
    /// </summary>
    public uint LocalCopyFailures { get; set; }

    /// <summary>
    /// The input that last wrote the object. The write is visible in the catalog from the next input on.
    /// </summary>
    public ulong LastWriteInput { get; set; }

    public bool IsIdle =>
        _writes.Count == 0
        && _readers.Count == 0
        && Exclusive is null
        && WaitingInternalWrite is null
        && Waiting.Count == 0
        && !IsDraining;

    /// <summary>Returns the newest version that can no longer be rolled back.</summary>
    /// <param name="newest">The version of the head, including all writes in flight, or that of a clone.</param>
    public Eversion GetCommittedVersion(Eversion newest)
    {
        if (_writes.TryPeek(out UncommittedWrite oldest) && oldest.Prior < newest)
        {
            return oldest.Prior;
        }

        return newest;
    }

    /// <summary>Whether an earlier waiting operation conflicts with this one.</summary>
    public bool ConflictsWithWaiter(WaitingOp other)
    {
        foreach (WaitingOp op in Waiting)
        {
            bool isEitherWrite = op.IsWrite || other.IsWrite;
            bool mayOvertake = op.IsYielding && op.Client.Entity != other.Client.Entity;
            if (isEitherWrite && !mayOvertake && op.Range.Overlaps(other.Range))
            {
                return true;
            }
        }

        return false;
    }

    public bool OverlapsWrite(DataRange range)
    {
        foreach (UncommittedWrite write in _writes)
        {
            if (write.Range.Overlaps(range))
            {
                return true;
            }
        }

        return false;
    }

    public bool OverlapsRead(DataRange range)
    {
        foreach (DataRange read in _readers)
        {
            if (read.Overlaps(range))
            {
                return true;
            }
        }

        return false;
    }

    /// <param name="prior">The object's version before the write.</param>
    public void BeginWrite(DataRange range, Eversion prior) => _writes.Enqueue(new UncommittedWrite(range, prior));

    /// <summary>Removes the oldest write, since writes commit in order.</summary>
    public void EndWrite() => _writes.Dequeue();

    public void BeginRead(DataRange range) => _readers.Add(range);

    public void EndRead(DataRange range)
    {
        bool wasReading = _readers.Remove(range);
        Invariant.Require(wasReading, "EndRead must match an earlier BeginRead");
    }

    /// <param name="Range">The range of data that the write may have changed.</param>
    /// <param name="Prior">The object's version before the write.</param>
    private readonly record struct UncommittedWrite(DataRange Range, Eversion Prior);
}
