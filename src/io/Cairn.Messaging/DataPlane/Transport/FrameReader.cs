using System.Buffers;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using Cairn.Maps;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>
/// Reads frames from a channel. Many small frames are parsed out of one receive buffer, so that one system call is enough for all of them.
/// The payload of a large frame is received straight into the pooled buffer that goes to the store.
/// </summary>
internal sealed class FrameReader(IByteChannel channel) : IDisposable
{
    private const int FirstBufferBytes = 16 << 10;
    private const int BufferBytesMax = 256 << 10;

    /// <summary>Payloads from this size on don't pass the receive buffer.</summary>
    private const int DirectFrom = 16 << 10;

    /// <summary>
    /// A payload is received in pieces of this size. They are still in the processor's second-level cache when their checksums are
    /// computed.
    /// </summary>
    private const int SummedAtOnce = 512 << 10;

    private const int CountedHeaderBytesMin = 4 << 10;

    private byte[] _buffer = ArrayPool<byte>.Shared.Rent(FirstBufferBytes);
    private int _start;
    private int _end;

    /// <summary>By how much the buffer has grown, as <see cref="Budget"/> counts it.</summary>
    private int _grown;
    private long _pieces;
    private long _awaited;

    /// <summary>How many frames, payload bytes, and copied bytes there were since they were last counted.</summary>
    private (int Frames, long Payload, long Copied) _uncounted;

    public int HeaderMax { get; set; } = FramePrelude.HeaderBytesMax;

    public int PayloadMax { get; set; } = FramePrelude.PayloadBytesMax;

    /// <summary>Limits the memory of requests and their answers. Null: there is no limit here, since the sender has one.</summary>
    public ReceiveShare? Budget { get; set; }

    /// <summary>Whether the peer has any rights. This is asked before the payload of a large request is received.</summary>
    public Func<bool> MayAsk { get; set; } = static () => true;

    /// <summary>
    /// The number of the piece that the reader waits for, which differs each time. 0: it waits for none, or for one that takes up no room
    /// in the budget. Any thread may ask.
    /// </summary>
    public long AwaitedPiece => Budget is { IsWaitedFor: true } ? Volatile.Read(ref _awaited) : 0;

    /// <summary>Reads the next frame. Null: the peer has ended the stream in good order.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<(Frame Frame, PooledBuffer Payload)?> ReadAsync(CancellationToken cancellationToken)
    {
        if (!await FillAsync(FramePrelude.Bytes, cancellationToken).ConfigureAwait(false))
        {
            return _end == _start ? null : throw new FrameFormatException("the stream ends within a frame");
        }

        FramePrelude prelude = FramePrelude.Read(_buffer.AsSpan(_start), HeaderMax, PayloadMax);
        int inBuffer = FramePrelude.Bytes + prelude.HeaderLength + (prelude.PayloadLength < DirectFrom ? prelude.PayloadLength : 0);
        if (!await FillAsync(inBuffer, cancellationToken).ConfigureAwait(false))
        {
            throw new FrameFormatException("the stream ends within a frame");
        }

        CheckHeader(prelude);
        if (Budget is not null && prelude.PayloadLength >= DirectFrom
            && (prelude.PayloadLength > ObjectLimits.OperationBytesMax || !MayAsk()))
        {
            // Its refusal takes a place until it has left, or a client that reads no answers could have them queued without end.
            Frame request = await PassOverAsync(prelude, cancellationToken).ConfigureAwait(false);
            await Budget.AcquireAsync(0, 0, cancellationToken).ConfigureAwait(false);
            return (request, BufferPool.Shared.Rent(0, Budget));
        }

        PooledBuffer payload = await ReceivePayloadAsync(prelude, cancellationToken).ConfigureAwait(false);
        try
        {
            return (Decode(prelude, payload), payload);
        }
        catch
        {
            payload.Dispose();
            throw;
        }
    }

    /// <summary>Takes the next frame if the buffer has all of it, so that nobody has to wait.</summary>
    public bool TryReadBuffered([NotNullWhen(true)] out Frame? frame, [NotNullWhen(true)] out PooledBuffer? payload)
    {
        frame = null;
        payload = null;
        if (_end - _start < FramePrelude.Bytes)
        {
            return false;
        }

        FramePrelude prelude = FramePrelude.Read(_buffer.AsSpan(_start), HeaderMax, PayloadMax);
        if (prelude.PayloadLength >= DirectFrom || _end - _start < FramePrelude.Bytes + prelude.HeaderLength + prelude.PayloadLength)
        {
            return false;
        }

        CheckHeader(prelude);
        if (Budget is { } budget && !budget.TryAcquire(prelude.PayloadLength))
        {
            return false;
        }

        payload = BufferPool.Shared.Rent(prelude.PayloadLength, Budget);
        CopyFromBuffer(prelude, payload);
        try
        {
            frame = Decode(prelude, payload);
            return true;
        }
        catch
        {
            payload.Dispose();
            throw;
        }
    }

    public void Dispose()
    {
        byte[] buffer = Interlocked.Exchange(ref _buffer, []);
        if (buffer.Length > 0)
        {
            ArrayPool<byte>.Shared.Return(buffer);
            Budget?.TryResizeBuffer(-_grown, isNeeded: false);
        }
    }

    /// <summary>Reads exactly this many bytes, before the first frame.</summary>
    public async ValueTask<byte[]?> ReadRawAsync(int count, CancellationToken cancellationToken)
    {
        if (!await FillAsync(count, cancellationToken).ConfigureAwait(false))
        {
            return null;
        }

        byte[] bytes = _buffer.AsSpan(_start, count).ToArray();
        _start += count;
        return bytes;
    }

    private void CheckHeader(FramePrelude prelude) =>
        prelude.CheckHeader(_buffer.AsSpan(_start), _buffer.AsSpan(_start + FramePrelude.Bytes, prelude.HeaderLength));

    private Frame Decode(FramePrelude prelude, PooledBuffer payload)
    {
        prelude.CheckPayload(payload.Memory);
        Frame frame = FrameDecoder.Decode(_buffer.AsSpan(_start + FramePrelude.Bytes, prelude.HeaderLength), payload.Memory);
        _start += FramePrelude.Bytes + prelude.HeaderLength + (prelude.PayloadLength < DirectFrom ? prelude.PayloadLength : 0);
        if (frame is OsdOpFrame request)
        {
            // This comes before the next request is let in. Names and keys take twice as much memory as text. For most requests that is not
            // worth counting.
            int text = prelude.HeaderLength > CountedHeaderBytesMin ? 2 * prelude.HeaderLength : 0;
            payload.ReckonWithAnswer(text + AnswerSize.Guess(request.Op.Steps));
        }

        return frame;
    }

    /// <summary>Reads to the end of a request that will not be carried out, and drops its payload.</summary>
    private async ValueTask<Frame> PassOverAsync(FramePrelude prelude, CancellationToken cancellationToken)
    {
        (RequestId id, Epoch mapEpoch) =
            FrameDecoder.ReadRequestId(_buffer.AsSpan(_start + FramePrelude.Bytes, prelude.HeaderLength));
        PassedOverFrame request = new(id, mapEpoch, prelude.PayloadLength);
        _start += FramePrelude.Bytes + prelude.HeaderLength;
        for (int left = prelude.PayloadLength; left > 0;)
        {
            if (!await FillAsync(1, cancellationToken).ConfigureAwait(false))
            {
                throw new FrameFormatException("the stream ends within a frame");
            }

            int there = Math.Min(_end - _start, left);
            _start += there;
            left -= there;
        }

        return request;
    }

    private ValueTask<PooledBuffer> ReceivePayloadAsync(FramePrelude prelude, CancellationToken cancellationToken)
    {
        if (Budget is null && prelude.PayloadLength < DirectFrom)
        {
            PooledBuffer payload = BufferPool.Shared.Rent(prelude.PayloadLength, null);
            CopyFromBuffer(prelude, payload);
            return ValueTask.FromResult(payload);
        }

        return ReceivePayloadSlowAsync(prelude, cancellationToken);
    }

    private async ValueTask<PooledBuffer> ReceivePayloadSlowAsync(FramePrelude prelude, CancellationToken cancellationToken)
    {
        int awaited = prelude.PayloadLength < DirectFrom ? 0 : prelude.PayloadLength;
        if (Budget is { } budget && !budget.TryAcquire(prelude.PayloadLength, awaited))
        {
            await budget.AcquireAsync(prelude.PayloadLength, awaited, cancellationToken).ConfigureAwait(false);
            if (channel.HasHungUp)
            {
                // The client has left meanwhile, and has sent this request again over another connection. That one may have been carried
                // out so long ago that nobody remembers.
                budget.Release(prelude.PayloadLength, awaited);
                throw new IOException("the connection was closed while a request waited for room");
            }
        }

        PooledBuffer payload = BufferPool.Shared.Rent(prelude.PayloadLength, Budget, awaited);
        try
        {
            int have = CopyFromBuffer(prelude, payload);
            if (payload.Length >= DirectFrom)
            {
                await ReceiveRestAsync(payload, have, cancellationToken).ConfigureAwait(false);
            }

            return payload;
        }
        catch
        {
            payload.Dispose();
            throw;
        }
    }

    private async ValueTask ReceiveRestAsync(PooledBuffer payload, int have, CancellationToken cancellationToken)
    {
        BlockSummer summer = new(payload.Length);
        summer.Take(payload.Writable.Span[..have]);
        payload.Arrived(have);
        for (int piece = -1; have < payload.Length;)
        {
            int wanted = Math.Min(payload.Length - have, SummedAtOnce);
            if (piece != have / SummedAtOnce)
            {
                // Over TLS a receive may return with a single byte. That is no progress.
                piece = have / SummedAtOnce;
                Volatile.Write(ref _awaited, ++_pieces);
            }

            int received = await channel.ReceiveBulkAsync(payload.Writable.Slice(have, wanted), cancellationToken).ConfigureAwait(false);
            have += received > 0 ? received : throw new FrameFormatException("the stream ends within a frame");
            payload.Arrived(received);
            summer.Take(payload.Writable.Span[..have]);
        }

        Volatile.Write(ref _awaited, 0);
        payload.KnowSums(summer.Sums);
    }

    /// <summary>Moves the part of the payload that is in the receive buffer to its own buffer.</summary>
    private int CopyFromBuffer(FramePrelude prelude, PooledBuffer payload)
    {
        int at = _start + FramePrelude.Bytes + prelude.HeaderLength;
        int there = Math.Min(_end - at, payload.Length);
        _buffer.AsSpan(at, there).CopyTo(payload.Writable.Span);
        _uncounted = (_uncounted.Frames + 1, _uncounted.Payload + payload.Length, _uncounted.Copied + there);
        if (payload.Length >= DirectFrom)
        {
            // This closes the gap in the receive buffer, so that the next frame follows the header.
            _buffer.AsSpan(at + there, _end - at - there).CopyTo(_buffer.AsSpan(at));
            _end -= there;
        }

        return there;
    }

    /// <summary>Receives until <paramref name="count"/> bytes are in the buffer. False: the stream ends before.</summary>
    private ValueTask<bool> FillAsync(int count, CancellationToken cancellationToken) =>
        _end - _start >= count ? ValueTask.FromResult(true) : FillSlowAsync(count, cancellationToken);

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<bool> FillSlowAsync(int count, CancellationToken cancellationToken)
    {
        DataPlaneCounters.CountReceived(_uncounted.Frames, _uncounted.Payload, _uncounted.Copied);
        _uncounted = default;
        while (_end - _start < count)
        {
            MakeRoom(count);
            int received = await channel.ReceiveAsync(_buffer.AsMemory(_end), cancellationToken).ConfigureAwait(false);
            if (received == 0)
            {
                return false;
            }

            _end += received;
        }

        return true;
    }

    private void MakeRoom(int count)
    {
        // A buffer that was filled to its end is too small for the traffic, or for this frame. So it grows with the bytes that really come,
        // and not by what a sender has announced. Idle connections keep a small one.
        int there = _end - _start;
        bool isFull = _end == _buffer.Length && there > 0 && (_buffer.Length < BufferBytesMax || there == _buffer.Length);
        int size = isFull ? _buffer.Length * 2 : count <= BufferBytesMax ? Math.Min(_buffer.Length, BufferBytesMax) : _buffer.Length;
        if (size != _buffer.Length && TryResize(size, isNeeded: there == _buffer.Length))
        {
            byte[] other = ArrayPool<byte>.Shared.Rent(size);
            _buffer.AsSpan(_start, there).CopyTo(other);
            ArrayPool<byte>.Shared.Return(_buffer);
            _buffer = other;
        }
        else
        {
            _buffer.AsSpan(_start, there).CopyTo(_buffer);
        }

        _end = there;
        _start = 0;
    }

    /// <summary>A client could otherwise take all memory, by sending most of a large header on each of many connections.</summary>
    private bool TryResize(int size, bool isNeeded)
    {
        if (Budget is not { } share)
        {
            return true;
        }

        if (share.TryResizeBuffer(size - FirstBufferBytes - _grown, isNeeded))
        {
            _grown = size - FirstBufferBytes;
            return true;
        }

        return isNeeded ? throw new FrameFormatException("the client's connections hold too many large headers at once") : false;
    }
}
