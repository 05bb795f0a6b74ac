using Cairn.Objects;

namespace Cairn.Store.Devices;

/// <summary>A file that is stored in the allocation units of a raw device.</summary>
internal sealed class DeviceFile(DeviceStorage storage, string name, DeviceInode inode) : IBlockFile
{
    public string Name => $"{storage.DeviceName}:{name}";

    public long Length => inode.Length;

    public bool NotesFirstWrites => storage.Device.NotesFirstWrites;

    public void Allocate(long offset, long length) => storage.Grow(inode, offset + length, name, isAhead: true);

    public void Read(long offset, Span<byte> buffer) => Read(offset, buffer, isCached: false);

    public void ReadCached(long offset, Span<byte> buffer) => Read(offset, buffer, isCached: true);

    public int ReadIfCached(long offset, Span<byte> buffer)
    {
        int done = 0;
        while (done < buffer.Length)
        {
            (long at, int count) = storage.Place(inode, offset + done, buffer.Length - done);
            int copied = storage.Device.ReadIfCached(at, buffer.Slice(done, count));
            done += copied;
            if (copied < count)
            {
                break;
            }
        }

        return done;
    }

    public void ForgetCached(long offset, int length)
    {
        while (length > 0)
        {
            (long at, int count) = storage.Place(inode, offset, length);
            storage.Device.ForgetCached(at, count);
            offset += count;
            length -= count;
        }
    }

    public bool TryLocate(long offset, int length, List<FileRange> ranges)
    {
        while (length > 0)
        {
            (long at, int count) = storage.Place(inode, offset, length);
            if (!storage.Device.TryLocate(at, count, ranges))
            {
                return false;
            }

            offset += count;
            length -= count;
        }

        return true;
    }

    public FilePlace? Find(long offset, int length, bool isToWrite)
    {
        if (offset + length > Length || (isToWrite && inode.HasChanged))
        {
            return null;
        }

        (long at, int count) = storage.Place(inode, offset, length);
        return count == length ? storage.Device.Find(at, length, isToWrite) : null;
    }

    public void Write(long offset, ReadOnlySpan<byte> data)
    {
        storage.Grow(inode, offset + data.Length, name, isAhead: false);
        while (!data.IsEmpty)
        {
            (long at, int count) = storage.Place(inode, offset, data.Length);
            storage.Device.Write(at, data[..count]);
            offset += count;
            data = data[count..];
        }
    }

    public void Write(long offset, ReadOnlySpan<BlockPiece> pieces)
    {
        if (TryPlace(offset, pieces) is { } at)
        {
            storage.Device.Write(at, pieces);
            return;
        }

        foreach (BlockPiece piece in pieces)
        {
            Write(offset, piece.Bytes);
            offset += piece.Length;
        }
    }

    public void Write(long offset, ReadOnlySpan<BlockPiece> pieces, WriteGroup group)
    {
        if (TryPlace(offset, pieces) is { } at)
        {
            storage.Device.Write(at, pieces, group);
        }
        else
        {
            Write(offset, pieces);
        }
    }

    public void Sync()
    {
        storage.Device.Sync();
        storage.SyncIfChanged(inode);
    }

    public void Dispose()
    {
    }

    /// <summary>The device offset for the write, or null if it does not lie in one run of units.</summary>
    private long? TryPlace(long offset, ReadOnlySpan<BlockPiece> pieces)
    {
        int length = (int)BlockPiece.LengthOf(pieces);
        storage.Grow(inode, offset + length, name, isAhead: false);
        (long at, int count) = storage.Place(inode, offset, length);
        return count == length ? at : null;
    }

    private void Read(long offset, Span<byte> buffer, bool isCached)
    {
        if (offset + buffer.Length > Length)
        {
            throw new EndOfStreamException($"{Name} ends at {Length}");
        }

        while (!buffer.IsEmpty)
        {
            (long at, int count) = storage.Place(inode, offset, buffer.Length);
            if (isCached)
            {
                storage.Device.ReadCached(at, buffer[..count]);
            }
            else
            {
                storage.Device.Read(at, buffer[..count]);
            }

            offset += count;
            buffer = buffer[count..];
        }
    }
}
