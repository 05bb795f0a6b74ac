using System.Buffers;
using System.Runtime.InteropServices;
using Cairn.Common;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Objects;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>
/// Sends batches of frames. Small payloads are copied after their headers into one staging buffer. Large payloads are
/// sent in place.
/// </summary>
/// <remarks>
/// A batch with large payloads is sent with vectored I/O, as a list of parts in which segments of the staging buffer
/// alternate with those payloads.
/// </remarks>
internal sealed class FrameWriter(IByteChannel channel)
{
    private const int StageBytes = 256 << 10;

    /// <summary>Payloads of this size or larger are sent in place.</summary>
    private const int MinZeroCopyBytes = 16 << 10;
    private const int MaxParts = 64;

    private readonly ProtoWriter _header = new();

    /// <summary>The payload of the last encoded frame.</summary>
    private readonly List<ReadOnlyMemory<byte>> _payloadParts = [];

    /// <summary>The parts of the next vectored send.</summary>
    private readonly List<ArraySegment<byte>> _partsToSend = [];
    private byte[] _stagingBuffer = [];
    private int _stagedBytes;

    /// <summary>The most that this batch has used of the staging buffer.</summary>
    private int _maxFlushedBytes;

    /// <summary>The offset of the first staged byte that is not in <see cref="_partsToSend"/> yet.</summary>
    private int _segmentStart;
    private uint _payloadCrc;
    private long _payloadBytes;
    private long _stagedPayloadBytes;

    /// <summary>Rents a staging buffer for one batch, so that idle connections use no memory for it.</summary>
    public void BeginBatch() => _stagingBuffer = ArrayPool<byte>.Shared.Rent(StageBytes);

    public void EndBatch()
    {
        BufferRelease.ReturnToSharedPool(_stagingBuffer, _maxFlushedBytes);
        _stagingBuffer = [];
        _maxFlushedBytes = 0;
        _payloadParts.Clear();
        _header.TrimExcess();
    }

    /// <summary>Returns the number of payload bytes written since the previous call.</summary>
    public long GetAndResetPayloadBytes() => ReadAndReset(ref _payloadBytes);

    /// <summary>Returns the number of payload bytes copied to the staging buffer since the previous call.</summary>
    public long GetAndResetCopiedBytes() => ReadAndReset(ref _stagedPayloadBytes);

    /// <summary>
    /// Encodes a frame, and copies it to the staging buffer if it is small and fits. A request whose owner has
    /// withdrawn its payload, for example after a cancellation, is dropped.
    /// </summary>
    /// <returns>
    /// True if the frame was added or dropped. False if <see cref="AddLargeFrameAsync"/> must be called to finish
    /// adding it.
    /// </returns>
    public bool TryAdd(Frame frame)
    {
        if (IsWithdrawn(frame))
        {
            return true;
        }

        int payloadLength = EncodeAndChecksum(frame);

        // The payload may have been withdrawn while it was read. If it is still valid now, the checksum covers the
        // right bytes, and the receiver rejects any that change later.
        Volatile.ReadBarrier();
        if (IsWithdrawn(frame))
        {
            return true;
        }

        return TryCopyEncodedFrame(payloadLength);
    }

    /// <summary>Copies the encoded frame to the staging buffer. Returns false if it is large or does not fit.</summary>
    private bool TryCopyEncodedFrame(int payloadLength)
    {
        int frameBytes = FramePreamble.Bytes + _header.Length + payloadLength;
        bool fitsInStagingBuffer = frameBytes <= _stagingBuffer.Length - _stagedBytes;
        if (payloadLength >= MinZeroCopyBytes || !fitsInStagingBuffer)
        {
            return false;
        }

        WriteHeader(payloadLength);
        foreach (ReadOnlyMemory<byte> part in _payloadParts)
        {
            CopyToStagingBuffer(part.Span);
        }

        return true;
    }

    /// <summary>
    /// Finishes adding the frame that <see cref="TryAdd"/> has encoded. The header and small parts of the payload are
    /// copied to the staging buffer, and large parts are sent without a copy. The batch is flushed whenever it is full.
    /// </summary>
    public async ValueTask AddLargeFrameAsync(CancellationToken cancellationToken)
    {
        int payloadLength = _payloadParts.Sum(static p => p.Length);

        // The header must be contiguous in the staging buffer, which is emptied or enlarged if necessary.
        int headerBytes = FramePreamble.Bytes + _header.Length;
        if (headerBytes > _stagingBuffer.Length - _stagedBytes)
        {
            await FlushAsync(cancellationToken).ConfigureAwait(false);
            EnsureStagingCapacity(headerBytes);
        }

        WriteHeader(payloadLength);
        foreach (ReadOnlyMemory<byte> part in _payloadParts)
        {
            // Data that is still on disk is either sent directly from its file or read into memory now.
            IDeferredData? dataOnDisk = ChecksummedMemory.GetDeferredData(part, out bool isEntireBuffer);
            if (dataOnDisk is not null)
            {
                if (isEntireBuffer && channel.SupportsSendFile)
                {
                    await SendFileAsync(dataOnDisk, cancellationToken).ConfigureAwait(false);
                    continue;
                }

                dataOnDisk.Read(); // This fills the memory that the part refers to.
            }

            // A part is copied if it is small, or if it is not in an array.
            if (part.Length < MinZeroCopyBytes || !MemoryMarshal.TryGetArray(part, out ArraySegment<byte> segment))
            {
                await CopyToStagingBufferAsync(part, cancellationToken).ConfigureAwait(false);
                continue;
            }

            // A large part is sent in place, after the bytes that were staged before it.
            CompleteStagedSegment();
            _partsToSend.Add(segment);
            if (_partsToSend.Count >= MaxParts)
            {
                await FlushAsync(cancellationToken).ConfigureAwait(false);
            }
        }
    }

    /// <summary>Replaces the staging buffer, which must be empty, if it is too small.</summary>
    private void EnsureStagingCapacity(int bytes)
    {
        if (bytes > _stagingBuffer.Length)
        {
            BufferRelease.ReturnToSharedPool(_stagingBuffer);
            _stagingBuffer = ArrayPool<byte>.Shared.Rent(bytes);
        }
    }

    /// <summary>Sends everything that has been added since the previous flush.</summary>
    public ValueTask FlushAsync(CancellationToken cancellationToken)
    {
        _maxFlushedBytes = Math.Max(_maxFlushedBytes, _stagedBytes);
        if (_partsToSend.Count > 0)
        {
            return FlushPartsAsync(cancellationToken);
        }

        int length = _stagedBytes;
        ResetStagingBuffer();
        if (length == 0)
        {
            return ValueTask.CompletedTask;
        }

        return channel.SendAsync(_stagingBuffer.AsMemory(0, length), cancellationToken);
    }

    private static bool IsWithdrawn(Frame frame) =>
        frame is OsdOpFrame request && request.PayloadOwner is { HasWithdrawnPayload: true };

    /// <summary>Encodes a frame's header, collects the parts of its payload, and computes their checksum.</summary>
    /// <returns>The length of the payload.</returns>
    private int EncodeAndChecksum(Frame frame)
    {
        _header.Clear();
        _payloadParts.Clear();
        frame.Encode(_header, _payloadParts);

        int payloadLength = 0;
        _payloadCrc = 0;
        foreach (ReadOnlyMemory<byte> part in _payloadParts)
        {
            payloadLength += part.Length;
            _payloadCrc = ChecksummedMemory.AppendCrc(_payloadCrc, part);
        }

        return payloadLength;
    }

    private async ValueTask SendFileAsync(IDeferredData bytes, CancellationToken cancellationToken)
    {
        await FlushAsync(cancellationToken).ConfigureAwait(false);
        foreach (FileRange range in bytes.Ranges)
        {
            await channel.SendAsync(range).ConfigureAwait(false);
        }
    }

    private async ValueTask CopyToStagingBufferAsync(ReadOnlyMemory<byte> part, CancellationToken cancellationToken)
    {
        while (part.Length > 0)
        {
            if (_stagedBytes == _stagingBuffer.Length)
            {
                await FlushAsync(cancellationToken).ConfigureAwait(false);
            }

            int length = Math.Min(part.Length, _stagingBuffer.Length - _stagedBytes);
            CopyToStagingBuffer(part.Span[..length]);
            part = part[length..];
        }
    }

    private void WriteHeader(int payloadLength)
    {
        _payloadBytes += payloadLength;
        FramePreamble.Write(_stagingBuffer.AsSpan(_stagedBytes), _header.Written, payloadLength, _payloadCrc);
        _stagedBytes += FramePreamble.Bytes + _header.Length;
    }

    private void CopyToStagingBuffer(ReadOnlySpan<byte> bytes)
    {
        bytes.CopyTo(_stagingBuffer.AsSpan(_stagedBytes));
        _stagedBytes += bytes.Length;
        _stagedPayloadBytes += bytes.Length;
    }

    private static long ReadAndReset(ref long count)
    {
        long previous = count;
        count = 0;
        return previous;
    }

    /// <summary>Adds the bytes that were staged since the previous part to the parts.</summary>
    private void CompleteStagedSegment()
    {
        if (_stagedBytes > _segmentStart)
        {
            _partsToSend.Add(new ArraySegment<byte>(_stagingBuffer, _segmentStart, _stagedBytes - _segmentStart));
            _segmentStart = _stagedBytes;
        }
    }

    private async ValueTask FlushPartsAsync(CancellationToken cancellationToken)
    {
        CompleteStagedSegment();
        await channel.SendAsync(_partsToSend, cancellationToken).ConfigureAwait(false);
        _partsToSend.Clear();
        ResetStagingBuffer();
    }

    private void ResetStagingBuffer()
    {
        _segmentStart = 0;
        _stagedBytes = 0;
    }
}
