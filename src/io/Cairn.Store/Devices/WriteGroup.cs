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

    private readonly QueuedWrite[] _writes = new QueuedWrite[MaxWrites];

    /// <summary>The pieces of all writes, in the order of the writes.</summary>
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

        _writes[_count] = new QueuedWrite(file, offset, pieces.Length);
        _count++;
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
            // Only several writes are worth submitting to a ring, which reports a byte count or an error for each.
            Span<long> results = stackalloc long[_count];
            bool isSubmitted = false;
            if (_count > 1)
            {
                isSubmitted = TrySubmit(results);
            }

            FinishWritesSynchronously(isSubmitted, results);
        }
        finally
        {
            _count = 0;
            _pieces.Clear();
        }
    }

    /// <summary>
    /// Issues each write that was not submitted to a ring, or that the ring did not finish. The ring's results are
    /// valid only if the writes were submitted.
    /// </summary>
    private void FinishWritesSynchronously(bool isSubmitted, ReadOnlySpan<long> results)
    {
        ReadOnlySpan<IoBuffer> remainingPieces = CollectionsMarshal.AsSpan(_pieces);
        for (int i = 0; i < _count; i++)
        {
            QueuedWrite write = _writes[i];
            ReadOnlySpan<IoBuffer> pieces = remainingPieces[..write.PieceCount];
            if (!isSubmitted || !IsFullyWritten(write.File, results[i], pieces))
            {
                // After a short write, this rewrites the same bytes to the same location.
                write.File.Write(write.Offset, pieces);
            }

            remainingPieces = remainingPieces[write.PieceCount..];
        }
    }

    /// <summary>Submits all writes to a ring, and waits until they have completed.</summary>
    /// <param name="written">Receives the result of each write: its byte count, or a negative errno.</param>
    /// <returns>False if io_uring is unavailable.</returns>
    private unsafe bool TrySubmit(Span<long> written)
    {
        IoUring? ring = IoUringPool.Rent();
        if (ring is null)
        {
            return false;
        }

        // The kernel reads the list of pieces, so it stays pinned until the writes have completed.
        fixed (IoBuffer* pieces = CollectionsMarshal.AsSpan(_pieces))
        {
            // The list has the buffers (pieces) of all writes in order. Each entry's Address and Length are the first
            // piece of its write and the number of its pieces.
            int firstPiece = 0;
            for (int i = 0; i < _count; i++)
            {
                QueuedWrite write = _writes[i];
                var entry = new IoUring.SubmissionEntry
                {
                    Operation = IoUring.VectoredWrite,
                    File = (int)write.File.Handle.DangerousGetHandle(),
                    Offset = write.Offset,
                    Address = pieces + firstPiece,
                    Length = write.PieceCount,
                    Tag = i,
                };
                ring.Prepare(entry);
                firstPiece += write.PieceCount;
            }

            ring.SubmitAndWait(_count);
        }

        // The completions arrive in any order. The tag of each is the index of its write.
        while (ring.TryReap(out IoUring.CompletionEntry done))
        {
            written[(int)done.Tag] = done.Result;
        }

        IoUringPool.Return(ring);
        return true;
    }

    /// <returns>False if the write was short or was interrupted.</returns>
    /// <exception cref="IOException">The write failed.</exception>
    private static bool IsFullyWritten(PosixBlockFile file, long written, ReadOnlySpan<IoBuffer> pieces)
    {
        if (written < 0 && -written != Posix.Interrupted)
        {
            throw Posix.CreateException("write", file.Name, (int)-written);
        }

        return written == IoBuffer.GetTotalLength(pieces);
    }

    private readonly record struct QueuedWrite(PosixBlockFile File, long Offset, int PieceCount);
}
