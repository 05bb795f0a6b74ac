using System.Buffers;
using Cairn.Common;
using Microsoft.AspNetCore.Connections;

namespace Cairn.S3.Hosting;

/// <summary>
/// Gives Kestrel larger buffers than its own 4 KiB, with which an upload takes one system call for each of them.
/// </summary>
internal sealed class SocketBufferPool : MemoryPool<byte>, IMemoryPoolFactory<byte>
{
    private long _rentedBytes;

    public override int MaxBufferSize => 32 << 10;

    /// <summary>The size of the buffers that all connections hold now.</summary>
    public long RentedBytes => Volatile.Read(ref _rentedBytes);

    public MemoryPool<byte> Create(MemoryPoolOptions? options = null) => this;

    public override IMemoryOwner<byte> Rent(int minBufferSize = -1)
    {
        byte[] array = ArrayPool<byte>.Shared.Rent(Math.Max(minBufferSize, MaxBufferSize));
        Interlocked.Add(ref _rentedBytes, array.Length);
        return new Block(this, array);
    }

    protected override void Dispose(bool disposing)
    {
        // The buffers belong to the shared pool.
    }

    private sealed class Block(SocketBufferPool pool, byte[] rented) : IMemoryOwner<byte>
    {
        private byte[]? _array = rented;

        public Memory<byte> Memory => _array ?? throw new ObjectDisposedException(nameof(Block));

        public void Dispose()
        {
            byte[]? array = _array;
            _array = null;
            if (array is not null)
            {
                Interlocked.Add(ref pool._rentedBytes, -array.Length);
                BufferRelease.ReturnToSharedPool(array);
            }
        }
    }
}
