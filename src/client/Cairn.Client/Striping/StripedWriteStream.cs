using System.Buffers;

namespace Cairn.Client.Striping;

/// <summary>
/// A write-only stream that collects sequential writes, so that several stripe units are written in parallel.
/// </summary>
internal sealed class StripedWriteStream(StripedObject target, long length, bool isAppend) : Stream
{
    private const int MaxBufferedBytes = 4 * StripedObject.ObjectSize;

    /// <summary>The unflushed data. It is null during a flush, after a failed flush, and after disposal.</summary>
    private ArrayBufferWriter<byte>? _buffer = new();

    /// <summary>The position of the first byte of the buffer.</summary>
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

    private ArrayBufferWriter<byte> Buffer => _buffer ?? throw CreateUnusableError();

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
            if (Buffer.WrittenCount >= MaxBufferedBytes)
            {
                await FlushAsync(cancellationToken).NoContext();
            }
        }
    }

    /// <summary>
    /// Appends the buffered data to the object, or writes it at its position. After a failure, the stream is unusable.
    /// </summary>
    public override async Task FlushAsync(CancellationToken cancellationToken)
    {
        ArrayBufferWriter<byte> data = Buffer;
        if (data.WrittenCount == 0)
        {
            return;
        }

        // The Buffer property throws while this field is null, and the field is restored only if the write succeeds.
        // After a failure, the buffer must not be reused, because an operation may still be sent from it.
        _buffer = null;
        if (isAppend)
        {
            // Other clients may have appended too, so the position becomes the new end of the object.
            _length = await target.AppendAsync(data.WrittenMemory, cancellationToken).NoContext();
            _start = _length;
        }
        else
        {
            _length = await target.WriteAsync(_start, data.WrittenMemory, cancellationToken).NoContext();
            _start += data.WrittenCount;
        }

        _buffer = data;
        data.ResetWrittenCount();
    }

    public override Task WriteAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        WriteAsync(buffer.AsMemory(offset, count), cancellationToken).AsTask();

    public override void Write(byte[] buffer, int offset, int count) =>
        WriteAsync(buffer, offset, count, default).WaitForResult();

    public override void Flush() => FlushAsync(default).WaitForResult();

    public override long Seek(long offset, SeekOrigin origin)
    {
        long originPosition = origin switch
        {
            SeekOrigin.Begin => 0,
            SeekOrigin.Current => Position,
            SeekOrigin.End => Length,
            _ => throw new ArgumentOutOfRangeException(nameof(origin)),
        };
        long position = originPosition + offset;
        Position = position;
        return position;
    }

    public override void SetLength(long value)
    {
        RequireSeekable();
        Flush();
        target.TruncateAsync(value).WaitForResult();
        _length = value;
        _start = Math.Min(_start, value);
    }

    public override int Read(byte[] buffer, int offset, int count) =>
        throw new NotSupportedException("the stream is write-only");

    public override async ValueTask DisposeAsync()
    {
        if (CanWrite)
        {
            await FlushAsync(default).NoContext();
        }

        _buffer = null;
        _isDisposed = true;
        GC.SuppressFinalize(this);
    }

    protected override void Dispose(bool disposing)
    {
        DisposeAsync().AsTask().WaitForResult();
        base.Dispose(disposing);
    }

    private InvalidOperationException CreateUnusableError()
    {
        if (_isDisposed)
        {
            return new ObjectDisposedException(nameof(Stream));
        }

        return new InvalidOperationException($"an earlier write to '{target.Name}' has failed; open it again");
    }

    private void RequireSeekable()
    {
        if (isAppend)
        {
            throw new NotSupportedException("the stream only appends");
        }
    }
}
