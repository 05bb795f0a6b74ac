using Cairn.Messaging.DataPlane.Transport;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Reads data from a client. Small reads are served from a buffer, and large ones are received directly into their
/// destination.
/// </summary>
internal sealed class BufferedChannelReader(IByteChannel channel)
{
    private const int BufferBytes = 64 << 10;

    private readonly byte[] _buffer = new byte[BufferBytes];

    // The bytes from _start up to _end have been received but not yet read.
    private int _start;
    private int _end;

    public bool IsEmpty => _start == _end;

    /// <summary>Receives into the buffer until it holds the requested number of bytes, and consumes them.</summary>
    /// <returns>The requested bytes, valid until the next call, or null at the end of the stream.</returns>
    public async ValueTask<ReadOnlyMemory<byte>?> ReadAsync(int count, CancellationToken cancellationToken)
    {
        while (_end - _start < count)
        {
            bool fitsInPlace = count <= _buffer.Length - _start;
            if (!fitsInPlace || IsEmpty)
            {
                MoveUnreadBytesToFront();
            }

            int received = await channel.ReceiveAsync(_buffer.AsMemory(_end), cancellationToken).ConfigureAwait(false);
            if (received == 0)
            {
                return null;
            }

            _end += received;
        }

        ReadOnlyMemory<byte> bytes = _buffer.AsMemory(_start, count);
        _start += count;
        return bytes;
    }

    /// <summary>Fills the destination, first from the buffer and then directly from the channel.</summary>
    /// <returns>False at the end of the stream.</returns>
    public async ValueTask<bool> ReadAsync(Memory<byte> destination, CancellationToken cancellationToken)
    {
        int buffered = Math.Min(destination.Length, _end - _start);
        _buffer.AsSpan(_start, buffered).CopyTo(destination.Span);
        _start += buffered;
        destination = destination[buffered..];

        while (!destination.IsEmpty)
        {
            int received = await channel.ReceiveBulkAsync(destination, cancellationToken).ConfigureAwait(false);
            if (received == 0)
            {
                return false;
            }

            destination = destination[received..];
        }

        return true;
    }

    /// <returns>False at the end of the stream.</returns>
    public async ValueTask<bool> SkipAsync(long count, CancellationToken cancellationToken)
    {
        while (count > 0)
        {
            int chunkLength = (int)Math.Min(count, BufferBytes);
            ReadOnlyMemory<byte>? skipped = await ReadAsync(chunkLength, cancellationToken).ConfigureAwait(false);
            if (skipped is null)
            {
                return false;
            }

            count -= chunkLength;
        }

        return true;
    }

    private void MoveUnreadBytesToFront()
    {
        _buffer.AsSpan(_start.._end).CopyTo(_buffer);
        _end -= _start;
        _start = 0;
    }
}
