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

    private readonly List<byte[]> _stages = [];
    private readonly List<IDisposable> _borrowed = [];
    private byte[] _stage = [];
    private int _from;
    private int _staged;

    /// <summary>Everything that was added. It is complete after <see cref="SealSegment"/> is called.</summary>
    public List<ArraySegment<byte>> Segments { get; } = [];

    /// <summary>The number of requests that this batch answers.</summary>
    public int Requests { get; private set; }

    public long RequestBytes { get; private set; }

    public bool IsEmpty => Segments.Count == 0 && _staged == _from;

    public void Add(ReadOnlySpan<byte> bytes)
    {
        while (!bytes.IsEmpty)
        {
            if (_staged == _stage.Length)
            {
                SealSegment();
                _stage = ArrayPool<byte>.Shared.Rent(StageBytes);
                _stages.Add(_stage);
                _staged = _from = 0;
            }

            int count = Math.Min(bytes.Length, _stage.Length - _staged);
            bytes[..count].CopyTo(_stage.AsSpan(_staged));
            _staged += count;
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
        _borrowed.Add(owner);
    }

    /// <summary>Adds the given number of zero bytes.</summary>
    public void AddZeroes(int count)
    {
        SealSegment();
        for (; count > 0; count -= Zeroes.Length)
        {
            Segments.Add(new ArraySegment<byte>(Zeroes, 0, Math.Min(count, Zeroes.Length)));
        }
    }

    /// <summary>Records that this batch answers one more request.</summary>
    /// <param name="bytes">The request's share of the budget.</param>
    public void RecordCompletedRequest(long bytes)
    {
        Requests++;
        RequestBytes += bytes;
    }

    /// <summary>Completes the part that is being filled.</summary>
    public void SealSegment()
    {
        if (_staged > _from)
        {
            Segments.Add(new ArraySegment<byte>(_stage, _from, _staged - _from));
            _from = _staged;
        }
    }

    /// <summary>Resets the batch for reuse.</summary>
    public void Clear()
    {
        Segments.Clear();
        _stages.ForEach(BufferRelease.ReturnToSharedPool);
        _stages.Clear();
        (_stage, _from, _staged) = ([], 0, 0);
        _borrowed.ForEach(static l => l.Dispose());
        _borrowed.Clear();
        (Requests, RequestBytes) = (0, 0);
    }
}
