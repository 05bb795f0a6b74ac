using System.Buffers.Binary;
using Cairn.Common;
using Cairn.Store.Devices;
using Cairn.Store.Index;

namespace Cairn.Store.Conversion;

/// <summary>Reads a run entry by entry, verifying the checksum of each block.</summary>
internal sealed class LegacyRunReader : IDisposable
{
    private const uint BlockMagic = 0x4b4c4252; // "RBLK"
    private const int HeaderBytes = 32;
    private const int KeyBytes = 16;
    private const int BlockBytesTarget = 256 << 10;

    private readonly IBlockFile _file;
    private readonly LegacyRun _run;
    private AlignedBuffer _buffer = new(BlockBytesTarget * 2);
    private long _position;
    private long _entriesRead;
    private uint _blockNumber;
    private int _at;
    private int _end;
    private int _valueAt;
    private int _valueLength;

    /// <exception cref="StoreFailedException">The run is missing.</exception>
    public LegacyRunReader(IBlockStorage storage, LegacyRun run)
    {
        _run = run;
        try
        {
            _file = storage.Open(IndexTable.GetFileName(run.Id), create: false);
        }
        catch (FileNotFoundException e)
        {
            throw new StoreFailedException($"the index checkpoint refers to {IndexTable.GetFileName(run.Id)}, which is missing", e);
        }
    }

    public (LegacyRecordKind Kind, ulong Owner, uint Item) Key { get; private set; }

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
        if (_end - _at < KeyBytes + 1)
        {
            throw CreateCorruptionException("truncated entry");
        }

        Key = (
            (LegacyRecordKind)BinaryPrimitives.ReadUInt32LittleEndian(block[(_at + 12)..]),
            BinaryPrimitives.ReadUInt64LittleEndian(block[_at..]),
            BinaryPrimitives.ReadUInt32LittleEndian(block[(_at + 8)..]));
        _at += KeyBytes;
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
            int first = (int)Math.Min(BlockBytesTarget, _run.Bytes - _position);
            _file.Read(_position, _buffer.Span[..first]);
            ReadOnlySpan<byte> header = _buffer.Span;
            int length = BinaryPrimitives.ReadInt32LittleEndian(header[8..]);
            if (BinaryPrimitives.ReadUInt32LittleEndian(header) != BlockMagic
                || length <= 0 || length > _run.Bytes - _position - HeaderBytes
                || BinaryPrimitives.ReadUInt64LittleEndian(header[16..]) != _run.Id
                || BinaryPrimitives.ReadUInt64LittleEndian(header[24..]) != _blockNumber)
            {
                throw CreateCorruptionException("invalid block header");
            }

            int padded = AlignedBuffer.RoundUp(length + HeaderBytes);
            ReadRemainderOfBlock(first, padded);
            if (Crc32C.Compute(_buffer.Span[8..padded]) != BinaryPrimitives.ReadUInt32LittleEndian(_buffer.Span[4..]))
            {
                throw CreateCorruptionException("checksum mismatch");
            }

            _blockNumber++;
            _position += padded;
            _at = HeaderBytes;
            _end = HeaderBytes + length;
            return true;
        }
        catch (IOException e) when (e is not StoreFailedException)
        {
            throw new StoreFailedException(
                $"cannot read index run {IndexTable.GetFileName(_run.Id)} at offset {_position}: {e.Message}", e);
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
        new($"index checkpoint is corrupt: {reason} in {IndexTable.GetFileName(_run.Id)} at offset {_position}");
}
