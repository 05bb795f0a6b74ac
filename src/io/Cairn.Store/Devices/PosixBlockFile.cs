using Cairn.Objects;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Store.Devices;

internal sealed class PosixBlockFile(string path, SafeFileHandle handle) : IBlockFile
{
    private readonly Lazy<SafeFileHandle> _cached = new(
        () => Posix.ReopenBuffered(handle, path),
        LazyThreadSafetyMode.PublicationOnly
    );

    public string Name => path;

    public SafeFileHandle Handle => handle;

    /// <summary>The same file, opened for reads through the page cache.</summary>
    public SafeFileHandle CachedHandle => _cached.Value;

    public long Length => RandomAccess.GetLength(handle);

    public void Allocate(long offset, long length) => Posix.Allocate(handle, offset, length, path);

    public void Read(long offset, Span<byte> buffer) => Read(handle, offset, buffer);

    // The kernel invalidates a range in the page cache before and after a direct write. Only data that it reads ahead
    // on a block device during the write can be stale.
    public void ReadBuffered(long offset, Span<byte> buffer) => Read(_cached.Value, offset, buffer);

    public int ReadIfCached(long offset, Span<byte> buffer) =>
        Posix.ReadNonBlocking(_cached.Value, offset, buffer) & -IBlockFile.BlockSize;

    public void InvalidateCache(long offset, int length) => Posix.DropPageCache(_cached.Value, offset, length);

    public bool TryGetPhysicalRanges(long offset, int length, List<FileRange> ranges)
    {
        if (
            ranges.Count > 0
            && ranges[^1] is var last
            && last.File == _cached.Value
            && last.Offset + last.Length == offset
        )
        {
            ranges[^1] = last with { Length = last.Length + length };
        }
        else
        {
            ranges.Add(new FileRange(_cached.Value, offset, length));
        }

        return true;
    }

    public FileLocation? FindPhysicalLocation(long offset, int length, bool isToWrite) => new(this, offset);

    public void Write(long offset, ReadOnlySpan<byte> data)
    {
        try
        {
            RandomAccess.Write(handle, data, offset);
        }
        catch (IOException e) when ((e.HResult & 0xffff) == Posix.NoSpace)
        {
            throw new DiskFullException($"cannot write {path} at offset {offset}: no space left on device");
        }
    }

    public void Write(long offset, ReadOnlySpan<IoBuffer> pieces)
    {
        while (!pieces.IsEmpty)
        {
            ReadOnlySpan<IoBuffer> batch = pieces[..Math.Min(pieces.Length, Posix.MaxPieces)];
            bool isComplete = batch.Length > 1 && Posix.TryWrite(handle, offset, batch, path);
            foreach (IoBuffer piece in batch)
            {
                // After a short write, rewrite the same bytes to the same location, one piece at a time.
                if (!isComplete)
                {
                    Write(offset, piece.Bytes);
                }

                offset += piece.Length;
            }

            pieces = pieces[batch.Length..];
        }
    }

    public void Write(long offset, ReadOnlySpan<IoBuffer> pieces, WriteGroup group) => group.Add(this, offset, pieces);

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
                throw new EndOfStreamException($"unexpected end of file in {path} at offset {offset}");
            }

            offset += count;
            buffer = buffer[count..];
        }
    }
}
