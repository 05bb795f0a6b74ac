namespace Cairn.Cli.Volumes.Transfer;

/// <summary>A stream whose first bytes were read ahead to detect its format. It replays them, because a pipe cannot seek.</summary>
internal sealed class PeekableStream : Stream
{
    private readonly Stream _inner;
    private ReadOnlyMemory<byte> _head;

    private PeekableStream(Stream inner, ReadOnlyMemory<byte> head) => (_inner, _head) = (inner, head);

    /// <summary>The total length in bytes, or null for a pipe.</summary>
    public long? KnownLength => _inner.CanSeek ? _inner.Length : null;

    public override bool CanRead => true;

    public override bool CanSeek => false;

    public override bool CanWrite => false;

    public override long Length => throw new NotSupportedException();

    public override long Position
    {
        get => throw new NotSupportedException();
        set => throw new NotSupportedException();
    }

    /// <param name="inner">The underlying stream, which the result owns.</param>
    public static async Task<PeekableStream> OpenAsync(Stream inner, int headBytes, CancellationToken cancellationToken)
    {
        byte[] head = new byte[headBytes];
        int read = await inner.ReadAtLeastAsync(head, headBytes, throwOnEndOfStream: false, cancellationToken);
        return new PeekableStream(inner, head.AsMemory(0, read));
    }

    /// <summary>Skips the given bytes if the stream starts with them.</summary>
    public bool TrySkip(ReadOnlySpan<byte> prefix)
    {
        bool matches = _head.Span.StartsWith(prefix);
        _head = matches ? _head[prefix.Length..] : _head;
        return matches;
    }

    public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) => _head.IsEmpty
        ? _inner.ReadAsync(buffer, cancellationToken)
        : ValueTask.FromResult(ReadPeekedBytes(buffer.Span));

    public override int Read(byte[] buffer, int offset, int count) =>
        _head.IsEmpty ? _inner.Read(buffer, offset, count) : ReadPeekedBytes(buffer.AsSpan(offset, count));

    public override void Flush()
    {
    }

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();

    public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    protected override void Dispose(bool disposing)
    {
        _inner.Dispose();
        base.Dispose(disposing);
    }

    private int ReadPeekedBytes(Span<byte> to)
    {
        int count = Math.Min(to.Length, _head.Length);
        _head.Span[..count].CopyTo(to);
        _head = _head[count..];
        return count;
    }
}
