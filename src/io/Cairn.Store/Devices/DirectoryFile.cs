using Cairn.Objects;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Store.Devices;

internal sealed class DirectoryFile(string path, SafeFileHandle handle) : IBlockFile
{
    private readonly Lazy<SafeFileHandle> _cached = new(() => Posix.OpenCached(handle, path), LazyThreadSafetyMode.PublicationOnly);

    public string Name => path;

    public SafeFileHandle Handle => handle;

    /// <summary>The same file, opened for reads through the page cache.</summary>
    public SafeFileHandle CachedHandle => _cached.Value;

    public long Length => RandomAccess.GetLength(handle);

    public void Allocate(long offset, long length) => Posix.Allocate(handle, offset, length, path);

    public void Read(long offset, Span<byte> buffer) => Read(handle, offset, buffer);

    // The kernel drops a range from the page cache before and after a direct write. The exception is what it reads ahead on a device during
    // the write.
    public void ReadCached(long offset, Span<byte> buffer) => Read(_cached.Value, offset, buffer);

    public int ReadIfCached(long offset, Span<byte> buffer) =>
        Posix.ReadWithoutWaiting(_cached.Value, offset, buffer) & -IBlockFile.BlockSize;

    public void ForgetCached(long offset, int length) => Posix.Forget(_cached.Value, offset, length);

    public bool TryLocate(long offset, int length, List<FileRange> ranges)
    {
        if (ranges.Count > 0 && ranges[^1] is var last && last.File == _cached.Value && last.Offset + last.Length == offset)
        {
            ranges[^1] = last with { Length = last.Length + length };
        }
        else
        {
            ranges.Add(new FileRange(_cached.Value, offset, length));
        }

        return true;
    }

    public FilePlace? Find(long offset, int length, bool isToWrite) => new(this, offset);

    public void Write(long offset, ReadOnlySpan<byte> data)
    {
        try
        {
            RandomAccess.Write(handle, data, offset);
        }
        catch (IOException e) when ((e.HResult & 0xffff) == Posix.NoSpace)
        {
            throw new DiskFullException($"write {path} at {offset}: no space left on the device");
        }
    }

    public void Write(long offset, ReadOnlySpan<BlockPiece> pieces)
    {
        while (!pieces.IsEmpty)
        {
            ReadOnlySpan<BlockPiece> some = pieces[..Math.Min(pieces.Length, Posix.PiecesMax)];
            bool isWhole = some.Length > 1 && Posix.TryWrite(handle, offset, some, path);
            foreach (BlockPiece piece in some)
            {
                // After a short write, write the same bytes to the same place again, piece by piece.
                if (!isWhole)
                {
                    Write(offset, piece.Bytes);
                }

                offset += piece.Length;
            }

            pieces = pieces[some.Length..];
        }
    }

    public void Write(long offset, ReadOnlySpan<BlockPiece> pieces, WriteGroup group) => group.Add(this, offset, pieces);

    public void Sync() => Posix.DataSync(handle, path);

    public void Dispose()
    {
        handle.Dispose();
        if (_cached.IsValueCreated)
        {
            _cached.Value.Dispose();
        }
    }

    private void Read(SafeFileHandle from, long offset, Span<byte> buffer)
    {
        while (!buffer.IsEmpty)
        {
            int count = RandomAccess.Read(from, buffer, offset);
            if (count == 0)
            {
                throw new EndOfStreamException($"{path} ends at {offset}");
            }

            offset += count;
            buffer = buffer[count..];
        }
    }
}
