using Cairn.Objects.Operations;

namespace Cairn.Client.Objecter;

/// <summary>
/// Tracks the operations in flight, and those that wait for room in the budget. They are admitted first come, first served, which keeps the
/// order of submission. The objecter's lock guards this.
/// </summary>
internal sealed class OpLedger(ObjecterOptions options)
{
    /// <summary>The initial and smallest estimate for the answer to a read of unknown size.</summary>
    private const long LittleBytes = 64 << 10;

    private readonly Dictionary<ulong, PendingOp> _inFlight = [];
    private readonly LinkedList<PendingOp> _waiting = [];

    /// <summary>
    /// Abandoned operations whose data has not been sent yet. They still count, or a caller that keeps giving up could queue without limit.
    /// </summary>
    private readonly List<PendingOp> _leaving = [];
    private ulong _nextSequence = 1;
    private long _bytes;
    private int _count;

    /// <summary>
    /// The size of recent answers to reads of unknown size. The next such reads reserve this much. Reserving room for the largest possible
    /// object would let only a few run at once, and most objects are small.
    /// </summary>
    private long _usualAnswer = LittleBytes;

    public int Count => Volatile.Read(ref _count);

    /// <summary>How many of the operations in flight are small writes.</summary>
    public int SmallWrites { get; private set; }

    public IEnumerable<PendingOp> InFlight => _inFlight.Values;

    public IEnumerable<PendingOp> All => _inFlight.Values.Concat(_waiting);

    public IOrderedEnumerable<PendingOp> InOrder => _inFlight.Values.OrderBy(static op => op.Sequence);

    public PendingOp? Find(ulong sequence) => _inFlight.GetValueOrDefault(sequence);

    /// <summary>Gives the operation its sequence number, and charges it to the budget.</summary>
    /// <returns>False: it waits until <see cref="TryAdmitNext"/> finds room.</returns>
    public bool TryEnter(PendingOp op)
    {
        op.Sequence = _nextSequence++;
        // Queue behind earlier operations even if there is room. Pause and resume skip the queue: the budget may be full of writes that
        // wait for the pause to end.
        if ((_waiting.Count > 0 || !HasRoom(op)) && op.Steps is not [PauseOp or ResumeOp])
        {
            op.Place = _waiting.AddLast(op);
            return false;
        }

        Book(op);
        return true;
    }

    /// <summary>Admits the next waiting operation. Returns null if there is none, or no room for it.</summary>
    public PendingOp? TryAdmitNext()
    {
        if (_waiting.First is not { Value: var next } || !HasRoom(next))
        {
            return null;
        }

        _waiting.RemoveFirst();
        Book(next);
        return next;
    }

    /// <summary>Removes the operation from the ledger. From here on, only the caller may complete it.</summary>
    public void Finish(PendingOp op)
    {
        op.State = OpState.Finished;
        op.Cancellation.Unregister();
        if (_inFlight.Remove(op.Sequence))
        {
            Volatile.Write(ref _count, _count - 1);
            _bytes -= op.BookedBytes;
            SmallWrites -= op.IsSmallWrite ? 1 : 0;
        }
        else
        {
            _waiting.Remove(op.Place!);
        }
    }

    /// <summary>Like <see cref="Finish"/>, for an unanswered operation. Its bytes stay charged until they have been sent.</summary>
    public void GiveUp(PendingOp op)
    {
        if (op.IsLent && _inFlight.ContainsKey(op.Sequence))
        {
            _leaving.Add(op);
            _bytes += op.BookedBytes;
        }

        Finish(op);
    }

    /// <summary>Updates the estimate of answer sizes from what a read returned.</summary>
    public void NoteAnswer(PendingOp op, long bytes)
    {
        if (op.AnswerBytes > LittleBytes)
        {
            _usualAnswer = Math.Max(bytes, _usualAnswer - ((_usualAnswer - LittleBytes) / 8));
        }
    }

    private long RoomFor(PendingOp op) => op.PayloadBytes + Math.Min(op.AnswerBytes, _usualAnswer);

    private void Book(PendingOp op)
    {
        op.State = OpState.Unserved;
        op.BookedBytes = RoomFor(op);
        Volatile.Write(ref _count, _count + 1);
        _bytes += op.BookedBytes;
        SmallWrites += op.IsSmallWrite ? 1 : 0;
        _inFlight.Add(op.Sequence, op);
    }

    // An operation larger than the whole budget passes alone, or it would wait for ever.
    private bool HasRoom(PendingOp op)
    {
        for (int i = _leaving.Count - 1; i >= 0; i--)
        {
            if (!_leaving[i].IsLent)
            {
                _bytes -= _leaving[i].BookedBytes;
                _leaving.RemoveAt(i);
            }
        }

        int count = _count + _leaving.Count;
        return count == 0 || (count < options.InFlightOpsMax && _bytes + RoomFor(op) <= options.InFlightBytesMax);
    }
}
