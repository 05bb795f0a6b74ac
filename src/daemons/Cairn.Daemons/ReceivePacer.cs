using System.Buffers;
using System.IO.Pipelines;
using Cairn.Common;
using Cairn.Messaging.DataPlane;

namespace Cairn.Daemons;

/// <summary>
/// Limits the rate at which a daemon reads from all connections of one key. A request that is refused has already been
/// received and decrypted, so no limit on calls can keep its sender from using the CPU that way. Thread-safe.
/// </summary>
/// <remarks>The framework's rate limiters need a timer each, and cannot be charged afterward.</remarks>
internal sealed class ReceivePacer(EntityName peer, RejectionLog rejectionLog, TimeProvider time)
{
    public const int BytesPerSecond = 4 << 20;

    /// <summary>This much is read at once after a pause. It is twice the largest request that a monitor accepts.</summary>
    public const int BurstBytes = 16 << 20;

    /// <summary>A smaller debt is carried over, because a timer for each read would cost more than the read.</summary>
    private static readonly TimeSpan MinDelay = TimeSpan.FromMilliseconds(10);

    private readonly Lock _gate = new();
    private readonly long _createdTimestamp = time.GetTimestamp();

    /// <summary>The time since the pacer's creation at which all bytes so far will have been paid off.</summary>
    private TimeSpan _paidOffAt;

    /// <summary>Whether the key may currently send at any rate. That can change while its connections are open.</summary>
    public Func<bool> IsExempt { get; init; } = static () => false;

    /// <summary>Whether less than a second's worth of the burst is left.</summary>
    public bool IsExhausted => GetDebt() > TimeSpan.FromSeconds(-1);

    /// <summary>Returns a connection that reads at the pace of this key.</summary>
    public IDuplexPipe Apply(IDuplexPipe transport) =>
        new PacedPipe(new PacedReader(transport.Input, this), transport.Output);

    private static TimeSpan GetCost(long bytes) => TimeSpan.FromSeconds((double)bytes / BytesPerSecond);

    private void Charge(long bytes)
    {
        if (IsExempt())
        {
            return;
        }

        lock (_gate)
        {
            TimeSpan now = time.GetElapsedTime(_createdTimestamp);
            TimeSpan start = _paidOffAt > now ? _paidOffAt : now;
            _paidOffAt = start + GetCost(bytes);
        }
    }

    /// <summary>Returns how long the next read must wait. It is negative while some of the burst is left.</summary>
    private TimeSpan GetDebt()
    {
        lock (_gate)
        {
            return _paidOffAt - time.GetElapsedTime(_createdTimestamp) - GetCost(BurstBytes);
        }
    }

    private Task WaitForTurnAsync(CancellationToken cancellationToken)
    {
        TimeSpan debt = GetDebt();
        if (debt < MinDelay)
        {
            return Task.CompletedTask;
        }

        rejectionLog.RecordExcess(peer, "gRPC data");
        return Task.Delay(debt, time, cancellationToken);
    }

    private sealed record PacedPipe(PipeReader Input, PipeWriter Output) : IDuplexPipe;

    private sealed class PacedReader(PipeReader inner, ReceivePacer pacer) : PipeReader
    {
        /// <summary>The data that the latest read has returned.</summary>
        private ReadOnlySequence<byte> _buffer;

        public override async ValueTask<ReadResult> ReadAsync(CancellationToken cancellationToken = default)
        {
            await pacer.WaitForTurnAsync(cancellationToken);
            ReadResult result = await inner.ReadAsync(cancellationToken);
            _buffer = result.Buffer;
            return result;
        }

        public override bool TryRead(out ReadResult result)
        {
            bool hasData = inner.TryRead(out result);
            _buffer = result.Buffer;
            return hasData;
        }

        public override void AdvanceTo(SequencePosition consumed) => AdvanceTo(consumed, examined: consumed);

        public override void AdvanceTo(SequencePosition consumed, SequencePosition examined)
        {
            if (!_buffer.IsEmpty)
            {
                pacer.Charge(_buffer.Slice(_buffer.Start, consumed).Length);
            }

            _buffer = default;
            inner.AdvanceTo(consumed, examined);
        }

        public override void CancelPendingRead() => inner.CancelPendingRead();

        public override void Complete(Exception? exception = null) => inner.Complete(exception);

        public override ValueTask CompleteAsync(Exception? exception = null) => inner.CompleteAsync(exception);
    }
}
