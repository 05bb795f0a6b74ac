using System.Runtime.InteropServices;

namespace Cairn.Store.Devices;

/// <summary>
/// A set of writes that are submitted to the disk together. If they were issued one by one, the disk would idle between them until the
/// writer was woken and scheduled. A single write is issued synchronously. Not thread-safe.
/// </summary>
internal sealed class WriteGroup : IDisposable
{
    /// <summary>The maximum number of writes in a group. Further writes are issued immediately.</summary>
    private const int MaxWrites = 16;

    private readonly (PosixBlockFile File, long Offset, int Pieces)[] _writes = new (PosixBlockFile, long, int)[MaxWrites];
    private readonly List<IoBuffer> _pieces = [];
    private readonly AioContext _aio = new(MaxWrites);
    private int _count;

    /// <summary>Adds a write. Its memory must not change, and the file must stay open, until <see cref="SubmitAndWait"/>.</summary>
    public void Add(PosixBlockFile file, long offset, ReadOnlySpan<IoBuffer> pieces)
    {
        if (_count == MaxWrites || pieces.Length > Posix.MaxPieces)
        {
            file.Write(offset, pieces);
            return;
        }

        _writes[_count++] = (file, offset, pieces.Length);
        _pieces.AddRange(pieces);
    }

    /// <summary>Issues the writes and waits for them to complete. No write is in flight after this method returns or throws.</summary>
    /// <exception cref="IOException">A write failed.</exception>
    public void SubmitAndWait()
    {
        try
        {
            Span<long> written = stackalloc long[_count];
            int submitted = _count > 1 ? Submit(written) : 0;
            ReadOnlySpan<IoBuffer> remaining = CollectionsMarshal.AsSpan(_pieces);
            for (int i = 0; i < _count; i++)
            {
                (PosixBlockFile file, long offset, int count) = _writes[i];
                if (i >= submitted || !IsFullyWritten(file, written[i], remaining[..count]))
                {
                    file.Write(offset, remaining[..count]); // After a short write, rewrite the same bytes to the same location.
                }

                remaining = remaining[count..];
            }
        }
        finally
        {
            _count = 0;
            _pieces.Clear();
        }
    }

    public void Dispose() => _aio.Dispose();

    private unsafe int Submit(Span<long> written)
    {
        fixed (IoBuffer* pieces = CollectionsMarshal.AsSpan(_pieces))
        {
            return _aio.SubmitAndWait(_writes.AsSpan(0, _count), pieces, written);
        }
    }

    private static bool IsFullyWritten(PosixBlockFile file, long written, ReadOnlySpan<IoBuffer> pieces)
    {
        if (written < 0 && -written != Posix.Interrupted)
        {
            throw Posix.CreateException("write", file.Name, (int)-written);
        }

        return written == IoBuffer.GetTotalLength(pieces);
    }
}
