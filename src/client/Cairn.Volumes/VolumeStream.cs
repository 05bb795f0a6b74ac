using System.Buffers;
using Cairn.Client;
using Cairn.Common;

namespace Cairn.Volumes;

/// <summary>A seekable stream over a volume.</summary>
/// <remarks>
/// The callers of a stream reuse their buffers after a cancellation, whereas a volume's operation continues. A call
/// that can be canceled therefore uses a private buffer, which is left to the garbage collector unless the call
/// succeeds.
/// </remarks>
internal sealed class VolumeStream(Volume volume) : Stream
{
    private long _position;

    public override bool CanRead => true;

    public override bool CanSeek => true;

    public override bool CanWrite => !volume.IsReadOnly;

    public override long Length => volume.Size;

    public override long Position
    {
        get => _position;
        set
        {
            if (value < 0)
            {
                throw new ArgumentOutOfRangeException(nameof(value));
            }

            _position = value;
        }
    }

    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        int read;
        if (cancellationToken.CanBeCanceled)
        {
            byte[] copy = ArrayPool<byte>.Shared.Rent(buffer.Length);
            read = await volume.ReadAsync(_position, copy.AsMemory(0, buffer.Length), cancellationToken).NoContext();
            copy.AsMemory(0, read).CopyTo(buffer);
            BufferRelease.ReturnToSharedPool(copy);
        }
        else
        {
            read = await volume.ReadAsync(_position, buffer, CancellationToken.None).NoContext();
        }

        _position += read;
        return read;
    }

    public override async ValueTask WriteAsync(
        ReadOnlyMemory<byte> buffer,
        CancellationToken cancellationToken = default
    )
    {
        if (cancellationToken.CanBeCanceled)
        {
            byte[] copy = ArrayPool<byte>.Shared.Rent(buffer.Length);
            buffer.CopyTo(copy);
            await volume.WriteAsync(_position, copy.AsMemory(0, buffer.Length), cancellationToken).NoContext();
            BufferRelease.ReturnToSharedPool(copy);
        }
        else
        {
            await volume.WriteAsync(_position, buffer, CancellationToken.None).NoContext();
        }

        _position += buffer.Length;
    }

    public override Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        ReadAsync(buffer.AsMemory(offset, count), cancellationToken).AsTask();

    public override Task WriteAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        WriteAsync(buffer.AsMemory(offset, count), cancellationToken).AsTask();

    public override int Read(byte[] buffer, int offset, int count) =>
        ReadAsync(buffer.AsMemory(offset, count)).WaitForResult();

    public override void Write(byte[] buffer, int offset, int count) =>
        WriteAsync(buffer.AsMemory(offset, count)).AsTask().WaitForResult();

    public override Task FlushAsync(CancellationToken cancellationToken) =>
        volume.FlushAsync(cancellationToken).AsTask();

    public override void Flush()
    {
        // Completed writes are already durable.
    }

    public override long Seek(long offset, SeekOrigin origin)
    {
        long start = origin switch
        {
            SeekOrigin.Current => _position,
            SeekOrigin.End => Length,
            _ => 0,
        };

        long position = start + offset;
        Position = position;
        return position;
    }

    public override void SetLength(long value) =>
        throw new NotSupportedException("use VolumePool.ResizeAsync to change the size of a volume");
}
