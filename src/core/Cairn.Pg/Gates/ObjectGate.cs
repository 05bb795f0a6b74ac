using Cairn.Common;
using Cairn.Objects;
using Cairn.Pg.Log;

namespace Cairn.Pg.Gates;

/// <summary>
/// Who is at an object, and at which part of its data. Writes may follow each other into flight; reads wait until what is in flight in
/// their part is committed, and writers wait for the readers of theirs, so that no read sees what might yet be undone.
/// </summary>
internal sealed class ObjectGate
{
    private readonly Queue<(DataRange Range, Eversion Prior)> _writes = [];
    private readonly List<DataRange> _readers = [];

    /// <summary>The number of writes that are not committed yet.</summary>
    public int WritesInFlight => _writes.Count;

    /// <summary>The number of running reads. Their data must not change until they finish.</summary>
    public int Readers => _readers.Count;

    /// <summary>The write that is reading data it depends on, if any. All other operations wait for it.</summary>
    public WaitingOp? Exclusive { get; set; }

    /// <summary>The waiting operations, in order of arrival.</summary>
    public List<WaitingOp> Waiting { get; } = [];

    /// <summary>
    /// Whether the waiting operations are being tried. If the object is freed meanwhile, they are tried again afterwards.
    /// </summary>
    public bool IsDraining { get; set; }

    public bool MustDrainAgain { get; set; }

    /// <summary>Counts how often the local copy turned out bad. A read that spans such a change may have seen half-replaced data.</summary>
    public uint CopiesLost { get; set; }

    /// <summary>The input that last wrote the object. The catalog shows the write from the next input on.</summary>
    public ulong WrittenIn { get; set; }

    public bool IsIdle => _writes.Count == 0 && _readers.Count == 0 && Exclusive is null && Waiting.Count == 0 && !IsDraining;

    /// <summary>The newest version that can't be undone any more.</summary>
    /// <param name="newest">The object's version, including all writes in flight.</param>
    public Eversion CommittedVersion(Eversion newest) => _writes.TryPeek(out var oldest) ? oldest.Prior : newest;

    /// <summary>Whether an earlier waiting operation conflicts with this one.</summary>
    public bool IsAwaited(WaitingOp by)
    {
        foreach (WaitingOp op in Waiting)
        {
            if ((op.IsWrite || by.IsWrite) && op.Range.Overlaps(by.Range))
            {
                return true;
            }
        }

        return false;
    }

    public bool IsWritten(DataRange range)
    {
        foreach ((DataRange written, _) in _writes)
        {
            if (written.Overlaps(range))
            {
                return true;
            }
        }

        return false;
    }

    public bool IsRead(DataRange range)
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
    public void BeginWrite(DataRange range, Eversion prior) => _writes.Enqueue((range, prior));

    /// <summary>Removes the oldest write, since writes commit in order.</summary>
    public void EndWrite() => _writes.Dequeue();

    public void BeginRead(DataRange range) => _readers.Add(range);

    public void EndRead(DataRange range) => Invariant.Require(_readers.Remove(range), "who stops reading has begun");
}
