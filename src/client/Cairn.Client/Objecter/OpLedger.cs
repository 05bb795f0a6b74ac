using Cairn.Objects.Operations;

namespace Cairn.Client.Objecter;

/// <summary>
/// The operations under way, and those that wait for room in the budget, first come, first served, so that the order of submission is
/// kept. Guarded by the objecter's lock.
/// </summary>
internal sealed class OpLedger(ObjecterOptions options)
{
    /// <summary>For what a read returns whose size nobody knows, as long as nothing speaks against it.</summary>
    private const long LittleBytes = 64 << 10;

    private readonly Dictionary<ulong, PendingOp> _inFlight = [];
    private readonly LinkedList<PendingOp> _waiting = [];

    /// <summary>Given up, but their data has yet to leave: who gives up again and again would else queue without bound.</summary>
    private readonly List<PendingOp> _leaving = [];
    private ulong _nextSequence = 1;
    private long _bytes;
    private int _count;

    /// <summary>
    /// What reads of unknown size returned of late. The next have room for as much: with room for the largest object only few would run at
    /// a time, and most objects are small.
    /// </summary>
    private long _usualAnswer = LittleBytes;

    public int Count => Volatile.Read(ref _count);

    /// <summary>Of those under way.</summary>
    public int SmallWrites { get; private set; }

    public IEnumerable<PendingOp> InFlight => _inFlight.Values;

    public IEnumerable<PendingOp> All => _inFlight.Values.Concat(_waiting);

    public IOrderedEnumerable<PendingOp> InOrder => _inFlight.Values.OrderBy(static op => op.Sequence);

    public PendingOp? Find(ulong sequence) => _inFlight.GetValueOrDefault(sequence);

    /// <summary>Numbers the operation and books it.</summary>
    /// <returns>False: it waits until <see cref="TryAdmitNext"/> finds room.</returns>
    public bool TryEnter(PendingOp op)
    {
        op.Sequence = _nextSequence++;
        // Even when there is room: who came first goes first. But the room may be full of writes that wait for a pause to end.
        if ((_waiting.Count > 0 || !HasRoom(op)) && op.Steps is not [PauseOp or ResumeOp])
        {
            op.Place = _waiting.AddLast(op);
            return false;
        }

        Book(op);
        return true;
    }

    /// <summary>The next of those that wait, now booked; null if there is none, or no room for it.</summary>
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

    /// <summary>Takes the operation off the books: from here on whoever called completes it, and nobody else.</summary>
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

    /// <summary>As <see cref="Finish"/>, of one that has no answer. Its bytes stay booked until they have left.</summary>
    public void GiveUp(PendingOp op)
    {
        if (op.IsLent && _inFlight.ContainsKey(op.Sequence))
        {
            _leaving.Add(op);
            _bytes += op.BookedBytes;
        }

        Finish(op);
    }

    /// <summary>Learns from what a read returned.</summary>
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
