using Cairn.Objects;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Store.Devices;

/// <summary>
/// An open file or block device. Reads through the page cache use a second descriptor, which is opened on first use.
/// </summary>
internal sealed class PosixBlockFile(string path, SafeFileHandle handle) : IBlockFile
{
    /// <summary>The bits of an <see cref="IOException"/>'s HRESULT that hold the errno.</summary>
    private const int ErrnoMask = 0xffff;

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

    public int ReadIfCached(long offset, Span<byte> buffer)
    {
        int bytesRead = Posix.ReadNonBlocking(_cached.Value, offset, buffer);
        return bytesRead & -IBlockFile.BlockSize; // Only whole blocks count.
    }

    public void InvalidateCache(long offset, int length) => Posix.DropPageCache(_cached.Value, offset, length);

    public bool TryGetPhysicalRanges(long offset, int length, List<FileRange> ranges)
    {
        if (ranges.Count > 0)
        {
            FileRange last = ranges[^1];
            bool continuesLastRange = last.File == _cached.Value && last.Offset + last.Length == offset;
            if (continuesLastRange)
            {
                ranges[^1] = last with { Length = last.Length + length };
                return true;
            }
        }

        ranges.Add(new FileRange(_cached.Value, offset, length));
        return true;
    }

    public FileLocation? FindPhysicalLocation(long offset, int length, bool forWrite) => new(this, offset);

    public void Write(long offset, ReadOnlySpan<byte> data)
    {
        try
        {
            RandomAccess.Write(handle, data, offset);
        }
        catch (IOException e) when ((e.HResult & ErrnoMask) == Posix.NoSpace)
        {
            throw new DiskFullException($"cannot write {path} at offset {offset}: no space left on device");
        }
    }

    public void Write(long offset, ReadOnlySpan<IoBuffer> pieces)
    {
        while (!pieces.IsEmpty)
        {
            ReadOnlySpan<IoBuffer> batch = pieces[..Math.Min(pieces.Length, Posix.MaxPieces)];
            WriteBatch(offset, batch);
            offset += IoBuffer.GetTotalLength(batch);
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

    /// <summary>Writes as many pieces as one vectored write can take.</summary>
    private void WriteBatch(long offset, ReadOnlySpan<IoBuffer> batch)
    {
        if (batch.Length > 1)
        {
            bool isComplete = Posix.TryWrite(handle, offset, batch, path);
            if (isComplete)
            {
                return;
            }
        }

        // After a short vectored write, this rewrites the same bytes to the same location, one piece at a time.
        foreach (IoBuffer piece in batch)
        {
            Write(offset, piece.Bytes);
            offset += piece.Length;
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
