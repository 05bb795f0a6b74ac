using System.Buffers;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>
/// Reads frames from a channel. Many small frames are parsed from one receive buffer, so a single system call serves
/// all of them. The payload of a large frame is received directly into the pooled buffer that is passed to the store.
/// </summary>
internal sealed class FrameReader(IByteChannel channel) : IDisposable
{
    private const int InitialBufferBytes = 16 << 10;
    private const int MaxBufferBytes = 256 << 10;

    /// <summary>Payloads of this size or larger bypass the receive buffer.</summary>
    private const int MinDirectReceiveBytes = 16 << 10;

    /// <summary>
    /// A payload is received in chunks of this size, so that they are still in the CPU's L2 cache when they are
    /// checksummed.
    /// </summary>
    private const int ChunkBytes = 512 << 10;

    private const int MinCountedHeaderBytes = 4 << 10;

    private byte[] _buffer = ArrayPool<byte>.Shared.Rent(InitialBufferBytes);
    private int _start;
    private int _end;

    /// <summary>The buffer growth that has been charged to <see cref="Budget"/>.</summary>
    private int _grownBytes;
    private long _chunkCount;
    private long _currentChunk;

    /// <summary>The frames, payload bytes and copied bytes that have not yet been added to the counters.</summary>
    private (int Frames, long Payload, long Copied) _uncounted;

    public int MaxHeader { get; set; } = FramePreamble.MaxHeaderBytes;

    public int MaxPayload { get; set; } = FramePreamble.MaxPayloadBytes;

    /// <summary>
    /// The memory budget for requests and their replies, or null if the sender enforces its own limit.
    /// </summary>
    public ClientReceiveBudget? Budget { get; set; }

    /// <summary>
    /// Whether the peer has any capabilities. Checked before the payload of a large request is received.
    /// </summary>
    public Func<bool> HasCapabilities { get; set; } = static () => true;

    /// <summary>
    /// The sequence number of the chunk that the reader is waiting for. It is 0 if the reader is not waiting for a
    /// chunk, or if no other request is waiting for budget. Thread-safe.
    /// </summary>
    public long PendingChunk => Budget is { HasWaiters: true } ? Volatile.Read(ref _currentChunk) : 0;

    /// <summary>Reads the next frame. Returns null if the peer closed the stream cleanly.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<(Frame Frame, PooledBuffer Payload)?> ReadAsync(CancellationToken cancellationToken)
    {
        if (!await FillBufferAsync(FramePreamble.Bytes, cancellationToken).ConfigureAwait(false))
        {
            return _end == _start
                ? null
                : throw new FrameFormatException("unexpected end of stream in the middle of a frame");
        }

        FramePreamble preamble = FramePreamble.Read(_buffer.AsSpan(_start), MaxHeader, MaxPayload);
        int inBuffer =
            FramePreamble.Bytes
            + preamble.HeaderLength
            + (preamble.PayloadLength < MinDirectReceiveBytes ? preamble.PayloadLength : 0);
        if (!await FillBufferAsync(inBuffer, cancellationToken).ConfigureAwait(false))
        {
            throw new FrameFormatException("unexpected end of stream in the middle of a frame");
        }

        VerifyHeader(preamble);
        if (
            Budget is not null
            && preamble.PayloadLength >= MinDirectReceiveBytes
            && (preamble.PayloadLength > ObjectLimits.MaxOperationBytes || !HasCapabilities())
        )
        {
            // The rejection holds a request slot until it is sent. Otherwise a client that reads no replies could queue
            // them without limit.
            Frame request = await DiscardPayloadAsync(preamble, cancellationToken).ConfigureAwait(false);
            await Budget.AcquireAsync(0, 0, cancellationToken).ConfigureAwait(false);
            return (request, BufferPool.Shared.Rent(0, Budget));
        }

        PooledBuffer payload = await ReceivePayloadAsync(preamble, cancellationToken).ConfigureAwait(false);
        try
        {
            return (Decode(preamble, payload), payload);
        }
        catch
        {
            payload.Dispose();
            throw;
        }
    }

    /// <summary>Reads the next frame without waiting, if it is completely buffered.</summary>
    public bool TryReadBuffered([NotNullWhen(true)] out Frame? frame, [NotNullWhen(true)] out PooledBuffer? payload)
    {
        frame = null;
        payload = null;
        if (_end - _start < FramePreamble.Bytes)
        {
            return false;
        }

        FramePreamble preamble = FramePreamble.Read(_buffer.AsSpan(_start), MaxHeader, MaxPayload);
        if (
            preamble.PayloadLength >= MinDirectReceiveBytes
            || _end - _start < FramePreamble.Bytes + preamble.HeaderLength + preamble.PayloadLength
        )
        {
            return false;
        }

        VerifyHeader(preamble);
        if (Budget is { } budget && !budget.TryAcquire(preamble.PayloadLength))
        {
            return false;
        }

        payload = BufferPool.Shared.Rent(preamble.PayloadLength, Budget);
        CopyFromBuffer(preamble, payload);
        try
        {
            frame = Decode(preamble, payload);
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
            BufferRelease.ReturnToSharedPool(buffer);
            Budget?.TryResizeBuffer(-_grownBytes, isNeeded: false);
        }
    }

    /// <summary>Reads exactly this many bytes, before the first frame.</summary>
    public async ValueTask<byte[]?> ReadRawAsync(int count, CancellationToken cancellationToken)
    {
        if (!await FillBufferAsync(count, cancellationToken).ConfigureAwait(false))
        {
            return null;
        }

        byte[] bytes = _buffer.AsSpan(_start, count).ToArray();
        _start += count;
        return bytes;
    }

    private void VerifyHeader(FramePreamble preamble) =>
        preamble.VerifyHeader(
            _buffer.AsSpan(_start),
            _buffer.AsSpan(_start + FramePreamble.Bytes, preamble.HeaderLength)
        );

    private Frame Decode(FramePreamble preamble, PooledBuffer payload)
    {
        preamble.VerifyPayload(payload.Memory);
        Frame frame = FrameDecoder.Decode(
            _buffer.AsSpan(_start + FramePreamble.Bytes, preamble.HeaderLength),
            payload.Memory
        );
        _start +=
            FramePreamble.Bytes
            + preamble.HeaderLength
            + (preamble.PayloadLength < MinDirectReceiveBytes ? preamble.PayloadLength : 0);
        if (frame is OsdOpFrame request)
        {
            // Reserve before the next request is admitted. Names and keys take twice as much memory as strings, which
            // is not worth counting for most requests.
            int text = preamble.HeaderLength > MinCountedHeaderBytes ? 2 * preamble.HeaderLength : 0;
            payload.ReserveForReply(text + ReplySizeEstimator.Estimate(request.Op.Steps));
        }

        return frame;
    }

    /// <summary>Reads a request that will not be executed and discards its payload.</summary>
    private async ValueTask<Frame> DiscardPayloadAsync(FramePreamble preamble, CancellationToken cancellationToken)
    {
        (RequestId id, Epoch mapEpoch) = FrameDecoder.ReadRequestId(
            _buffer.AsSpan(_start + FramePreamble.Bytes, preamble.HeaderLength)
        );
        DiscardedOpFrame request = new(id, mapEpoch, preamble.PayloadLength);
        _start += FramePreamble.Bytes + preamble.HeaderLength;
        for (int left = preamble.PayloadLength; left > 0; )
        {
            if (!await FillBufferAsync(1, cancellationToken).ConfigureAwait(false))
            {
                throw new FrameFormatException("unexpected end of stream in the middle of a frame");
            }

            int available = Math.Min(_end - _start, left);
            _start += available;
            left -= available;
        }

        return request;
    }

    private ValueTask<PooledBuffer> ReceivePayloadAsync(FramePreamble preamble, CancellationToken cancellationToken)
    {
        if (Budget is null && preamble.PayloadLength < MinDirectReceiveBytes)
        {
            PooledBuffer payload = BufferPool.Shared.Rent(preamble.PayloadLength, null);
            CopyFromBuffer(preamble, payload);
            return ValueTask.FromResult(payload);
        }

        return ReceivePayloadSlowAsync(preamble, cancellationToken);
    }

    private async ValueTask<PooledBuffer> ReceivePayloadSlowAsync(
        FramePreamble preamble,
        CancellationToken cancellationToken
    )
    {
        int pendingBytes = preamble.PayloadLength < MinDirectReceiveBytes ? 0 : preamble.PayloadLength;
        if (Budget is { } budget && !budget.TryAcquire(preamble.PayloadLength, pendingBytes))
        {
            await budget.AcquireAsync(preamble.PayloadLength, pendingBytes, cancellationToken).ConfigureAwait(false);
            if (channel.HasHungUp)
            {
                // The client disconnected in the meantime and has resent this request over another connection. That
                // copy may have been executed so long ago that it would no longer be detected as a duplicate.
                budget.Release(preamble.PayloadLength, pendingBytes);
                throw new IOException("the connection was closed while a request was waiting for memory");
            }
        }

        PooledBuffer payload = BufferPool.Shared.Rent(preamble.PayloadLength, Budget, pendingBytes);
        try
        {
            int filled = CopyFromBuffer(preamble, payload);
            if (payload.Length >= MinDirectReceiveBytes)
            {
                await ReceiveRemainderAsync(payload, filled, cancellationToken).ConfigureAwait(false);
            }

            return payload;
        }
        catch
        {
            payload.Dispose();
            throw;
        }
    }

    private async ValueTask ReceiveRemainderAsync(PooledBuffer payload, int filled, CancellationToken cancellationToken)
    {
        BlockChecksummer checksummer = new(payload.Length);
        checksummer.Update(payload.Writable.Span[..filled]);
        payload.RecordReceived(filled);
        for (int chunk = -1; filled < payload.Length; )
        {
            int wanted = Math.Min(payload.Length - filled, ChunkBytes);
            if (chunk != filled / ChunkBytes)
            {
                // Over TLS, a receive may return a single byte. That does not count as progress.
                chunk = filled / ChunkBytes;
                Volatile.Write(ref _currentChunk, ++_chunkCount);
            }

            int received = await channel
                .ReceiveBulkAsync(payload.Writable.Slice(filled, wanted), cancellationToken)
                .ConfigureAwait(false);
            filled +=
                received > 0
                    ? received
                    : throw new FrameFormatException("unexpected end of stream in the middle of a frame");
            payload.RecordReceived(received);
            checksummer.Update(payload.Writable.Span[..filled]);
        }

        Volatile.Write(ref _currentChunk, 0);
        payload.SetChecksums(checksummer.Checksums);
    }

    /// <summary>Moves the part of the payload that is in the receive buffer to its own buffer.</summary>
    private int CopyFromBuffer(FramePreamble preamble, PooledBuffer payload)
    {
        int at = _start + FramePreamble.Bytes + preamble.HeaderLength;
        int available = Math.Min(_end - at, payload.Length);
        _buffer.AsSpan(at, available).CopyTo(payload.Writable.Span);
        _uncounted = (_uncounted.Frames + 1, _uncounted.Payload + payload.Length, _uncounted.Copied + available);
        if (payload.Length >= MinDirectReceiveBytes)
        {
            // Close the gap in the receive buffer, so that the next frame follows the header.
            _buffer.AsSpan(at + available, _end - at - available).CopyTo(_buffer.AsSpan(at));
            _end -= available;
        }

        return available;
    }

    /// <summary>
    /// Receives until <paramref name="count"/> bytes are buffered. Returns false if the stream ends first.
    /// </summary>
    private ValueTask<bool> FillBufferAsync(int count, CancellationToken cancellationToken) =>
        _end - _start >= count ? ValueTask.FromResult(true) : FillBufferSlowAsync(count, cancellationToken);

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<bool> FillBufferSlowAsync(int count, CancellationToken cancellationToken)
    {
        DataPlaneCounters.RecordFramesReceived(_uncounted.Frames, _uncounted.Payload, _uncounted.Copied);
        _uncounted = default;
        while (_end - _start < count)
        {
            CompactOrResize(count);
            int received = await channel.ReceiveAsync(_buffer.AsMemory(_end), cancellationToken).ConfigureAwait(false);
            if (received == 0)
            {
                return false;
            }

            _end += received;
        }

        return true;
    }

    private void CompactOrResize(int count)
    {
        // A buffer that was filled completely is too small for the traffic or for this frame. It grows with the bytes
        // that actually arrive, not with the length that a sender announces, so idle connections keep a small buffer.
        int available = _end - _start;
        bool isFull =
            _end == _buffer.Length && available > 0 && (_buffer.Length < MaxBufferBytes || available == _buffer.Length);
        int size =
            isFull ? _buffer.Length * 2
            : count <= MaxBufferBytes ? Math.Min(_buffer.Length, MaxBufferBytes)
            : _buffer.Length;
        if (size != _buffer.Length && TryChargeBufferResize(size, isNeeded: available == _buffer.Length))
        {
            byte[] other = ArrayPool<byte>.Shared.Rent(size);
            _buffer.AsSpan(_start, available).CopyTo(other);
            BufferRelease.ReturnToSharedPool(_buffer);
            _buffer = other;
        }
        else
        {
            _buffer.AsSpan(_start, available).CopyTo(_buffer);
        }

        _end = available;
        _start = 0;
    }

    /// <summary>
    /// Charges a buffer resize to the client's budget. Otherwise a client could exhaust memory by sending most of a
    /// large header on each of many connections.
    /// </summary>
    private bool TryChargeBufferResize(int size, bool isNeeded)
    {
        if (Budget is not { } share)
        {
            return true;
        }

        if (share.TryResizeBuffer(size - InitialBufferBytes - _grownBytes, isNeeded))
        {
            _grownBytes = size - InitialBufferBytes;
            return true;
        }

        return isNeeded
            ? throw new FrameFormatException("the client has too many large frame headers in flight")
            : false;
    }
}
