using System.Buffers.Binary;
using Cairn.Common;
using Cairn.Store.Devices;

namespace Cairn.Store.Index;

/// <summary>Reads a run entry by entry, verifying the checksum of each block.</summary>
internal sealed class IndexRunReader : IDisposable
{
    private readonly IBlockFile _file;
    private readonly IndexRun _run;
    private AlignedBuffer _buffer = new(IndexRunFormat.BlockBytesTarget * 2);
    private long _position;
    private long _entriesRead;
    private uint _blockNumber;
    private int _at;
    private int _end;
    private int _valueAt;
    private int _valueLength;

    /// <exception cref="StoreFailedException">The run is missing.</exception>
    public IndexRunReader(IBlockStorage storage, IndexRun run)
    {
        _run = run;
        try
        {
            _file = storage.Open(IndexRunFormat.GetFileName(run.Id), create: false);
        }
        catch (FileNotFoundException e)
        {
            throw new StoreFailedException($"the index checkpoint refers to {IndexRunFormat.GetFileName(run.Id)}, which is missing", e);
        }
    }

    public IndexKey Key { get; private set; }

    public bool IsTombstone => _valueLength < 0;

    public ReadOnlySpan<byte> Value => IsTombstone ? default : _buffer.Span.Slice(_valueAt, _valueLength);

    /// <exception cref="StoreFailedException">The run is corrupt.</exception>
    public bool MoveNext()
    {
        if (_at == _end && !ReadBlock())
        {
            return false;
        }

        ReadOnlySpan<byte> block = _buffer.Span[.._end];
        if (_end - _at < IndexKey.Size + 1)
        {
            throw CreateCorruptionException("truncated entry");
        }

        Key = new IndexKey(
            BinaryPrimitives.ReadUInt64LittleEndian(block[_at..]),
            BinaryPrimitives.ReadUInt32LittleEndian(block[(_at + 8)..]),
            (IndexRecordKind)BinaryPrimitives.ReadUInt32LittleEndian(block[(_at + 12)..]));
        _at += IndexKey.Size;
        uint length = 0;
        for (int shift = 0; ; shift += 7)
        {
            if (_at == _end || shift > 28)
            {
                throw CreateCorruptionException("truncated entry");
            }

            byte b = block[_at++];
            length |= (uint)(b & 0x7f) << shift;
            if (b < 0x80)
            {
                break;
            }
        }

        _valueLength = (int)length - 1;
        _valueAt = _at;
        _at += Math.Max(0, _valueLength);
        if (_at > _end || _at < 0)
        {
            throw CreateCorruptionException("truncated entry");
        }

        _entriesRead++;
        return true;
    }

    public void Dispose()
    {
        _buffer.Dispose();
        _file.Dispose();
    }

    private bool ReadBlock()
    {
        if (_position == _run.Bytes)
        {
            return _entriesRead == _run.Entries
                ? false
                : throw CreateCorruptionException($"found {_entriesRead} entries, expected {_run.Entries}");
        }

        try
        {
            int first = (int)Math.Min(IndexRunFormat.BlockBytesTarget, _run.Bytes - _position);
            _file.Read(_position, _buffer.Span[..first]);
            ReadOnlySpan<byte> header = _buffer.Span;
            int length = BinaryPrimitives.ReadInt32LittleEndian(header[8..]);
            if (BinaryPrimitives.ReadUInt32LittleEndian(header) != IndexRunFormat.BlockMagic
                || length <= 0 || length > _run.Bytes - _position - IndexRunFormat.HeaderBytes
                || BinaryPrimitives.ReadUInt64LittleEndian(header[16..]) != _run.Id
                || BinaryPrimitives.ReadUInt64LittleEndian(header[24..]) != _blockNumber)
            {
                throw CreateCorruptionException("invalid block header");
            }

            int padded = AlignedBuffer.RoundUp(length + IndexRunFormat.HeaderBytes);
            ReadRemainderOfBlock(first, padded);
            if (Crc32C.Compute(_buffer.Span[8..padded]) != BinaryPrimitives.ReadUInt32LittleEndian(_buffer.Span[4..]))
            {
                throw CreateCorruptionException("checksum mismatch");
            }

            _blockNumber++;
            _position += padded;
            _at = IndexRunFormat.HeaderBytes;
            _end = IndexRunFormat.HeaderBytes + length;
            return true;
        }
        catch (IOException e) when (e is not StoreFailedException)
        {
            throw new StoreFailedException(
                $"cannot read index run {IndexRunFormat.GetFileName(_run.Id)} at offset {_position}: {e.Message}", e);
        }
    }

    private void ReadRemainderOfBlock(int bytesRead, int bytesNeeded)
    {
        if (bytesNeeded > _buffer.Capacity)
        {
            var larger = new AlignedBuffer(bytesNeeded);
            _buffer.Span[..bytesRead].CopyTo(larger.Span);
            _buffer.Dispose();
            _buffer = larger;
        }

        if (bytesNeeded > bytesRead)
        {
            _file.Read(_position + bytesRead, _buffer.Span[bytesRead..bytesNeeded]);
        }
    }

    private StoreFailedException CreateCorruptionException(string reason) =>
        new($"index checkpoint is corrupt: {reason} in {IndexRunFormat.GetFileName(_run.Id)} at offset {_position}");
}
