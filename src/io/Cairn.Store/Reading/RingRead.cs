using System.Diagnostics;
using Cairn.Store.Devices;
using Cairn.Store.Rings;

namespace Cairn.Store.Reading;

/// <summary>A small read whose pieces are submitted together, through the caller's <see cref="DiskRing"/>.</summary>
internal sealed class RingRead
{
    private readonly AlignedBufferPool _buffers;
    private readonly DiskReader _disk;
    private readonly Memory<byte> _result;
    private readonly ReadContext _context;
    private readonly Action<bool> _onCompleted;
    private readonly long _startedAt = Stopwatch.GetTimestamp();
    private int _remaining;
    private volatile bool _hasFailed;

    /// <param name="onCompleted">
    /// Called with whether the result is complete and verified. If not, the caller retries on the normal read path,
    /// which diagnoses the error.
    /// </param>
    public RingRead(
        AlignedBufferPool buffers,
        DiskReader disk,
        Memory<byte> result,
        in ReadContext context,
        Action<bool> onCompleted
    ) => (_buffers, _disk, _result, _context, _onCompleted) = (buffers, disk, result, context, onCompleted);

    /// <summary>Whether the ring can accept all of these pieces.</summary>
    public static bool CanSubmit(DiskRing ring, List<ExtentRead> pieces) =>
        ring.FreeReadSlots >= pieces.Count && pieces.TrueForAll(static p => FindLocation(p) is not null);

    public void Begin(DiskRing ring, List<ExtentRead> pieces)
    {
        _remaining = pieces.Count;
        foreach (ExtentRead piece in pieces)
        {
            int length = GetBlockRange(piece).Length;
            AlignedBuffer buffer = _buffers.Rent(length);
            try
            {
                ring.Read(
                    FindLocation(piece)!.Value,
                    buffer.AsIoBuffer(length),
                    new ExtentReadWaiter(this, piece, buffer),
                    usesPageCache: _context.PageCache == PageCacheMode.Fill
                );
            }
            catch (Exception e) when (e is IOException or ObjectDisposedException)
            {
                OnExtentReadCompleted(piece, buffer, result: 0); // The file cannot be opened for buffered reads.
            }
        }
    }

    private static (long From, int Length) GetBlockRange(ExtentRead piece)
    {
        int from = piece.Extent.Position & -IBlockFile.BlockSize;
        return (from, AlignedBuffer.RoundUp(piece.Extent.Position - from + piece.Extent.StoredLength));
    }

    private static FileLocation? FindLocation(ExtentRead piece)
    {
        (long from, int length) = GetBlockRange(piece);
        return piece.File.FindPhysicalLocation(from, length, forWrite: false);
    }

    private void OnExtentReadCompleted(ExtentRead piece, AlignedBuffer buffer, int result)
    {
        (long from, int length) = GetBlockRange(piece);
        if (
            result != length
            || !DiskReader.TryVerifyAndCopy(
                piece,
                buffer.Span[(int)(piece.Extent.Position - from)..],
                _result.Span,
                _context
            )
        )
        {
            _hasFailed = true;
        }

        _buffers.Return(buffer);
        if (Interlocked.Decrement(ref _remaining) == 0)
        {
            _disk.Latency.Record(_startedAt);
            _onCompleted(!_hasFailed);
        }
    }

    private sealed class ExtentReadWaiter(RingRead read, ExtentRead piece, AlignedBuffer buffer) : IRingWaiter
    {
        public void OnCompleted(int result) => read.OnExtentReadCompleted(piece, buffer, result);
    }
}
