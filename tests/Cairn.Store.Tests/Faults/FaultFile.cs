using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Cairn.Store.Devices;

namespace Cairn.Store.Tests.Faults;

/// <summary>An open file of a <see cref="FaultStorage"/>, which injects its faults and records its changes.</summary>
internal sealed class FaultFile(FaultStorage storage, string name, FaultInode inode) : IBlockFile
{
    public string Name => name;

    public long Length => inode.Length;

    public bool HasFirstWritePenalty => storage.NotesFirstWrites;

    public void Allocate(long offset, long length)
    {
        storage.Fault?.Invoke(DiskCall.Allocate, name);
        int end = (int)(offset + length);
        if (end > inode.Length)
        {
            storage.Record(new WriteEvent(inode, end, []));
        }
    }

    public void Read(long offset, Span<byte> buffer)
    {
        RequireAligned(offset, buffer);
        storage.Fault?.Invoke(DiskCall.Read, name);
        if (offset + buffer.Length > inode.Length)
        {
            throw new EndOfStreamException(name);
        }

        inode.Read(offset, buffer);
    }

    public void ReadBuffered(long offset, Span<byte> buffer)
    {
        Read(offset, buffer);
        inode.Cache(offset, buffer.Length);
        CorruptIfEnabled(buffer);
    }

    public int ReadIfCached(long offset, Span<byte> buffer)
    {
        int count = inode.ReadIfCached(offset, buffer);
        CorruptIfEnabled(buffer[..count]);
        return count;
    }

    public void InvalidateCache(long offset, int length) => storage.IsPageCacheCorrupt = false;

    public void Write(long offset, ReadOnlySpan<byte> data)
    {
        RequireAligned(offset, data);
        try
        {
            storage.Fault?.Invoke(DiskCall.Write, name);
        }
        catch (ShortWriteException)
        {
            Put(offset, data[..(data.Length / 2)]);
            throw;
        }

        Put(offset, data);
    }

    public FileLocation? FindPhysicalLocation(long offset, int length, bool isToWrite) => new(this, offset);

    public void Sync() => Sync(0, long.MaxValue);

    public void Sync(long offset, long length)
    {
        storage.Fault?.Invoke(DiskCall.Sync, name);
        if (storage.HonorsSyncs)
        {
            storage.Record(new SyncEvent(inode, offset, offset + length));
        }
    }

    public void Dispose() { }

    private void CorruptIfEnabled(Span<byte> cached)
    {
        if (storage.IsPageCacheCorrupt && !cached.IsEmpty)
        {
            cached[0] ^= 1;
        }
    }

    private void Put(long offset, ReadOnlySpan<byte> data) =>
        storage.Record(new WriteEvent(inode, (int)offset, data.ToArray()));

    /// <summary>Rejects any I/O that O_DIRECT would reject.</summary>
    private static void RequireAligned(long offset, ReadOnlySpan<byte> memory)
    {
        Assert.Equal(0, offset % IBlockFile.BlockSize);
        Assert.Equal(0, memory.Length % IBlockFile.BlockSize);
        unsafe
        {
            Assert.Equal(
                0,
                (long)(nint)Unsafe.AsPointer(ref MemoryMarshal.GetReference(memory)) % IBlockFile.BlockSize
            );
        }
    }
}
