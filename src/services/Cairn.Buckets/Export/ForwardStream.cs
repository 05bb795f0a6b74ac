namespace Cairn.Buckets.Export;

/// <summary>A stream that can only be read, once, with <see cref="Stream.ReadAsync(Memory{byte}, CancellationToken)"/>.</summary>
public abstract class ForwardStream : Stream
{
    public override bool CanRead => true;

    public override bool CanSeek => false;

    public override bool CanWrite => false;

    public override long Length => throw new NotSupportedException();

    public override long Position
    {
        get => throw new NotSupportedException();
        set => throw new NotSupportedException();
    }

    public abstract override ValueTask<int> ReadAsync(
        Memory<byte> buffer,
        CancellationToken cancellationToken = default
    );

    public override Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        ReadAsync(buffer.AsMemory(offset, count), cancellationToken).AsTask();

    public override int Read(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();

    public override void Flush() { }
}

/// <summary>Reads a sequence of chunks. It must be disposed asynchronously.</summary>
internal sealed class ChunkStream(IAsyncEnumerator<ReadOnlyMemory<byte>> chunks) : ForwardStream
{
    private ReadOnlyMemory<byte> _unread;

    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        while (_unread.IsEmpty)
        {
            if (!await chunks.MoveNextAsync())
            {
                return 0;
            }

            _unread = chunks.Current;
        }

        int count = Math.Min(buffer.Length, _unread.Length);
        _unread[..count].CopyTo(buffer);
        _unread = _unread[count..];
        return count;
    }

    public override async ValueTask DisposeAsync()
    {
        _unread = default;
        await chunks.DisposeAsync();
        await base.DisposeAsync();
    }
}

/// <summary>Reads the next bytes of another stream, which must have that many.</summary>
internal sealed class SectionStream(Stream source, long length) : ForwardStream
{
    private long _remaining = length;

    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        int wanted = (int)Math.Min(buffer.Length, _remaining);
        if (wanted == 0)
        {
            return 0;
        }

        int count = await source.ReadAsync(buffer[..wanted], cancellationToken);
        if (count == 0)
        {
            throw new S3Exception(S3Error.IncompleteBody, "The data of the version is shorter than its size.");
        }

        _remaining -= count;
        return count;
    }
}
