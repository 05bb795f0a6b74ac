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

    public void Read(long offset, Span<byte> buffer) => Read(offset, buffer, usePageCache: false);

    public void ReadBuffered(long offset, Span<byte> buffer) => Read(offset, buffer, usePageCache: true);

    public int ReadIfCached(long offset, Span<byte> buffer)
    {
        int done = 0;
        while (done < buffer.Length)
        {
            (long deviceOffset, int count) = storage.MapRange(inode, offset + done, buffer.Length - done);
            int copied = storage.Device.ReadIfCached(deviceOffset, buffer.Slice(done, count));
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
            (long deviceOffset, int count) = storage.MapRange(inode, offset, length);
            storage.Device.InvalidateCache(deviceOffset, count);
            offset += count;
            length -= count;
        }
    }

    public bool TryGetPhysicalRanges(long offset, int length, List<FileRange> ranges)
    {
        while (length > 0)
        {
            (long deviceOffset, int count) = storage.MapRange(inode, offset, length);
            if (!storage.Device.TryGetPhysicalRanges(deviceOffset, count, ranges))
            {
                return false;
            }

            offset += count;
            length -= count;
        }

        return true;
    }

    public FileLocation? FindPhysicalLocation(long offset, int length, bool forWrite)
    {
        if (offset + length > Length)
        {
            return null;
        }

        // A write to this file would not be durable until the directory is, and that takes a second operation.
        if (forWrite && storage.IsDirty(inode))
        {
            return null;
        }

        (long deviceOffset, int count) = storage.MapRange(inode, offset, length);
        return count == length ? storage.Device.FindPhysicalLocation(deviceOffset, length, forWrite) : null;
    }

    public void Write(long offset, ReadOnlySpan<byte> data)
    {
        storage.ExtendFile(inode, offset + data.Length, name, isPreallocation: false);
        while (!data.IsEmpty)
        {
            (long deviceOffset, int count) = storage.MapRange(inode, offset, data.Length);
            storage.Device.Write(deviceOffset, data[..count]);
            offset += count;
            data = data[count..];
        }
    }

    public void Write(long offset, ReadOnlySpan<IoBuffer> pieces)
    {
        long? deviceOffset = ExtendAndMapContiguous(offset, pieces);
        if (deviceOffset is not null)
        {
            storage.Device.Write(deviceOffset.Value, pieces);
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
        long? deviceOffset = ExtendAndMapContiguous(offset, pieces);
        if (deviceOffset is not null)
        {
            storage.Device.Write(deviceOffset.Value, pieces, group);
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

    /// <summary>Extends the file to cover a write.</summary>
    /// <returns>The device offset of the write, or null if it spans more than one run of units.</returns>
    private long? ExtendAndMapContiguous(long offset, ReadOnlySpan<IoBuffer> pieces)
    {
        int length = (int)IoBuffer.GetTotalLength(pieces);
        storage.ExtendFile(inode, offset + length, name, isPreallocation: false);
        (long deviceOffset, int count) = storage.MapRange(inode, offset, length);
        return count == length ? deviceOffset : null;
    }

    /// <summary>
    /// Fills the buffer, with one device read for each part of the range that is contiguous on the device.
    /// </summary>
    private void Read(long offset, Span<byte> buffer, bool usePageCache)
    {
        if (offset + buffer.Length > Length)
        {
            throw new EndOfStreamException($"cannot read past the end of {Name} ({Length} bytes)");
        }

        while (!buffer.IsEmpty)
        {
            (long deviceOffset, int count) = storage.MapRange(inode, offset, buffer.Length);
            if (usePageCache)
            {
                storage.Device.ReadBuffered(deviceOffset, buffer[..count]);
            }
            else
            {
                storage.Device.Read(deviceOffset, buffer[..count]);
            }

            offset += count;
            buffer = buffer[count..];
        }
    }
}
