using System.Buffers;
using System.Runtime.InteropServices;

namespace Cairn.Nbd.Serving;

/// <summary>Replies that are sent together. Small ones are copied into one buffer, and large ones are sent from their own.</summary>
internal sealed class ReplyBatch
{
    private const int StageBytes = 64 << 10;

    /// <summary>From here on it costs less to send another piece than to copy.</summary>
    private const int LendFrom = 16 << 10;

    private static readonly byte[] s_zeroes = new byte[256 << 10];

    private readonly List<byte[]> _stages = [];
    private readonly List<IDisposable> _lent = [];
    private byte[] _stage = [];
    private int _from;
    private int _staged;

    /// <summary>All that was added, once <see cref="Close"/> was called.</summary>
    public List<ArraySegment<byte>> Parts { get; } = [];

    /// <summary>How many requests this batch answers.</summary>
    public int Requests { get; private set; }

    public long RequestBytes { get; private set; }

    public bool IsEmpty => Parts.Count == 0 && _staged == _from;

    public void Add(ReadOnlySpan<byte> bytes)
    {
        while (!bytes.IsEmpty)
        {
            if (_staged == _stage.Length)
            {
                Close();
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

    /// <summary>Adds data and takes ownership of its buffer, which is disposed once the data is sent or dropped.</summary>
    public void Add(ReadOnlyMemory<byte> data, IDisposable owner)
    {
        if (data.Length < LendFrom || !MemoryMarshal.TryGetArray(data, out ArraySegment<byte> segment))
        {
            Add(data.Span);
            owner.Dispose();
            return;
        }

        Close();
        Parts.Add(segment);
        _lent.Add(owner);
    }

    /// <summary>Adds so many zeroes.</summary>
    public void AddZeroes(int count)
    {
        Close();
        for (; count > 0; count -= s_zeroes.Length)
        {
            Parts.Add(new ArraySegment<byte>(s_zeroes, 0, Math.Min(count, s_zeroes.Length)));
        }
    }

    /// <summary>One more request is answered with this.</summary>
    /// <param name="bytes">The request's share of the budget.</param>
    public void CountRequest(long bytes)
    {
        Requests++;
        RequestBytes += bytes;
    }

    /// <summary>Ends the part that is being filled.</summary>
    public void Close()
    {
        if (_staged > _from)
        {
            Parts.Add(new ArraySegment<byte>(_stage, _from, _staged - _from));
            _from = _staged;
        }
    }

    /// <summary>Makes it empty for the next answers.</summary>
    public void Clear()
    {
        Parts.Clear();
        _stages.ForEach(static s => ArrayPool<byte>.Shared.Return(s));
        _stages.Clear();
        (_stage, _from, _staged) = ([], 0, 0);
        _lent.ForEach(static l => l.Dispose());
        _lent.Clear();
        (Requests, RequestBytes) = (0, 0);
    }
}
