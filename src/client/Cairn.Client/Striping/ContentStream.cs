namespace Cairn.Client.Striping;

/// <summary>
/// One version of a file as a seekable stream. During sequential reads the read-ahead grows, up to a whole piece. After a seek it starts
/// small again.
/// </summary>
internal sealed class ContentStream(FileContent content) : Stream
{
    private const int AheadBytesMin = 64 << 10;

    private ReadBuffer? _part;
    private long _partStart;
    private int _aheadBytes = AheadBytesMin;
    private long _position;

    public override bool CanRead => true;

    public override bool CanSeek => true;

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
        if (buffer.IsEmpty || _position >= Length)
        {
            return 0;
        }

        if (_position < _partStart || _position >= PartEnd)
        {
            await FetchAsync(buffer.Length, cancellationToken).ConfigureAwait(false);
        }

        ReadOnlyMemory<byte> there = _part!.Memory[(int)(_position - _partStart)..];
        there = there[..Math.Min(there.Length, buffer.Length)];
        there.CopyTo(buffer);
        _position += there.Length;
        return there.Length;
    }

    public override Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) =>
        ReadAsync(buffer.AsMemory(offset, count), cancellationToken).AsTask();

    public override int Read(byte[] buffer, int offset, int count) => ReadAsync(buffer.AsMemory(offset, count)).WaitForResult();

    public override long Seek(long offset, SeekOrigin origin) => Position = offset + origin switch
    {
        SeekOrigin.Begin => 0,
        SeekOrigin.Current => _position,
        SeekOrigin.End => Length,
        _ => throw new ArgumentOutOfRangeException(nameof(origin)),
    };

    public override void Flush()
    {
        // Nothing is ever written.
    }

    public override void SetLength(long value) => throw new NotSupportedException("the stream is for reading");

    public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException("the stream is for reading");

    protected override void Dispose(bool disposing)
    {
        _part?.Dispose();
        _part = null;
        base.Dispose(disposing);
    }

    private async Task FetchAsync(int wanted, CancellationToken cancellationToken)
    {
        bool goesOn = _part is not null && _position == PartEnd;
        _aheadBytes = goesOn ? Math.Min(_aheadBytes * 2, content.PieceBytes) : AheadBytesMin;
        long inPiece = content.PieceBytes - (_position % content.PieceBytes);
        int length = (int)Math.Min(Math.Max(_aheadBytes, wanted), Math.Min(inPiece, Length - _position));
        ReadBuffer part = await content.ReadAsync(_position, length, cancellationToken).ConfigureAwait(false);
        _part?.Dispose();
        (_part, _partStart) = (part, _position);
    }
}
