using System.Buffers;
using System.Runtime.InteropServices;
using Cairn.Common;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Replies that are sent together. Small ones are copied into one buffer, and large ones are sent from their own
/// buffers.
/// </summary>
internal sealed class ReplyBatch
{
    private const int StageBytes = 64 << 10;

    /// <summary>From this size on, sending a separate segment costs less than copying.</summary>
    private const int MinZeroCopyBytes = 16 << 10;

    private static readonly byte[] Zeroes = new byte[256 << 10];

    /// <summary>The pooled staging buffers, into which small replies are copied.</summary>
    private readonly List<byte[]> _stagingBuffers = [];

    /// <summary>The owners of the buffers that are sent without a copy.</summary>
    private readonly List<IDisposable> _zeroCopyOwners = [];

    // The open segment is the part of the current staging buffer that is filled but not yet listed in Segments.
    private byte[] _currentStagingBuffer = [];
    private int _segmentStart;
    private int _segmentEnd;

    /// <summary>Everything that was added. It is complete after <see cref="SealSegment"/> is called.</summary>
    public List<ArraySegment<byte>> Segments { get; } = [];

    /// <summary>The number of requests that this batch answers.</summary>
    public int Requests { get; private set; }

    /// <summary>The share of the budget that those requests hold.</summary>
    public long RequestBytes { get; private set; }

    public bool IsEmpty => Segments.Count == 0 && _segmentEnd == _segmentStart;

    /// <summary>Copies bytes into the batch.</summary>
    public void Add(ReadOnlySpan<byte> bytes)
    {
        while (!bytes.IsEmpty)
        {
            if (_segmentEnd == _currentStagingBuffer.Length)
            {
                SealSegment();
                _currentStagingBuffer = ArrayPool<byte>.Shared.Rent(StageBytes);
                _stagingBuffers.Add(_currentStagingBuffer);
                _segmentStart = 0;
                _segmentEnd = 0;
            }

            int count = Math.Min(bytes.Length, _currentStagingBuffer.Length - _segmentEnd);
            bytes[..count].CopyTo(_currentStagingBuffer.AsSpan(_segmentEnd));
            _segmentEnd += count;
            bytes = bytes[count..];
        }
    }

    /// <summary>
    /// Adds data and takes ownership of its buffer, which is disposed once the data is sent or dropped.
    /// </summary>
    public void Add(ReadOnlyMemory<byte> data, IDisposable owner)
    {
        if (data.Length < MinZeroCopyBytes || !MemoryMarshal.TryGetArray(data, out ArraySegment<byte> segment))
        {
            Add(data.Span);
            owner.Dispose();
            return;
        }

        SealSegment();
        Segments.Add(segment);
        _zeroCopyOwners.Add(owner);
    }

    /// <summary>Adds the given number of zero bytes.</summary>
    public void AddZeroes(int count)
    {
        SealSegment();
        while (count > 0)
        {
            int length = Math.Min(count, Zeroes.Length);
            Segments.Add(new ArraySegment<byte>(Zeroes, 0, length));
            count -= length;
        }
    }

    /// <summary>Records that this batch answers one more request.</summary>
    /// <param name="bytes">The request's share of the budget.</param>
    public void RecordCompletedRequest(long bytes)
    {
        Requests++;
        RequestBytes += bytes;
    }

    /// <summary>Completes the open segment, if it has any bytes, and appends it to <see cref="Segments"/>.</summary>
    public void SealSegment()
    {
        if (_segmentEnd > _segmentStart)
        {
            Segments.Add(new ArraySegment<byte>(_currentStagingBuffer, _segmentStart, _segmentEnd - _segmentStart));
            _segmentStart = _segmentEnd;
        }
    }

    /// <summary>Releases the batch's buffers, and resets it for reuse.</summary>
    public void Clear()
    {
        Segments.Clear();

        foreach (byte[] buffer in _stagingBuffers)
        {
            BufferRelease.ReturnToSharedPool(buffer);
        }

        _stagingBuffers.Clear();
        _currentStagingBuffer = [];
        _segmentStart = 0;
        _segmentEnd = 0;

        foreach (IDisposable owner in _zeroCopyOwners)
        {
            owner.Dispose();
        }

        _zeroCopyOwners.Clear();
        Requests = 0;
        RequestBytes = 0;
    }
}
