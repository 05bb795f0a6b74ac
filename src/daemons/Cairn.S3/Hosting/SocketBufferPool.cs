using System.Buffers;
using Cairn.Messaging.DataPlane;
using Microsoft.AspNetCore.Connections;

namespace Cairn.S3.Hosting;

/// <summary>
/// Gives Kestrel larger buffers than its own 4 KiB, with which an upload takes one system call for each of them.
/// </summary>
/// <remarks>The framework's pool keeps only a few dozen buffers, so a flood of connections would make much garbage.</remarks>
internal sealed class SocketBufferPool : MemoryPool<byte>, IMemoryPoolFactory<byte>
{
    private long _rentedBytes;

    public override int MaxBufferSize => 32 << 10;

    /// <summary>The size of the buffers that all connections hold now.</summary>
    public long RentedBytes => Volatile.Read(ref _rentedBytes);

    public MemoryPool<byte> Create(MemoryPoolOptions? options = null) => this;

    public override IMemoryOwner<byte> Rent(int minBufferSize = -1)
    {
        PooledBuffer buffer = PooledBuffer.Rent(Math.Max(minBufferSize, MaxBufferSize), out Memory<byte> memory);
        Interlocked.Add(ref _rentedBytes, buffer.Length);
        return new Block(this, buffer, memory);
    }

    protected override void Dispose(bool disposing)
    {
        // The buffers belong to the shared pool.
    }

    private sealed class Block(SocketBufferPool pool, PooledBuffer rented, Memory<byte> memory) : IMemoryOwner<byte>
    {
        private PooledBuffer? _buffer = rented;

        public Memory<byte> Memory => _buffer is null ? throw new ObjectDisposedException(nameof(Block)) : memory;

        public void Dispose()
        {
            PooledBuffer? buffer = _buffer;
            _buffer = null;
            if (buffer is not null)
            {
                Interlocked.Add(ref pool._rentedBytes, -buffer.Length);
                buffer.Dispose();
            }
        }
    }
}
