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
    private readonly ReadManner _how;
    private readonly Action<bool> _ended;
    private readonly long _begun = Stopwatch.GetTimestamp();
    private int _left;
    private volatile bool _hasFailed;

    /// <param name="ended">
    /// Is told whether the result is complete and verified. If not, the caller reads again in the usual way, which finds out what is wrong.
    /// </param>
    public RingRead(AlignedBufferPool buffers, DiskReader disk, Memory<byte> result, in ReadManner how, Action<bool> ended) =>
        (_buffers, _disk, _result, _how, _ended) = (buffers, disk, result, how, ended);

    /// <summary>Whether the ring can take all of these pieces.</summary>
    public static bool Fits(DiskRing ring, List<StoredRead> pieces) =>
        ring.RoomForReads >= pieces.Count && pieces.TrueForAll(static p => PlaceOf(p) is not null);

    public void Begin(DiskRing ring, List<StoredRead> pieces)
    {
        _left = pieces.Count;
        foreach (StoredRead piece in pieces)
        {
            int length = BlocksOf(piece).Length;
            AlignedBuffer buffer = _buffers.Rent(length);
            try
            {
                ring.Read(PlaceOf(piece)!.Value, buffer.Piece(length), new Part(this, piece, buffer));
            }
            catch (Exception e) when (e is IOException or ObjectDisposedException)
            {
                Ended(piece, buffer, result: 0); // The file can't be opened for the page cache.
            }
        }
    }

    private static (long From, int Length) BlocksOf(StoredRead piece)
    {
        int from = piece.Extent.Position & -IBlockFile.BlockSize;
        return (from, AlignedBuffer.RoundUp(piece.Extent.Position - from + piece.Extent.StoredLength));
    }

    private static FilePlace? PlaceOf(StoredRead piece)
    {
        (long from, int length) = BlocksOf(piece);
        return piece.File.Find(from, length, isToWrite: false);
    }

    private void Ended(StoredRead piece, AlignedBuffer buffer, int result)
    {
        (long from, int length) = BlocksOf(piece);
        if (result != length || !DiskReader.TryTake(piece, buffer.Span[(int)(piece.Extent.Position - from)..], _result.Span, _how))
        {
            _hasFailed = true;
        }

        _buffers.Return(buffer);
        if (Interlocked.Decrement(ref _left) == 0)
        {
            _disk.Latency.Note(_begun);
            _ended(!_hasFailed);
        }
    }

    private sealed class Part(RingRead read, StoredRead piece, AlignedBuffer buffer) : IRingWaiter
    {
        public void Ended(int result) => read.Ended(piece, buffer, result);
    }
}
