using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Loops;

namespace Cairn.Client.Objecter;

/// <summary>
/// Holds back operations to send them in batches. Those submitted by inlined continuations are sent when all continuations of the loop
/// iteration have run. Small writes wait longer if <see cref="Gathering"/> finds that this pays: until all that are in flight are answered,
/// or a millisecond has passed.
/// </summary>
/// <param name="gate">The objecter's lock, which guards all of this.</param>
internal sealed class HeldSends(Lock gate, DataConnector connector, OpLedger ops) : IHeldSends
{
    /// <summary>A batch of this size gains nothing from growing further.</summary>
    private const int GatheredMax = 64;

    private readonly Gathering _gathering = new(connector.Time.TimestampFrequency);
    private readonly List<OsdSession> _sessions = [];
    private bool _isHolding;
    private bool _mayWait;
    private int _held;

    public bool TrySend(bool isDue)
    {
        LoopTurn.Begin();
        try
        {
            lock (gate)
            {
                if (!isDue && _mayWait && _gathering.IsOn && _held < GatheredMax && _held < ops.SmallWrites)
                {
                    return false;
                }

                _isHolding = false;
                foreach (OsdSession session in _sessions)
                {
                    session.HoldsOps = false;
                    session.Connection?.Flush();
                }

                _sessions.Clear();
                return true;
            }
        }
        finally
        {
            LoopTurn.End();
        }
    }

    /// <summary>Whether this operation is to wait for <see cref="TrySend"/>.</summary>
    public bool IsToWait(PendingOp op)
    {
        // Threads that blocked on an answer submit soon after the continuations, so their small writes gain from batching, too.
        if (!EventLoop.IsRunningContinuation && !op.IsSmallWrite)
        {
            return false;
        }

        if (!_isHolding)
        {
            if (!connector.TryHold(this))
            {
                return false;
            }

            (_isHolding, _mayWait, _held) = (true, true, 0);
        }

        _mayWait &= op.IsSmallWrite;
        _held++;
        if (!op.Session!.HoldsOps)
        {
            op.Session.HoldsOps = true;
            _sessions.Add(op.Session);
        }

        return true;
    }

    public void OnAnswer(PendingOp op)
    {
        if (op.IsSmallWrite)
        {
            _gathering.OnAnswer(op.SubmittedAt, connector.Time.GetTimestamp());
        }
    }
}
