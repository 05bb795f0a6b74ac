using Cairn.Objects.Operations;
using Op = Cairn.Hosting.Wire.ListOpsReply.Types.Op;

namespace Cairn.Osd.Shards;

/// <summary>
/// Records slow operations for later inspection. It keeps the most recent ones and the slowest since startup, so that a
/// flood of mildly slow operations does not hide the worst. Thread-safe.
/// </summary>
internal sealed class SlowOpHistory
{
    public const int MaxNewest = 100;
    public const int MaxSlowest = 20;

    private readonly Lock _lock = new();
    private readonly Queue<Op> _newest = new();

    /// <summary>
    /// The slowest of the operations that have left <see cref="_newest"/>. The fastest is evicted first.
    /// </summary>
    private readonly PriorityQueue<Op, ulong> _slowest = new();

    /// <summary><c>osd_op_history_slow_op_threshold</c>.</summary>
    public long ThresholdUs { get; set; } = 1_000_000;

    /// <summary>Records a completed request if it was slow. A fast request costs only one comparison.</summary>
    public void Record(ClientRequest request, OpStatus status, long nowUs, OsdClock clock)
    {
        if (nowUs - request.ArrivedUs < ThresholdUs)
        {
            return;
        }

        // nowUs and the request's times are monotonic microseconds. The record uses milliseconds and the wall clock.
        Op op = request.Describe(status.ToString(), nowUs / 1000);
        op.ArrivedUnixMs = clock.Now.UnixMs - (long)op.AgeMs;
        op.QueuedMs = (ulong)Math.Max(0, request.StartedUs - request.ArrivedUs) / 1000;

        lock (_lock)
        {
            // An operation that drops out of the newest ones is kept only while it is among the slowest.
            _newest.Enqueue(op);
            if (_newest.Count > MaxNewest)
            {
                Op older = _newest.Dequeue();
                _slowest.Enqueue(older, older.AgeMs);
            }

            if (_slowest.Count > MaxSlowest)
            {
                _slowest.Dequeue(); // The queue yields its fastest operation.
            }
        }
    }

    /// <summary>Returns copies of all recorded operations.</summary>
    public List<Op> List()
    {
        lock (_lock)
        {
            IEnumerable<Op> slowest = _slowest.UnorderedItems.Select(static item => item.Element);
            return [.. slowest.Concat(_newest).Select(static op => op.Clone())];
        }
    }
}
