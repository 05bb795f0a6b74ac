namespace Cairn.Client.Striping;

/// <summary>
/// One version of a striped object as a seekable stream. During sequential reads the read-ahead grows, up to a full
/// stripe unit. After a seek it starts small again.
/// </summary>
internal sealed class StripedReadStream(StripedObjectReader content) : Stream
{
    private const int MinReadAheadBytes = 64 << 10;

    /// <summary>The part of the object that was fetched last. It begins at <see cref="_partStart"/>.</summary>
    private ReadBuffer? _part;
    private long _partStart;
    private int _readAheadBytes = MinReadAheadBytes;
    private long _position;
    private bool _isDisposed;

    public override bool CanRead => !_isDisposed;

    public override bool CanSeek => !_isDisposed;

    public override bool CanWrite => false;

    public override long Length => content.Size;

    public override long Position
    {
        get => _position;
        set
        {
            ArgumentOutOfRangeException.ThrowIfNegative(value);
            _position = value;
        }
    }

    private long PartEnd => _partStart + (_part?.Memory.Length ?? 0);

    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        ObjectDisposedException.ThrowIf(_isDisposed, this);
        if (buffer.IsEmpty || _position >= Length)
        {
            return 0;
        }

        if (_position < _partStart || _position >= PartEnd)
        {
            await FetchAsync(buffer.Length, cancellationToken).NoContext();
        }

        ReadOnlyMemory<byte> available = _part!.Memory[(int)(_position - _partStart)..];
        int count = Math.Min(available.Length, buffer.Length);
        available[..count].CopyTo(buffer);
        _position += count;
        return count;
    }

    public override Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        ReadAsync(buffer.AsMemory(offset, count), cancellationToken).AsTask();

    public override int Read(byte[] buffer, int offset, int count) =>
        ReadAsync(buffer.AsMemory(offset, count)).WaitForResult();

    public override long Seek(long offset, SeekOrigin origin)
    {
        long originPosition = origin switch
        {
            SeekOrigin.Begin => 0,
            SeekOrigin.Current => _position,
            SeekOrigin.End => Length,
            _ => throw new ArgumentOutOfRangeException(nameof(origin)),
        };
        long position = originPosition + offset;
        Position = position;
        return position;
    }

    public override void Flush()
    {
        // Nothing is ever written.
    }

    public override void SetLength(long value) => throw new NotSupportedException("the stream is read-only");

    public override void Write(byte[] buffer, int offset, int count) =>
        throw new NotSupportedException("the stream is read-only");

    protected override void Dispose(bool disposing)
    {
        _part?.Dispose();
        _part = null;
        _isDisposed = true;
        base.Dispose(disposing);
    }

    /// <summary>Fetches the part that starts at the current position. A part never spans two stripe units.</summary>
    private async Task FetchAsync(int requested, CancellationToken cancellationToken)
    {
        bool isSequential = _part is not null && _position == PartEnd;
        _readAheadBytes = isSequential ? Math.Min(_readAheadBytes * 2, content.StripeUnitBytes) : MinReadAheadBytes;

        int wanted = Math.Max(_readAheadBytes, requested);
        long remainingInUnit = content.StripeUnitBytes - (_position % content.StripeUnitBytes);
        long available = Math.Min(remainingInUnit, Length - _position);
        int length = (int)Math.Min(wanted, available);

        ReadBuffer part = await content.ReadAsync(_position, length, cancellationToken).NoContext();
        _part?.Dispose();
        _part = part;
        _partStart = _position;
    }
}
