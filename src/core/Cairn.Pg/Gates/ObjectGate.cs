using Cairn.Maps;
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

    /// <summary>Not committed yet.</summary>
    public int WritesInFlight => _writes.Count;

    /// <summary>Reads under way, that need the data to stay as it is.</summary>
    public int Readers => _readers.Count;

    /// <summary>A write is reading what it must compare with. All others wait.</summary>
    public WaitingOp? Exclusive { get; set; }

    /// <summary>In the order they came.</summary>
    public List<WaitingOp> Waiting { get; } = [];

    /// <summary>Those who wait are being looked at: whoever frees the object meanwhile has them looked at again.</summary>
    public bool IsDraining { get; set; }

    public bool MustDrainAgain { get; set; }

    /// <summary>Grows when the copy here turns out bad: what readers get of it from then on may be half replaced.</summary>
    public uint CopiesLost { get; set; }

    /// <summary>The input in which the object was last written: the catalog shows it from the next one on.</summary>
    public ulong WrittenIn { get; set; }

    public bool IsIdle => _writes.Count == 0 && _readers.Count == 0 && Exclusive is null && Waiting.Count == 0 && !IsDraining;

    /// <summary>The newest version that can't be undone any more.</summary>
    /// <param name="newest">The object's version, with all that is in flight.</param>
    public Eversion CommittedVersion(Eversion newest) => _writes.TryPeek(out var oldest) ? oldest.Prior : newest;

    /// <summary>Whether somebody waits who came before, and has to do with the same data.</summary>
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

    /// <summary>The oldest write is committed: they are in their order.</summary>
    public void EndWrite() => _writes.Dequeue();

    public void BeginRead(DataRange range) => _readers.Add(range);

    public void EndRead(DataRange range) => Invariant.Require(_readers.Remove(range), "who stops reading has begun");
}
