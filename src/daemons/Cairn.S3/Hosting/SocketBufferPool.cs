using System.Buffers;
using Microsoft.AspNetCore.Connections;

namespace Cairn.S3.Hosting;

/// <summary>Gives Kestrel larger buffers than its own 4 KiB, with which an upload takes one system call for each of them.</summary>
internal sealed class SocketBufferPool : MemoryPool<byte>, IMemoryPoolFactory<byte>
{
    public override int MaxBufferSize => 32 << 10;

    public MemoryPool<byte> Create(MemoryPoolOptions? options = null) => this;

    public override IMemoryOwner<byte> Rent(int minBufferSize = -1) => Shared.Rent(Math.Max(minBufferSize, MaxBufferSize));

    protected override void Dispose(bool disposing)
    {
        // The buffers belong to the shared pool.
    }
}
