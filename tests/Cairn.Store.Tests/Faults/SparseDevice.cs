using Cairn.Store.Devices;

namespace Cairn.Store.Tests.Faults;

/// <summary>
/// A sparse file that consumes space as it is allocated or written, on a file system that can fill up.
/// </summary>
internal sealed class SparseDevice(IBlockFile device) : IBlockFile
{
    private readonly HashSet<long> _blocks = [];

    /// <summary>Whether allocating new blocks fails.</summary>
    public bool IsFull { get; set; }

    public string Name => device.Name;

    public long Length => device.Length;

    public long MaxSpace => IsFull ? (long)_blocks.Count * IBlockFile.BlockSize : long.MaxValue;

    public void Allocate(long offset, long length)
    {
        for (long at = offset; at < offset + length; at += IBlockFile.BlockSize)
        {
            AllocateBlock(at);
        }
    }

    public void Read(long offset, Span<byte> buffer) => device.Read(offset, buffer);

    public void Write(long offset, ReadOnlySpan<byte> data)
    {
        for (int done = 0; done < data.Length; done += IBlockFile.BlockSize)
        {
            AllocateBlock(offset + done);
            device.Write(offset + done, data.Slice(done, IBlockFile.BlockSize));
        }
    }

    public void Sync() => device.Sync();

    public void Dispose() { }

    private void AllocateBlock(long offset)
    {
        if (!_blocks.Contains(offset) && IsFull)
        {
            throw new DiskFullException($"{Name}: no space left");
        }

        _blocks.Add(offset);
    }
}
