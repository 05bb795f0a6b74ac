using System.Runtime.CompilerServices;
using Cairn.Buckets.Data;
using Cairn.Buckets.Export;

namespace Cairn.Buckets.Compression;

/// <summary>Reads a plain stream, and returns its encoded form as <see cref="FrameLayout"/> describes it.</summary>
/// <remarks>
/// After a few raw frames in a row, most frames go from the source to the reader's buffer without being examined or
/// copied. If no frame is compressed, there is no table, so the output equals the input.
/// </remarks>
/// <param name="maxSize">The greatest plain size that is allowed.</param>
internal sealed class FrameEncoder(Stream source, long maxSize, int frameBytes, BufferBudget budget) : ForwardStream
{
    /// <summary>After this many raw frames in a row, the data is presumed to be incompressible.</summary>
    private const int MaxAttempts = 2;

    /// <summary>In incompressible data, one frame in this many is examined, because the data may change.</summary>
    private const int ProbeInterval = 8;

    /// <summary>Unless the previous frame was compressed, this much of a frame is tried before all of it is.</summary>
    private const int ProbeBytes = 8 << 10;

    /// <summary>The encoded length of each frame. That of the last one is not used, and may be too large.</summary>
    private readonly List<int> _lengths = [];

    private readonly byte[] _entry = new byte[FrameLayout.EntryBytes];

    private byte[]? _buffer;

    /// <summary>The rest of the frame or of the table's entry that has been prepared last.</summary>
    private ReadOnlyMemory<byte> _unread;

    /// <summary>The rest of a frame that is not examined.</summary>
    private int _bytesToPass;

    private int _rawFramesInRow;
    private bool _hasSourceEnded;

    /// <summary>The frame that the last entry of the table was for, and its start.</summary>
    private int _listedFrame;

    private long _listedStart;

    /// <summary>The number of bytes that have been read from the source.</summary>
    public long PlainBytes { get; private set; }

    public bool HasCompressedFrame { get; private set; }

    /// <exception cref="S3Exception">The source is longer than is allowed.</exception>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        while (_unread.IsEmpty && !_hasSourceEnded)
        {
            if (_bytesToPass == 0)
            {
                await BeginFrameAsync(cancellationToken);
                continue;
            }

            int passed = await source.ReadAsync(buffer[..Math.Min(buffer.Length, _bytesToPass)], cancellationToken);
            CountPlainBytes(passed);
            _bytesToPass -= passed;
            if (passed > 0)
            {
                return passed;
            }

            _hasSourceEnded = true;
        }

        if (_unread.IsEmpty && HasCompressedFrame)
        {
            PrepareNextEntry();
        }

        int count = Math.Min(buffer.Length, _unread.Length);
        _unread[..count].CopyTo(buffer);
        _unread = _unread[count..];
        return count;
    }

    protected override void Dispose(bool disposing)
    {
        if (_buffer is not null)
        {
            _unread = default;
            budget.ReturnFrame(_buffer);
            _buffer = null;
        }

        base.Dispose(disposing);
    }

    /// <summary>Reads and encodes the next frame, or decides to pass it on as it arrives.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    private async ValueTask BeginFrameAsync(CancellationToken token)
    {
        // The source of a copy can supply many frames without ever waiting.
        token.ThrowIfCancellationRequested();

        if (_rawFramesInRow >= MaxAttempts && _rawFramesInRow % ProbeInterval != 0)
        {
            _bytesToPass = frameBytes;
            _lengths.Add(frameBytes);
            _rawFramesInRow++;
            return;
        }

        // A small blob gets a small buffer. With the additional byte, only a source that is too long can fill it.
        int capacity = (int)Math.Min(frameBytes, maxSize + 1);
        _buffer ??= budget.RentFrame(capacity);
        int plainBytes = await BlobStore.ReadUntilFullAsync(source, _buffer.AsMemory(0, capacity), token);
        CountPlainBytes(plainBytes);
        _hasSourceEnded = plainBytes < capacity;
        if (plainBytes > 0)
        {
            Encode(_buffer.AsMemory(0, plainBytes));
        }
    }

    private void Encode(Memory<byte> frame)
    {
        int length = IsWorthCompressing(frame.Span) ? FrameCodec.Compress(frame.Span) : frame.Length;
        if (length < frame.Length)
        {
            HasCompressedFrame = true;
            _rawFramesInRow = 0;
        }
        else
        {
            _rawFramesInRow++;
        }

        _lengths.Add(length);
        _unread = frame[..length];
    }

    private bool IsWorthCompressing(ReadOnlySpan<byte> frame)
    {
        bool followsCompressedFrame = HasCompressedFrame && _rawFramesInRow == 0;
        if (followsCompressedFrame || frame.Length <= 2 * ProbeBytes)
        {
            return true;
        }

        // The start of a file is often a header that is unlike the rest.
        ReadOnlySpan<byte> sample = frame.Slice((frame.Length - ProbeBytes) / 2, ProbeBytes);
        return FrameCodec.IsCompressible(sample);
    }

    private void CountPlainBytes(int count) => PlainBytes = BlobStore.AddWithinLimit(PlainBytes, count, maxSize);

    /// <summary>Makes the next entry of the table the unread bytes, unless the table is complete.</summary>
    private void PrepareNextEntry()
    {
        FrameLayout layout = new(BlobId: "", PlainBytes, frameBytes, EncodedBytes: 0);
        if (_listedFrame + 1 == layout.Frames)
        {
            return;
        }

        _listedStart += _lengths[_listedFrame];
        _listedFrame++;
        layout.WriteEntry(_listedFrame, _listedStart, _entry);
        _unread = _entry;
    }
}
