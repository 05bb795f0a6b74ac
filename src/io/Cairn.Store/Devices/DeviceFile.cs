using Cairn.Objects;

namespace Cairn.Store.Devices;

/// <summary>A file that is stored in the allocation units of a raw device.</summary>
internal sealed class DeviceFile(DeviceStorage storage, string name, DeviceInode inode) : IBlockFile
{
    public string Name => $"{storage.DeviceName}:{name}";

    public long Length => inode.Length;

    public bool HasFirstWritePenalty => storage.Device.HasFirstWritePenalty;

    public void Allocate(long offset, long length) =>
        storage.ExtendFile(inode, offset + length, name, isPreallocation: true);

    public void Read(long offset, Span<byte> buffer) => Read(offset, buffer, isCached: false);

    public void ReadBuffered(long offset, Span<byte> buffer) => Read(offset, buffer, isCached: true);

    public int ReadIfCached(long offset, Span<byte> buffer)
    {
        int done = 0;
        while (done < buffer.Length)
        {
            (long at, int count) = storage.MapRange(inode, offset + done, buffer.Length - done);
            int copied = storage.Device.ReadIfCached(at, buffer.Slice(done, count));
            done += copied;
            if (copied < count)
            {
                break;
            }
        }

        return done;
    }

    public void InvalidateCache(long offset, int length)
    {
        while (length > 0)
        {
            (long at, int count) = storage.MapRange(inode, offset, length);
            storage.Device.InvalidateCache(at, count);
            offset += count;
            length -= count;
        }
    }

    public bool TryGetPhysicalRanges(long offset, int length, List<FileRange> ranges)
    {
        while (length > 0)
        {
            (long at, int count) = storage.MapRange(inode, offset, length);
            if (!storage.Device.TryGetPhysicalRanges(at, count, ranges))
            {
                return false;
            }

            offset += count;
            length -= count;
        }

        return true;
    }

    public FileLocation? FindPhysicalLocation(long offset, int length, bool isToWrite)
    {
        if (offset + length > Length || (isToWrite && storage.IsDirty(inode)))
        {
            return null;
        }

        (long at, int count) = storage.MapRange(inode, offset, length);
        return count == length ? storage.Device.FindPhysicalLocation(at, length, isToWrite) : null;
    }

    public void Write(long offset, ReadOnlySpan<byte> data)
    {
        storage.ExtendFile(inode, offset + data.Length, name, isPreallocation: false);
        while (!data.IsEmpty)
        {
            (long at, int count) = storage.MapRange(inode, offset, data.Length);
            storage.Device.Write(at, data[..count]);
            offset += count;
            data = data[count..];
        }
    }

    public void Write(long offset, ReadOnlySpan<IoBuffer> pieces)
    {
        if (TryMapContiguous(offset, pieces) is { } at)
        {
            storage.Device.Write(at, pieces);
            return;
        }

        foreach (IoBuffer piece in pieces)
        {
            Write(offset, piece.Bytes);
            offset += piece.Length;
        }
    }

    public void Write(long offset, ReadOnlySpan<IoBuffer> pieces, WriteGroup group)
    {
        if (TryMapContiguous(offset, pieces) is { } at)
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
        if (storage.IsDirty(inode))
        {
            storage.SyncDirectory("");
        }
    }

    public void Dispose() { }

    /// <summary>Returns the device offset for the write, or null if it spans more than one run of units.</summary>
    private long? TryMapContiguous(long offset, ReadOnlySpan<IoBuffer> pieces)
    {
        int length = (int)IoBuffer.GetTotalLength(pieces);
        storage.ExtendFile(inode, offset + length, name, isPreallocation: false);
        (long at, int count) = storage.MapRange(inode, offset, length);
        return count == length ? at : null;
    }

    private void Read(long offset, Span<byte> buffer, bool isCached)
    {
        if (offset + buffer.Length > Length)
        {
            throw new EndOfStreamException($"cannot read past the end of {Name} ({Length} bytes)");
        }

        while (!buffer.IsEmpty)
        {
            (long at, int count) = storage.MapRange(inode, offset, buffer.Length);
            if (isCached)
            {
                storage.Device.ReadBuffered(at, buffer[..count]);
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
