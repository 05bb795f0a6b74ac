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
/// <remarks>
/// The unread bytes of the receive buffer are those from <see cref="_start"/> to <see cref="_end"/>. A frame's preamble
/// and header stay at <see cref="_start"/> until its payload has arrived and the frame has been decoded.
/// </remarks>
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

    /// <summary>The names and keys in a request's header count against the budget only above this size.</summary>
    private const int MinCountedHeaderBytes = 4 << 10;

    private byte[] _buffer = ArrayPool<byte>.Shared.Rent(InitialBufferBytes);
    private int _start;
    private int _end;

    /// <summary>The buffer growth that has been charged to <see cref="Budget"/>.</summary>
    private int _chargedGrowthBytes;
    private long _chunkCount;

    /// <summary>The sequence number of the payload chunk that is being received, or 0 if there is none.</summary>
    private long _currentChunk;

    /// <summary>The traffic that has not yet been added to <see cref="DataPlaneCounters"/>.</summary>
    private TrafficCounts _uncounted;

    public int MaxHeader { get; set; } = FramePreamble.MaxHeaderBytes;

    public int MaxPayload { get; set; } = FramePreamble.MaxPayloadBytes;

    /// <summary>
    /// The memory budget for the peer's frames and their replies, or null if this side has opened the connection.
    /// </summary>
    public ClientReceiveBudget? Budget { get; set; }

    /// <summary>
    /// The budget for an OSD's frames without a payload, or null if the peer is not an OSD. These are heartbeats, which
    /// must not wait for memory that PG messages hold, because this OSD would be reported as down.
    /// </summary>
    public ClientReceiveBudget? HeartbeatBudget { get; set; }

    /// <summary>
    /// Whether the peer has any capabilities. Checked before the payload of a large request is received.
    /// </summary>
    public Func<bool> HasCapabilities { get; set; } = static () => true;

    /// <summary>
    /// The sequence number of the chunk that the reader is waiting for. It is 0 if the reader is not waiting for a
    /// chunk, or if no other request is waiting for budget. Thread-safe.
    /// </summary>
    public long PendingChunk => Budget is { HasWaiters: true } ? Volatile.Read(ref _currentChunk) : 0;

    private int BufferedBytes => _end - _start;

    private bool IsPeerOsd => HeartbeatBudget is not null;

    /// <summary>
    /// Reads the next frame: a fixed-size preamble with the lengths, then the header, then the payload. Returns null if
    /// the peer closed the stream cleanly.
    /// </summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<(Frame Frame, PooledBuffer Payload)?> ReadAsync(CancellationToken cancellationToken)
    {
        bool hasPreamble = await FillBufferAsync(FramePreamble.Bytes, cancellationToken).ConfigureAwait(false);
        if (!hasPreamble)
        {
            // The stream may end only between frames.
            if (BufferedBytes > 0)
            {
                throw CreateTruncatedFrameException();
            }

            return null;
        }

        // The header, and the payload if it is small, are received into the buffer.
        FramePreamble preamble = FramePreamble.Read(_buffer.AsSpan(_start), MaxHeader, MaxPayload);
        bool hasFrame = await FillBufferAsync(GetBytesInBuffer(preamble), cancellationToken).ConfigureAwait(false);
        if (!hasFrame)
        {
            throw CreateTruncatedFrameException();
        }

        VerifyHeader(preamble);

        // If a client's request is too large or unauthorized, its payload is skipped, and a placeholder is returned for
        // the handler to reject.
        if (Budget is not null && MustDiscardPayload(preamble))
        {
            Frame request = await DiscardPayloadAsync(preamble, cancellationToken).ConfigureAwait(false);

            // The rejection holds one of the client's request slots until it is sent. Otherwise a client that reads no
            // replies could queue them without limit. Disposing the empty buffer releases the slot.
            await Budget.AcquireAsync(bytes: 0, pendingBytes: 0, cancellationToken).ConfigureAwait(false);
            return (request, BufferPool.Shared.Rent(length: 0, Budget));
        }

        PooledBuffer payload = await ReceivePayloadAsync(preamble, cancellationToken).ConfigureAwait(false);
        return (DecodeOrDisposePayload(preamble, payload), payload);
    }

    /// <summary>Reads the next frame without waiting.</summary>
    /// <returns>
    /// False if the frame is not completely buffered, has a large payload, or must wait for memory budget. Nothing is
    /// consumed in that case.
    /// </returns>
    public bool TryReadBuffered([NotNullWhen(true)] out Frame? frame, [NotNullWhen(true)] out PooledBuffer? payload)
    {
        frame = null;
        payload = null;
        if (BufferedBytes < FramePreamble.Bytes)
        {
            return false;
        }

        FramePreamble preamble = FramePreamble.Read(_buffer.AsSpan(_start), MaxHeader, MaxPayload);
        if (HasLargePayload(preamble) || BufferedBytes < GetBytesInBuffer(preamble))
        {
            return false;
        }

        VerifyHeader(preamble);
        ClientReceiveBudget? budget = GetBudget(preamble);
        if (budget is not null && !budget.TryAcquire(preamble.PayloadLength))
        {
            return false;
        }

        payload = BufferPool.Shared.Rent(preamble.PayloadLength, budget);
        MoveBufferedPayload(preamble, payload);
        frame = DecodeOrDisposePayload(preamble, payload);
        return true;
    }

    public void Dispose()
    {
        byte[] buffer = Interlocked.Exchange(ref _buffer, []);
        if (buffer.Length > 0)
        {
            BufferRelease.ReturnToSharedPool(buffer);
            Budget?.TryResizeBuffer(-_chargedGrowthBytes, isNeeded: false);
        }
    }

    /// <summary>Reads exactly this many bytes, before the first frame. Returns null if the stream ends.</summary>
    public async ValueTask<byte[]?> ReadRawAsync(int count, CancellationToken cancellationToken)
    {
        bool hasBytes = await FillBufferAsync(count, cancellationToken).ConfigureAwait(false);
        if (!hasBytes)
        {
            return null;
        }

        byte[] bytes = _buffer.AsSpan(_start, count).ToArray();
        _start += count;
        return bytes;
    }

    private static FrameFormatException CreateTruncatedFrameException() =>
        new("unexpected end of stream in the middle of a frame");

    /// <summary>Whether the frame's payload bypasses the receive buffer.</summary>
    private static bool HasLargePayload(FramePreamble preamble) => preamble.PayloadLength >= MinDirectReceiveBytes;

    /// <summary>Returns how much of the receive buffer a frame takes. A large payload does not count.</summary>
    private static int GetBytesInBuffer(FramePreamble preamble)
    {
        int payloadBytes = HasLargePayload(preamble) ? 0 : preamble.PayloadLength;
        return FramePreamble.Bytes + preamble.HeaderLength + payloadBytes;
    }

    private ReadOnlySpan<byte> GetHeader(FramePreamble preamble) =>
        _buffer.AsSpan(_start + FramePreamble.Bytes, preamble.HeaderLength);

    private void VerifyHeader(FramePreamble preamble) =>
        preamble.VerifyHeader(_buffer.AsSpan(_start), GetHeader(preamble));

    private ClientReceiveBudget? GetBudget(FramePreamble preamble) =>
        IsPeerOsd && preamble.PayloadLength == 0 ? HeartbeatBudget : Budget;

    /// <summary>Whether a client's request is rejected without reserving memory for its payload.</summary>
    private bool MustDiscardPayload(FramePreamble preamble)
    {
        if (IsPeerOsd || !HasLargePayload(preamble))
        {
            return false;
        }

        return preamble.PayloadLength > ObjectLimits.MaxOperationBytes || !HasCapabilities();
    }

    /// <summary>Decodes a frame. If that fails, the payload is disposed, because no handler will receive it.</summary>
    private Frame DecodeOrDisposePayload(FramePreamble preamble, PooledBuffer payload)
    {
        try
        {
            return Decode(preamble, payload);
        }
        catch
        {
            payload.Dispose();
            throw;
        }
    }

    /// <summary>Verifies the payload, decodes the frame, and removes it from the receive buffer.</summary>
    private Frame Decode(FramePreamble preamble, PooledBuffer payload)
    {
        preamble.VerifyPayload(payload.Memory);
        Frame frame = FrameDecoder.Decode(GetHeader(preamble), payload.Memory);
        _start += GetBytesInBuffer(preamble);

        if (frame is OsdOpFrame request)
        {
            // Memory for the reply is reserved before the next request is admitted. Names and keys take twice as much
            // memory once they are strings, which is not worth counting for most requests.
            int textBytes = preamble.HeaderLength > MinCountedHeaderBytes ? 2 * preamble.HeaderLength : 0;
            payload.ReserveForReply(textBytes + ReplySizeEstimator.Estimate(request.Op.Steps));
        }

        return frame;
    }

    /// <summary>Reads a request that will not be executed and discards its payload.</summary>
    private async ValueTask<Frame> DiscardPayloadAsync(FramePreamble preamble, CancellationToken cancellationToken)
    {
        (RequestId id, Epoch mapEpoch) = FrameDecoder.ReadRequestId(GetHeader(preamble));
        DiscardedOpFrame request = new(id, mapEpoch, preamble.PayloadLength);
        _start += FramePreamble.Bytes + preamble.HeaderLength;

        int remainingBytes = preamble.PayloadLength;
        while (remainingBytes > 0)
        {
            bool hasBytes = await FillBufferAsync(1, cancellationToken).ConfigureAwait(false);
            if (!hasBytes)
            {
                throw CreateTruncatedFrameException();
            }

            int discarded = Math.Min(BufferedBytes, remainingBytes);
            _start += discarded;
            remainingBytes -= discarded;
        }

        return request;
    }

    /// <summary>Reserves any budget that the payload needs, and returns the payload in a buffer of its own.</summary>
    private ValueTask<PooledBuffer> ReceivePayloadAsync(FramePreamble preamble, CancellationToken cancellationToken)
    {
        if (Budget is null && !HasLargePayload(preamble))
        {
            PooledBuffer payload = BufferPool.Shared.Rent(preamble.PayloadLength, share: null);
            MoveBufferedPayload(preamble, payload);
            return ValueTask.FromResult(payload);
        }

        return ReceivePayloadSlowAsync(preamble, cancellationToken);
    }

    /// <summary>
    /// Waits for the sender's memory budget, if it has one, and then receives the payload into a buffer of its own.
    /// </summary>
    private async ValueTask<PooledBuffer> ReceivePayloadSlowAsync(
        FramePreamble preamble,
        CancellationToken cancellationToken
    )
    {
        // The whole payload is reserved from the budget. A small one is already in the receive buffer, whereas a large
        // one has yet to arrive, so it also counts as pending.
        int pendingBytes = HasLargePayload(preamble) ? preamble.PayloadLength : 0;
        ClientReceiveBudget? budget = GetBudget(preamble);
        if (budget is not null && !budget.TryAcquire(preamble.PayloadLength, pendingBytes))
        {
            await budget.AcquireAsync(preamble.PayloadLength, pendingBytes, cancellationToken).ConfigureAwait(false);
            if (channel.HasHungUp)
            {
                // The client disconnected during the wait, and may have resent the request on another connection. If
                // that copy ran long ago, this one would not be recognized as a duplicate and would run again.
                budget.Release(preamble.PayloadLength, pendingBytes);
                throw new IOException("the connection was closed while a request was waiting for memory");
            }
        }

        // The buffer takes over the reservation, and releases it when it is disposed.
        PooledBuffer payload = BufferPool.Shared.Rent(preamble.PayloadLength, budget, pendingBytes);
        try
        {
            int filledBytes = MoveBufferedPayload(preamble, payload);
            if (HasLargePayload(preamble))
            {
                await ReceiveRemainderAsync(payload, filledBytes, cancellationToken).ConfigureAwait(false);
            }

            return payload;
        }
        catch
        {
            payload.Dispose();
            throw;
        }
    }

    /// <summary>
    /// Receives the rest of a large payload directly into its buffer, and computes its block checksums. The first
    /// <paramref name="filledBytes"/> bytes are already there.
    /// </summary>
    private async ValueTask ReceiveRemainderAsync(
        PooledBuffer payload,
        int filledBytes,
        CancellationToken cancellationToken
    )
    {
        // The checksummer takes everything received so far and skips what it has seen. RecordReceived takes new bytes
        // only.
        BlockChecksummer checksummer = new(payload.Length);
        checksummer.Update(payload.Writable.Span[..filledBytes]);
        payload.RecordReceived(filledBytes);

        int? previousChunk = null;
        while (filledBytes < payload.Length)
        {
            // Progress is reported once per ChunkBytes, not per receive, because over TLS a receive may return a single
            // byte.
            int chunk = filledBytes / ChunkBytes;
            if (chunk != previousChunk)
            {
                previousChunk = chunk;
                ReportProgressToStallDetector();
            }

            int wanted = Math.Min(payload.Length - filledBytes, ChunkBytes);
            Memory<byte> destination = payload.Writable.Slice(filledBytes, wanted);
            int received = await channel.ReceiveBulkAsync(destination, cancellationToken).ConfigureAwait(false);
            if (received <= 0)
            {
                throw CreateTruncatedFrameException();
            }

            filledBytes += received;
            payload.RecordReceived(received);
            checksummer.Update(payload.Writable.Span[..filledBytes]);
        }

        ReportCompletionToStallDetector();
        payload.SetChecksums(checksummer.Checksums);
    }

    /// <summary>Publishes a new chunk number. The listener detects a stalled client by watching that number.</summary>
    private void ReportProgressToStallDetector()
    {
        _chunkCount++;
        Volatile.Write(ref _currentChunk, _chunkCount);
    }

    /// <summary>Records that no chunk is awaited any longer.</summary>
    private void ReportCompletionToStallDetector() => Volatile.Write(ref _currentChunk, 0);

    /// <summary>Moves the part of the payload that is in the receive buffer to its own buffer.</summary>
    /// <returns>The number of bytes moved.</returns>
    private int MoveBufferedPayload(FramePreamble preamble, PooledBuffer payload)
    {
        int payloadStart = _start + FramePreamble.Bytes + preamble.HeaderLength;
        int copiedBytes = Math.Min(_end - payloadStart, payload.Length);
        _buffer.AsSpan(payloadStart, copiedBytes).CopyTo(payload.Writable.Span);

        _uncounted.Frames++;
        _uncounted.PayloadBytes += payload.Length;
        _uncounted.CopiedBytes += copiedBytes;

        if (HasLargePayload(preamble))
        {
            // Only a small payload stays in the receive buffer. After a large one, the next frame follows the header.
            RemoveFromBuffer(payloadStart, copiedBytes);
        }

        return copiedBytes;
    }

    /// <summary>Removes a range from the receive buffer by moving the bytes after it down.</summary>
    private void RemoveFromBuffer(int start, int length)
    {
        int rangeEnd = start + length;
        Span<byte> following = _buffer.AsSpan(rangeEnd, _end - rangeEnd);
        following.CopyTo(_buffer.AsSpan(start));
        _end -= length;
    }

    /// <summary>
    /// Receives until <paramref name="count"/> bytes are buffered. Returns false if the stream ends first.
    /// </summary>
    private ValueTask<bool> FillBufferAsync(int count, CancellationToken cancellationToken) =>
        BufferedBytes >= count ? ValueTask.FromResult(true) : FillBufferSlowAsync(count, cancellationToken);

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<bool> FillBufferSlowAsync(int count, CancellationToken cancellationToken)
    {
        DataPlaneCounters.RecordFramesReceived(_uncounted.Frames, _uncounted.PayloadBytes, _uncounted.CopiedBytes);
        _uncounted = default;

        while (BufferedBytes < count)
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

    /// <summary>
    /// Moves the unread bytes to the start of the buffer, or to a new buffer if its size should change.
    /// </summary>
    private void CompactOrResize(int count)
    {
        int unreadBytes = BufferedBytes;
        int size = ChooseBufferSize(count);
        bool mustGrow = unreadBytes == _buffer.Length;
        if (size != _buffer.Length && TryChargeBufferResize(size, isNeeded: mustGrow))
        {
            byte[] resized = ArrayPool<byte>.Shared.Rent(size);
            _buffer.AsSpan(_start, unreadBytes).CopyTo(resized);
            BufferRelease.ReturnToSharedPool(_buffer);
            _buffer = resized;
        }
        else
        {
            _buffer.AsSpan(_start, unreadBytes).CopyTo(_buffer);
        }

        _end = unreadBytes;
        _start = 0;
    }

    /// <summary>Returns the size that the buffer should have while <paramref name="count"/> bytes are needed.</summary>
    private int ChooseBufferSize(int count)
    {
        // A buffer that was filled completely is too small for the traffic or for this frame. It grows with the bytes
        // that actually arrive, not with the length that a sender announces, so idle connections keep a small buffer.
        bool wasFilled = _end == _buffer.Length && BufferedBytes > 0;
        bool mayGrow = _buffer.Length < MaxBufferBytes || BufferedBytes == _buffer.Length;
        if (wasFilled && mayGrow)
        {
            return _buffer.Length * 2;
        }

        // A buffer stays above the usual maximum only as long as a frame needs that much.
        if (count <= MaxBufferBytes)
        {
            return Math.Min(_buffer.Length, MaxBufferBytes);
        }

        return _buffer.Length;
    }

    /// <summary>
    /// Charges a buffer resize to the client's budget. Otherwise a client could exhaust memory by sending most of a
    /// large header on each of many connections.
    /// </summary>
    /// <param name="size">The new size of the receive buffer.</param>
    /// <param name="isNeeded">Whether the current frame would not fit without the resize.</param>
    /// <returns>False if the buffer must keep its size. If the frame would then not fit, this throws instead.</returns>
    private bool TryChargeBufferResize(int size, bool isNeeded)
    {
        if (Budget is null)
        {
            return true;
        }

        // Only growth beyond the initial size is charged, and part of that may have been charged already.
        int grownBytes = size - InitialBufferBytes;
        if (Budget.TryResizeBuffer(grownBytes - _chargedGrowthBytes, isNeeded))
        {
            _chargedGrowthBytes = grownBytes;
            return true;
        }

        if (isNeeded)
        {
            throw new FrameFormatException("the client has too many large frame headers in flight")
            {
                IsOverLimit = true,
            };
        }

        return false;
    }

    private struct TrafficCounts
    {
        public int Frames { get; set; }

        public long PayloadBytes { get; set; }

        public long CopiedBytes { get; set; }
    }
}
