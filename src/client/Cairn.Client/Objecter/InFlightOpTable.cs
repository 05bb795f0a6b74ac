using Cairn.Common;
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

    /// <summary>With each reply, the estimate can lose one eighth of its distance from the minimum.</summary>
    private const long EstimateDecayDivisor = 8;

    private readonly Dictionary<ulong, PendingOp> _inFlight = [];
    private readonly LinkedList<PendingOp> _waiting = [];
    private readonly ObjectOpOrder _objectOrder = new();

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

    /// <summary>The number of operations in flight, except lease renewals. It can be read without the lock.</summary>
    public int Count => Volatile.Read(ref _count);

    /// <summary>The number of in-flight operations that are small writes.</summary>
    public int SmallWrites { get; private set; }

    public IEnumerable<PendingOp> InFlight => _inFlight.Values;

    /// <summary>The operations in flight, followed by those that are waiting for capacity.</summary>
    public IEnumerable<PendingOp> All => _inFlight.Values.Concat(_waiting);

    /// <summary>The operations in flight, in submission order.</summary>
    public IOrderedEnumerable<PendingOp> InOrder => _inFlight.Values.OrderBy(static op => op.Order);

    public PendingOp? Find(ulong sequence) => _inFlight.GetValueOrDefault(sequence);

    /// <inheritdoc cref="ObjectOpOrder.FindPredecessor"/>
    public ulong FindPredecessor(PendingOp op) => _objectOrder.FindPredecessor(op);

    /// <summary>Makes an operation in flight a new request. It keeps its place in the order of submission.</summary>
    public void Renumber(PendingOp op)
    {
        Invariant.Require(!op.IsResend, $"operation {op.Sequence} gets a new ID although it may have been executed");

        _inFlight.Remove(op.Sequence);
        op.Sequence = _nextSequence++;
        _inFlight.Add(op.Sequence, op);
    }

    /// <summary>Assigns the operation a sequence number and charges it to the budget.</summary>
    /// <returns>False if the operation was queued until <see cref="TryAdmitNext"/> finds capacity for it.</returns>
    public bool TryAdmit(PendingOp op)
    {
        op.Sequence = _nextSequence++;
        op.Order = op.Sequence;

        // An operation queues behind earlier ones even if there is capacity for it.
        bool isBudgetBusy = _waiting.Count > 0 || !HasCapacity(op);
        if (isBudgetBusy && !BypassesQueue(op))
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
        PendingOp? next = _waiting.First?.Value;
        if (next is null || !HasCapacity(next))
        {
            return null;
        }

        _waiting.RemoveFirst();
        Admit(next);
        return next;
    }

    /// <summary>
    /// Removes an operation from the table, and returns its share of the budget, which limits the operations and bytes
    /// in flight. From here on, only the caller may complete it.
    /// </summary>
    public void Remove(PendingOp op)
    {
        Invariant.Require(op.State != OpState.Finished, $"operation {op.Sequence} is finished twice");

        op.State = OpState.Finished;
        op.Cancellation.Unregister();

        bool wasInFlight = _inFlight.Remove(op.Sequence);
        if (wasInFlight)
        {
            _objectOrder.Remove(op);
            ReleaseBudget(op);
        }
        else
        {
            // An operation that was still waiting for capacity has not been charged to the budget.
            _waiting.Remove(op.QueueNode!);
        }
    }

    /// <summary>Subtracts an operation from the totals of those in flight. The caller holds the lock.</summary>
    private void ReleaseBudget(PendingOp op)
    {
        // An operation that keeps a lease alive was never counted. The write is volatile because the count is read
        // without the lock.
        if (!op.KeepsAlive)
        {
            Volatile.Write(ref _count, _count - 1);
        }

        _bytes -= op.ReservedBytes;
        if (op.IsSmallWrite)
        {
            SmallWrites--;
        }

        Invariant.Require(
            _count >= 0 && _bytes >= 0 && SmallWrites >= 0,
            $"operation {op.Sequence} has released more of the budget than was charged"
        );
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
            long decay = (_replyEstimate - MinReplyEstimate) / EstimateDecayDivisor;
            _replyEstimate = Math.Max(bytes, _replyEstimate - decay);
        }
    }

    /// <summary>
    /// Lease renewals never wait for capacity. Neither do pause and resume, because the budget may be used up by writes
    /// that are waiting for the pause to end.
    /// </summary>
    private static bool BypassesQueue(PendingOp op) => op.Steps is [PauseOp or ResumeOp] || op.KeepsAlive;

    private long GetReservationBytes(PendingOp op) => op.PayloadBytes + Math.Min(op.ReplyBytes, _replyEstimate);

    private void Admit(PendingOp op)
    {
        Invariant.Require(op.State == OpState.Queued, $"operation {op.Sequence} is admitted in the state {op.State}");

        op.State = OpState.WaitingForMap;
        op.ReservedBytes = GetReservationBytes(op);
        if (!op.KeepsAlive)
        {
            Volatile.Write(ref _count, _count + 1);
        }

        _bytes += op.ReservedBytes;
        if (op.IsSmallWrite)
        {
            SmallWrites++;
        }

        _inFlight.Add(op.Sequence, op);
        _objectOrder.Add(op);
    }

    private bool HasCapacity(PendingOp op)
    {
        ReleaseSentAbandonedOps();

        // An operation larger than the entire budget is admitted alone. Otherwise it would wait forever.
        int count = _count + _abandoned.Count;
        if (count == 0)
        {
            return true;
        }

        return count < options.MaxInFlightOps && _bytes + GetReservationBytes(op) <= options.MaxInFlightBytes;
    }

    /// <summary>Stops charging the budget for abandoned operations whose data has been sent.</summary>
    private void ReleaseSentAbandonedOps()
    {
        for (int i = _abandoned.Count - 1; i >= 0; i--)
        {
            if (!_abandoned[i].HasUnsentFrames)
            {
                _bytes -= _abandoned[i].ReservedBytes;
                _abandoned.RemoveAt(i);
            }
        }
    }
}
