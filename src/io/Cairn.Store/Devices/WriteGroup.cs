using System.Runtime.InteropServices;

namespace Cairn.Store.Devices;

/// <summary>
/// Writes that the disk gets together. One after the other, it idles between them until the writer has been woken and had its turn. One
/// that is alone is written as any other. For one thread at a time.
/// </summary>
internal sealed class WriteGroup : IDisposable
{
    /// <summary>Once the group has this many writes, any further write is done at once.</summary>
    private const int WritesMax = 16;

    private readonly (DirectoryFile File, long Offset, int Pieces)[] _writes = new (DirectoryFile, long, int)[WritesMax];
    private readonly List<BlockPiece> _pieces = [];
    private readonly AsyncWrites _async = new(WritesMax);
    private int _count;

    /// <summary>Adds a write. Its memory must not change, and the file must stay open, until <see cref="End"/>.</summary>
    public void Add(DirectoryFile file, long offset, ReadOnlySpan<BlockPiece> pieces)
    {
        if (_count == WritesMax || pieces.Length > Posix.PiecesMax)
        {
            file.Write(offset, pieces);
            return;
        }

        _writes[_count++] = (file, offset, pieces.Length);
        _pieces.AddRange(pieces);
    }

    /// <summary>Returns when all writes are done. If it throws, no write is in flight any more.</summary>
    /// <exception cref="IOException">A write failed.</exception>
    public void End()
    {
        try
        {
            Span<long> written = stackalloc long[_count];
            int begun = _count > 1 ? Run(written) : 0;
            ReadOnlySpan<BlockPiece> left = CollectionsMarshal.AsSpan(_pieces);
            for (int i = 0; i < _count; i++)
            {
                (DirectoryFile file, long offset, int count) = _writes[i];
                if (i >= begun || !IsWhole(file, written[i], left[..count]))
                {
                    file.Write(offset, left[..count]); // After a short write, write the same bytes to the same place again.
                }

                left = left[count..];
            }
        }
        finally
        {
            _count = 0;
            _pieces.Clear();
        }
    }

    public void Dispose() => _async.Dispose();

    private unsafe int Run(Span<long> written)
    {
        fixed (BlockPiece* pieces = CollectionsMarshal.AsSpan(_pieces))
        {
            return _async.Run(_writes.AsSpan(0, _count), pieces, written);
        }
    }

    private static bool IsWhole(DirectoryFile file, long written, ReadOnlySpan<BlockPiece> pieces)
    {
        if (written < 0 && -written != Posix.Interrupted)
        {
            throw Posix.Failure("write", file.Name, (int)-written);
        }

        return written == BlockPiece.LengthOf(pieces);
    }
}
