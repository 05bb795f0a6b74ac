using System.Runtime.InteropServices;
using Cairn.Store.Rings;

namespace Cairn.Store.Devices;

/// <summary>
/// A set of writes that are submitted to the disk together. If they were issued one by one, the disk would idle between
/// them until the writer was woken and scheduled. A single write is issued synchronously. Not thread-safe.
/// </summary>
internal sealed class WriteGroup
{
    /// <summary>The maximum number of writes in a group. Further writes are issued immediately.</summary>
    private const int MaxWrites = 16;

    private readonly (PosixBlockFile File, long Offset, int Pieces)[] _writes = new (PosixBlockFile, long, int)[
        MaxWrites
    ];
    private readonly List<IoBuffer> _pieces = [];
    private int _count;

    /// <summary>
    /// Adds a write. Its memory must not change, and the file must stay open, until <see cref="SubmitAndWait"/>.
    /// </summary>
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

    /// <summary>
    /// Issues the writes and waits for them to complete. No write is in flight after this method returns or throws.
    /// </summary>
    /// <exception cref="IOException">A write failed.</exception>
    public void SubmitAndWait()
    {
        try
        {
            Span<long> written = stackalloc long[_count];
            bool isSubmitted = _count > 1 && TrySubmit(written);
            ReadOnlySpan<IoBuffer> remaining = CollectionsMarshal.AsSpan(_pieces);
            for (int i = 0; i < _count; i++)
            {
                (PosixBlockFile file, long offset, int count) = _writes[i];
                if (!isSubmitted || !IsFullyWritten(file, written[i], remaining[..count]))
                {
                    // After a short write, rewrite the same bytes to the same location.
                    file.Write(offset, remaining[..count]);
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

    /// <param name="written">Receives the result of each write: its byte count, or a negative errno.</param>
    /// <returns>False if io_uring is unavailable.</returns>
    private unsafe bool TrySubmit(Span<long> written)
    {
        if (IoUringPool.Rent() is not { } ring)
        {
            return false;
        }

        fixed (IoBuffer* pieces = CollectionsMarshal.AsSpan(_pieces))
        {
            for (int i = 0, first = 0; i < _count; first += _writes[i++].Pieces)
            {
                ring.Prepare(
                    new IoUring.SubmissionEntry
                    {
                        Operation = IoUring.VectoredWrite,
                        File = (int)_writes[i].File.Handle.DangerousGetHandle(),
                        Offset = _writes[i].Offset,
                        Address = pieces + first,
                        Length = _writes[i].Pieces,
                        Tag = i,
                    }
                );
            }

            ring.SubmitAndWait(_count);
        }

        while (ring.TryReap(out IoUring.CompletionEntry done))
        {
            written[(int)done.Tag] = done.Result;
        }

        IoUringPool.Return(ring);
        return true;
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
