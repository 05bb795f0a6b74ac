using System.Numerics;
using System.Runtime.InteropServices;
using Cairn.Common;
using Cairn.Common.Checksums;
using Cairn.Store.Devices;
using Cairn.Store.Rings;

namespace Cairn.Store.Wal;

/// <summary>
/// A WAL batch that is being built. The header and records are in one buffer and the data blocks in another, since both
/// grow.
/// </summary>
internal sealed class WalBatchBuffer : IDisposable
{
    /// <summary>A buffer that a large transaction has grown beyond this size is not retained.</summary>
    private const int MaxRetainedRecordBytes = 4 << 20;

    /// <summary>A record is preceded by two varints of up to five bytes: its first block and its length.</summary>
    private const int MaxRecordPrefixBytes = 10;

    private readonly List<uint> _blockChecksums = [];
    private AlignedBuffer _records = new(64 << 10);
    private AlignedBuffer _blocks = new(256 << 10);
    private int _blockBytes;

    /// <summary>The number of records.</summary>
    public uint Count { get; private set; }

    /// <summary>The size of the header and the records.</summary>
    public int RecordBytes { get; private set; } = WalFormat.HeaderBytes;

    /// <summary>The offset of the data blocks in the batch, or 0 if there are none.</summary>
    public int BlocksOffset => _blockBytes == 0 ? 0 : AlignedBuffer.RoundUp(RecordBytes);

    /// <summary>The length of the batch. The write is rounded up to the block size.</summary>
    public int Length => _blockBytes == 0 ? RecordBytes : BlocksOffset + _blockBytes;

    /// <summary>The header, which <see cref="WalWriter"/> fills in.</summary>
    public Span<byte> Header => _records.Span[..WalFormat.HeaderBytes];

    private IoBuffer Records => _records.AsIoBuffer(AlignedBuffer.RoundUp(RecordBytes));

    private IoBuffer Blocks => _blocks.AsIoBuffer(_blockBytes);

    public void Clear()
    {
        Count = 0;
        RecordBytes = WalFormat.HeaderBytes;
        _blockBytes = 0;
        _blockChecksums.Clear();
        if (_records.Capacity > MaxRetainedRecordBytes)
        {
            _records.Dispose();
            _records = new AlignedBuffer(MaxRetainedRecordBytes);
        }
    }

    /// <summary>
    /// Reserves space for the next record. Its blocks, if any, must be added next. The span is valid until the next
    /// call.
    /// </summary>
    public Span<byte> AddRecord(int bytes)
    {
        Reserve(ref _records, RecordBytes, bytes + MaxRecordPrefixBytes);
        uint firstBlock = (uint)_blockBytes / IBlockFile.BlockSize;
        AppendVarUInt(firstBlock);
        AppendVarUInt((uint)bytes);

        Span<byte> record = _records.Span.Slice(RecordBytes, bytes);
        RecordBytes += bytes;
        Count++;
        return record;
    }

    /// <summary>
    /// Appends data of the most recently added record to the block area, which follows the records in a batch. The data
    /// starts at a block boundary, and is padded with zeros to whole blocks.
    /// </summary>
    /// <param name="checksum">The data's checksum. It is only used if the data is exactly one block.</param>
    public void AddBlocks(ReadOnlySpan<byte> data, uint checksum)
    {
        int bytes = AlignedBuffer.RoundUp(data.Length);
        Reserve(ref _blocks, _blockBytes, bytes);
        Span<byte> blocks = _blocks.Span.Slice(_blockBytes, bytes);
        data.CopyTo(blocks);
        blocks[data.Length..].Clear();
        _blockBytes += bytes;

        // The checksum of the batch is combined from one checksum for each block. For exactly one block, the caller has
        // already computed it.
        if (data.Length == IBlockFile.BlockSize)
        {
            _blockChecksums.Add(checksum);
            return;
        }

        for (int offset = 0; offset < blocks.Length; offset += IBlockFile.BlockSize)
        {
            ReadOnlySpan<byte> block = blocks.Slice(offset, IBlockFile.BlockSize);
            _blockChecksums.Add(Crc32C.Compute(block));
        }
    }

    /// <summary>Computes the checksum of the batch, starting at the given offset in the header.</summary>
    public uint ComputeChecksum(int start)
    {
        int end = _blockBytes == 0 ? RecordBytes : BlocksOffset;
        uint recordsChecksum = Crc32C.Compute(_records.Span[start..end]);
        return Crc32CCombiner.Append(recordsChecksum, CollectionsMarshal.AsSpan(_blockChecksums));
    }

    /// <summary>Fills the gap between the end of the records and the next block with zeroes.</summary>
    public void Pad()
    {
        int padded = AlignedBuffer.RoundUp(RecordBytes);
        Reserve(ref _records, RecordBytes, padded - RecordBytes);
        _records.Span[RecordBytes..padded].Clear();
    }

    public void WriteTo(IBlockFile file, long position, WriteGroup group) =>
        file.Write(position, GetNonEmptyBuffers([Records, Blocks]), group);

    public void WriteTo(DiskRing ring, FileLocation location, IRingWaiter waiter) =>
        ring.WriteDurably(location, GetNonEmptyBuffers([Records, Blocks]), waiter);

    public void Dispose()
    {
        _records.Dispose();
        _blocks.Dispose();
    }

    private ReadOnlySpan<IoBuffer> GetNonEmptyBuffers(ReadOnlySpan<IoBuffer> both) =>
        _blockBytes == 0 ? both[..1] : both;

    /// <summary>
    /// Appends a value in groups of seven bits, lowest first. The top bit marks each byte but the last.
    /// </summary>
    private void AppendVarUInt(uint value)
    {
        const uint ContinuationBit = 0x80;
        Span<byte> span = _records.Span;
        while (value >= ContinuationBit)
        {
            span[RecordBytes] = (byte)(value | ContinuationBit);
            RecordBytes++;
            value >>= 7;
        }

        span[RecordBytes] = (byte)value;
        RecordBytes++;
    }

    /// <summary>Replaces the buffer with a larger copy if it has no room for more bytes after those in use.</summary>
    private static void Reserve(ref AlignedBuffer buffer, int used, int bytes)
    {
        int needed = used + bytes;
        if (needed <= buffer.Capacity)
        {
            return;
        }

        int capacity = (int)BitOperations.RoundUpToPowerOf2((uint)needed);
        var larger = new AlignedBuffer(capacity);
        buffer.Span[..used].CopyTo(larger.Span);
        buffer.Dispose();
        buffer = larger;
    }
}
