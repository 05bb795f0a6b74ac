using Cairn.Objects.Operations;

namespace Cairn.Client.Objecter;

/// <summary>
/// Tracks the operations in flight and those waiting for capacity in the budget. They are admitted first come, first
/// served, which preserves the order of submission. Guarded by the objecter's lock.
/// </summary>
internal sealed class InFlightOpTable(ObjecterOptions options)
{
    /// <summary>The initial and minimum estimate of the reply size for a read of unknown size.</summary>
    private const long MinReplyEstimate = 64 << 10;

    private readonly Dictionary<ulong, PendingOp> _inFlight = [];
    private readonly LinkedList<PendingOp> _waiting = [];

    /// <summary>
    /// Abandoned operations whose data has not been sent yet. They still count against the budget, or a caller that
    /// keeps canceling could queue data without limit.
    /// </summary>
    private readonly List<PendingOp> _abandoned = [];
    private ulong _nextSequence = 1;
    private long _bytes;
    private int _count;

    /// <summary>
    /// The size of recent replies to reads of unknown size, which is what the next such reads reserve. Reserving the
    /// maximum object size would allow only a few concurrent reads, and most objects are small.
    /// </summary>
    private long _replyEstimate = MinReplyEstimate;

    public int Count => Volatile.Read(ref _count);

    /// <summary>The number of in-flight operations that are small writes.</summary>
    public int SmallWrites { get; private set; }

    public IEnumerable<PendingOp> InFlight => _inFlight.Values;

    public IEnumerable<PendingOp> All => _inFlight.Values.Concat(_waiting);

    public IOrderedEnumerable<PendingOp> InOrder => _inFlight.Values.OrderBy(static op => op.Sequence);

    public PendingOp? Find(ulong sequence) => _inFlight.GetValueOrDefault(sequence);

    /// <summary>Assigns the operation a sequence number and charges it to the budget.</summary>
    /// <returns>False if the operation was queued until <see cref="TryAdmitNext"/> finds capacity for it.</returns>
    public bool TryAdmit(PendingOp op)
    {
        op.Sequence = _nextSequence++;
        // Queue behind earlier operations even if there is capacity. Pause and resume bypass the queue, because the
        // budget may be used up by writes that are waiting for the pause to end.
        if ((_waiting.Count > 0 || !HasCapacity(op)) && op.Steps is not [PauseOp or ResumeOp] && !op.KeepsAlive)
        {
            op.QueueNode = _waiting.AddLast(op);
            return false;
        }

        Admit(op);
        return true;
    }

    /// <summary>Admits the next waiting operation. Returns null if there is none or it does not fit.</summary>
    public PendingOp? TryAdmitNext()
    {
        if (_waiting.First is not { Value: var next } || !HasCapacity(next))
        {
            return null;
        }

        _waiting.RemoveFirst();
        Admit(next);
        return next;
    }

    /// <summary>Removes the operation from the table. From here on, only the caller may complete it.</summary>
    public void Remove(PendingOp op)
    {
        op.State = OpState.Finished;
        op.Cancellation.Unregister();
        if (_inFlight.Remove(op.Sequence))
        {
            Volatile.Write(ref _count, _count - (op.KeepsAlive ? 0 : 1));
            _bytes -= op.ReservedBytes;
            SmallWrites -= op.IsSmallWrite ? 1 : 0;
        }
        else
        {
            _waiting.Remove(op.QueueNode!);
        }
    }

    /// <summary>
    /// Like <see cref="Remove"/>, for an operation without a reply. Its bytes stay charged until they have been sent.
    /// </summary>
    public void Abandon(PendingOp op)
    {
        if (op.HasUnsentFrames && _inFlight.ContainsKey(op.Sequence))
        {
            _abandoned.Add(op);
            _bytes += op.ReservedBytes;
        }

        Remove(op);
    }

    /// <summary>Updates the reply size estimate from the result of a read.</summary>
    public void RecordReplySize(PendingOp op, long bytes)
    {
        if (op.ReplyBytes > MinReplyEstimate)
        {
            _replyEstimate = Math.Max(bytes, _replyEstimate - ((_replyEstimate - MinReplyEstimate) / 8));
        }
    }

    private long GetReservationBytes(PendingOp op) => op.PayloadBytes + Math.Min(op.ReplyBytes, _replyEstimate);

    private void Admit(PendingOp op)
    {
        op.State = OpState.WaitingForMap;
        op.ReservedBytes = GetReservationBytes(op);
        Volatile.Write(ref _count, _count + (op.KeepsAlive ? 0 : 1));
        _bytes += op.ReservedBytes;
        SmallWrites += op.IsSmallWrite ? 1 : 0;
        _inFlight.Add(op.Sequence, op);
    }

    // An operation larger than the entire budget is admitted alone. Otherwise it would wait forever.
    private bool HasCapacity(PendingOp op)
    {
        for (int i = _abandoned.Count - 1; i >= 0; i--)
        {
            if (!_abandoned[i].HasUnsentFrames)
            {
                _bytes -= _abandoned[i].ReservedBytes;
                _abandoned.RemoveAt(i);
            }
        }

        int count = _count + _abandoned.Count;
        return count == 0
            || (count < options.MaxInFlightOps && _bytes + GetReservationBytes(op) <= options.MaxInFlightBytes);
    }
}
