using System.Buffers.Binary;
using Cairn.Common;
using Cairn.Store.Devices;

namespace Cairn.Store.Index;

/// <summary>Writes a run, in key order. <see cref="Add"/> only copies into memory; <see cref="WriteBlockIfFull"/> does the I/O.</summary>
internal sealed class IndexRunWriter : IDisposable
{
    private readonly IBlockStorage _storage;
    private readonly IBlockFile _file;
    private readonly ulong _run;
    private AlignedBuffer _buffer = new(IndexRunFormat.BlockBytesTarget * 2);
    private int _length = IndexRunFormat.HeaderBytes;
    private uint _blockEntries;
    private uint _blockNumber;
    private long _position;
    private long _entries;

    public IndexRunWriter(IBlockStorage storage, ulong run)
    {
        _storage = storage;
        _run = run;
        _file = storage.Open(IndexRunFormat.GetFileName(run), create: true);
    }

    /// <summary>Whether enough data is buffered for <see cref="WriteBlockIfFull"/> to write a block.</summary>
    public bool IsBlockFull => _length >= IndexRunFormat.BlockBytesTarget;

    public void Add(IndexKey key, ReadOnlySpan<byte> value, bool isTombstone)
    {
        Span<byte> entry = Reserve(IndexKey.Size + 10 + value.Length);
        BinaryPrimitives.WriteUInt64LittleEndian(entry, key.Owner);
        BinaryPrimitives.WriteUInt32LittleEndian(entry[8..], key.Item);
        BinaryPrimitives.WriteUInt32LittleEndian(entry[12..], (uint)key.Kind);
        int at = IndexKey.Size;
        uint length = isTombstone ? 0 : (uint)value.Length + 1;
        while (length >= 0x80)
        {
            entry[at++] = (byte)(length | 0x80);
            length >>= 7;
        }

        entry[at++] = (byte)length;
        value.CopyTo(entry[at..]);
        _length += at + value.Length;
        _blockEntries++;
        _entries++;
    }

    public void WriteBlockIfFull()
    {
        if (IsBlockFull)
        {
            WriteBlock();
        }
    }

    /// <summary>Writes the remaining entries and makes the run durable.</summary>
    public IndexRun Finish()
    {
        if (_blockEntries > 0)
        {
            WriteBlock();
        }

        _file.Sync();
        _storage.SyncDirectory("index");
        return new IndexRun(_run, _position, _entries);
    }

    public void Dispose()
    {
        _buffer.Dispose();
        _file.Dispose();
    }

    private Span<byte> Reserve(int bytes)
    {
        if (_length + bytes > _buffer.Capacity)
        {
            var larger = new AlignedBuffer((int)System.Numerics.BitOperations.RoundUpToPowerOf2((uint)(_length + bytes)));
            _buffer.Span[.._length].CopyTo(larger.Span);
            _buffer.Dispose();
            _buffer = larger;
        }

        return _buffer.Span[_length..];
    }

    private void WriteBlock()
    {
        int padded = AlignedBuffer.RoundUp(_length);
        Span<byte> block = _buffer.Span[..padded];
        block[_length..].Clear();
        BinaryPrimitives.WriteUInt32LittleEndian(block, IndexRunFormat.BlockMagic);
        BinaryPrimitives.WriteInt32LittleEndian(block[8..], _length - IndexRunFormat.HeaderBytes);
        BinaryPrimitives.WriteUInt32LittleEndian(block[12..], _blockEntries);
        BinaryPrimitives.WriteUInt64LittleEndian(block[16..], _run);
        BinaryPrimitives.WriteUInt64LittleEndian(block[24..], _blockNumber++);
        BinaryPrimitives.WriteUInt32LittleEndian(block[4..], Crc32C.Compute(block[8..]));
        _file.Write(_position, block);
        _position += padded;
        _length = IndexRunFormat.HeaderBytes;
        _blockEntries = 0;
    }
}
