using System.Buffers;

namespace Cairn.Client.Striping;

/// <summary>
/// A write-only stream that collects sequential writes, so that several stripe units are written in parallel.
/// </summary>
internal sealed class StripedWriteStream(StripedObject target, long length, bool isAppend) : Stream
{
    private const int MaxBufferedBytes = 4 * StripedObject.ObjectSize;

    private ArrayBufferWriter<byte>? _buffer = new();
    private long _start = isAppend ? length : 0;
    private long _length = length;
    private bool _isDisposed;

    public override bool CanRead => false;

    public override bool CanSeek => !isAppend && CanWrite;

    public override bool CanWrite => _buffer is not null;

    public override long Length => Buffer.WrittenCount > 0 ? Math.Max(_length, Position) : _length;

    public override long Position
    {
        get => _start + Buffer.WrittenCount;
        set
        {
            ArgumentOutOfRangeException.ThrowIfNegative(value);
            if (value != Position)
            {
                RequireSeekable();
                Flush();
                _start = value;
            }
        }
    }

    private ArrayBufferWriter<byte> Buffer =>
        _buffer
        ?? throw (
            _isDisposed
                ? new ObjectDisposedException(nameof(Stream))
                : new InvalidOperationException($"an earlier write to '{target.Name}' has failed; open it again")
        );

    public override async ValueTask WriteAsync(
        ReadOnlyMemory<byte> buffer,
        CancellationToken cancellationToken = default
    )
    {
        while (!buffer.IsEmpty)
        {
            int count = Math.Min(buffer.Length, MaxBufferedBytes - Buffer.WrittenCount);
            Buffer.Write(buffer.Span[..count]);
            buffer = buffer[count..];
            await (
                Buffer.WrittenCount < MaxBufferedBytes ? Task.CompletedTask : FlushAsync(cancellationToken)
            ).NoContext();
        }
    }

    public override async Task FlushAsync(CancellationToken cancellationToken)
    {
        if (Buffer is { WrittenCount: > 0 } data)
        {
            _buffer = null; // After a failure, an operation may still be sent from it.
            _length = await (
                isAppend
                    ? target.AppendAsync(data.WrittenMemory, cancellationToken)
                    : target.WriteAsync(_start, data.WrittenMemory, cancellationToken)
            ).NoContext();
            (_start, _buffer) = (isAppend ? _length : _start + data.WrittenCount, data);
            data.ResetWrittenCount();
        }
    }

    public override Task WriteAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        WriteAsync(buffer.AsMemory(offset, count), cancellationToken).AsTask();

    public override void Write(byte[] buffer, int offset, int count) =>
        WriteAsync(buffer, offset, count, default).WaitForResult();

    public override void Flush() => FlushAsync(default).WaitForResult();

    public override long Seek(long offset, SeekOrigin origin) =>
        Position =
            offset
            + origin switch
            {
                SeekOrigin.Begin => 0,
                SeekOrigin.Current => Position,
                SeekOrigin.End => Length,
                _ => throw new ArgumentOutOfRangeException(nameof(origin)),
            };

    public override void SetLength(long value)
    {
        RequireSeekable();
        Flush();
        target.TruncateAsync(value).WaitForResult();
        (_length, _start) = (value, Math.Min(_start, value));
    }

    public override int Read(byte[] buffer, int offset, int count) =>
        throw new NotSupportedException("the stream is write-only");

    public override async ValueTask DisposeAsync()
    {
        await (CanWrite ? FlushAsync(default) : Task.CompletedTask).NoContext();
        (_buffer, _isDisposed) = (null, true);
        GC.SuppressFinalize(this);
    }

    protected override void Dispose(bool disposing)
    {
        DisposeAsync().AsTask().WaitForResult();
        base.Dispose(disposing);
    }

    private void RequireSeekable()
    {
        if (isAppend)
        {
            throw new NotSupportedException("the stream only appends");
        }
    }
}
