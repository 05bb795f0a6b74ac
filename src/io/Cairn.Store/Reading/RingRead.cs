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
    )
    {
        _buffers = buffers;
        _disk = disk;
        _result = result;
        _context = context;
        _onCompleted = onCompleted;
    }

    /// <summary>Whether the ring can accept all of these pieces.</summary>
    public static bool CanSubmit(DiskRing ring, List<ExtentRead> pieces) =>
        ring.FreeReadSlots >= pieces.Count && pieces.TrueForAll(static p => FindLocation(p) is not null);

    /// <summary>Submits one read for each piece. The last one to complete reports the result.</summary>
    public void Begin(DiskRing ring, List<ExtentRead> pieces)
    {
        _remaining = pieces.Count;
        foreach (ExtentRead piece in pieces)
        {
            int length = GetBlockRange(piece).Length;
            AlignedBuffer buffer = _buffers.Rent(length);
            try
            {
                FileLocation location = FindLocation(piece)!.Value;
                var waiter = new ExtentReadWaiter(this, piece, buffer);
                bool usesPageCache = _context.PageCache == PageCacheMode.Fill;
                ring.Read(location, buffer.AsIoBuffer(length), waiter, usesPageCache);
            }
            catch (Exception e) when (e is IOException or ObjectDisposedException)
            {
                OnExtentReadCompleted(piece, buffer, result: 0); // The file cannot be opened for buffered reads.
            }
        }
    }

    /// <summary>Returns the range of whole blocks in its file that contains a piece.</summary>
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
        bool isCopied = TryVerifyAndCopy(piece, buffer, result);
        if (!isCopied)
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

    /// <returns>False if the read is incomplete, or if the piece does not match its checksums.</returns>
    private bool TryVerifyAndCopy(ExtentRead piece, AlignedBuffer buffer, int bytesRead)
    {
        (long from, int length) = GetBlockRange(piece);
        if (bytesRead != length)
        {
            return false;
        }

        int pieceStart = (int)(piece.Extent.Position - from);
        return DiskReader.TryVerifyAndCopy(piece, buffer.Span[pieceStart..], _result.Span, _context);
    }

    private sealed class ExtentReadWaiter(RingRead read, ExtentRead piece, AlignedBuffer buffer) : IRingWaiter
    {
        public void OnCompleted(int result) => read.OnExtentReadCompleted(piece, buffer, result);
    }
}
