using System.Buffers;
using Cairn.Common;
using Microsoft.AspNetCore.Connections;

namespace Cairn.S3.Hosting;

/// <summary>
/// Gives Kestrel larger buffers than its own 4 KiB, with which an upload takes one system call for each of them.
/// </summary>
internal sealed class SocketBufferPool : MemoryPool<byte>, IMemoryPoolFactory<byte>
{
    public override int MaxBufferSize => 32 << 10;

    public MemoryPool<byte> Create(MemoryPoolOptions? options = null) => this;

    public override IMemoryOwner<byte> Rent(int minBufferSize = -1) =>
        new Block(Math.Max(minBufferSize, MaxBufferSize));

    protected override void Dispose(bool disposing)
    {
        // The buffers belong to the shared pool.
    }

    private sealed class Block(int minBytes) : IMemoryOwner<byte>
    {
        private byte[]? _array = ArrayPool<byte>.Shared.Rent(minBytes);

        public Memory<byte> Memory => _array ?? throw new ObjectDisposedException(nameof(Block));

        public void Dispose()
        {
            byte[]? array = _array;
            _array = null;
            if (array is not null)
            {
                BufferRelease.ReturnToSharedPool(array);
            }
        }
    }
}
