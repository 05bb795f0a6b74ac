using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Loops;

namespace Cairn.Client.Objecter;

/// <summary>
/// Defers operations in order to send them in batches. Operations submitted by inlined continuations are sent once all
/// continuations of the loop iteration have run. If <see cref="AdaptiveBatchPolicy"/> finds it beneficial, small writes
/// wait longer: until all in-flight writes have completed, or for one millisecond.
/// </summary>
/// <param name="gate">The objecter's lock, which guards all state of this class.</param>
internal sealed class SendBatcher(Lock gate, IClientEnvironment environment, InFlightOpTable ops) : IDeferredSender
{
    /// <summary>A batch of this size gains nothing from growing further.</summary>
    private const int MaxBatchSize = 64;

    private readonly AdaptiveBatchPolicy _adaptiveBatchPolicy = new(environment.Time.TimestampFrequency);
    private readonly List<OsdSession> _sessionsToFlush = [];
    private bool _isBatchOpen;
    private bool _hasOnlySmallWrites;
    private int _batchSize;

    /// <summary>
    /// Sends the deferred operations, unless the batch should wait for more writes. The event loop calls this after
    /// each iteration until it returns true.
    /// </summary>
    /// <param name="isDue">Whether the batch has waited for a millisecond, and must be sent now.</param>
    public bool TrySend(bool isDue)
    {
        // Between Begin and End, this thread's socket writes are postponed, so that they do not happen under the lock.
        LoopIteration.Begin();
        try
        {
            lock (gate)
            {
                // A batch of small writes may wait while it has room and other small writes are in flight.
                if (!isDue && ShouldWaitForMoreWrites())
                {
                    return false;
                }

                FlushBatch();
                return true;
            }
        }
        finally
        {
            LoopIteration.End();
        }
    }

    /// <summary>Closes the batch, and sends what it has queued on each connection. The caller holds the lock.</summary>
    private void FlushBatch()
    {
        _isBatchOpen = false;
        foreach (OsdSession session in _sessionsToFlush)
        {
            session.HoldsOps = false;
            session.Connection?.Flush();
        }

        _sessionsToFlush.Clear();
    }

    /// <summary>
    /// Adds the operation to the batch if it should wait for <see cref="TrySend"/>, and returns whether it did.
    /// </summary>
    public bool TryDefer(PendingOp op)
    {
        // Two kinds of operations tend to arrive in bursts, and so are batched: those that continuations submit on the
        // event loop, and small writes from any thread.
        if (!EventLoop.IsRunningContinuation && !op.IsSmallWrite)
        {
            return false;
        }

        // The first operation starts a batch, provided that an event loop agrees to send it later.
        if (!_isBatchOpen)
        {
            if (!environment.TryDeferSends(this))
            {
                return false;
            }

            // The batch starts empty, and AddToBatch accounts for this operation like for any other.
            _isBatchOpen = true;
            _hasOnlySmallWrites = true;
            _batchSize = 0;
        }
        else if (EventLoop.IsRunningContinuation)
        {
            // The loop that has opened the batch may be asleep, so this one must also offer to send it.
            environment.TryDeferSends(this);
        }

        AddToBatch(op);
        return true;
    }

    private void AddToBatch(PendingOp op)
    {
        _hasOnlySmallWrites &= op.IsSmallWrite;
        _batchSize++;

        // The session is recorded once, so that its connection is flushed with the batch.
        if (!op.Session!.HoldsOps)
        {
            op.Session.HoldsOps = true;
            _sessionsToFlush.Add(op.Session);
        }
    }

    public void OnReply(PendingOp op)
    {
        if (op.IsSmallWrite)
        {
            _adaptiveBatchPolicy.OnReply(op.SubmittedAt, environment.Time.GetTimestamp());
        }
    }

    /// <summary>Whether the batch should wait beyond this loop iteration, so that more writes can join it.</summary>
    private bool ShouldWaitForMoreWrites()
    {
        if (!_isBatchOpen || !_hasOnlySmallWrites || !_adaptiveBatchPolicy.IsEnabled)
        {
            return false;
        }

        bool hasOtherWritesInFlight = _batchSize < ops.SmallWrites;
        return _batchSize < MaxBatchSize && hasOtherWritesInFlight;
    }
}
