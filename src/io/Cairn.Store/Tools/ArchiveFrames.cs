using System.Buffers;
using System.Buffers.Binary;
using Cairn.Common;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Tools;

/// <summary>
/// Writes or reads the transactions of a <see cref="PgArchive"/>. A frame has the CRC-32C of its rest (u32), the lengths of header and data
/// (u32 each), header and data. A frame with two zero lengths is the last. Its checksum covers the archive's first bytes and the checksums
/// of all frames, so an archive that has lost frames, or whose end reads as zeroes, is not taken for a smaller PG.
/// </summary>
internal sealed class ArchiveFrames(Stream stream, ReadOnlySpan<byte> first)
{
    private const int PreludeBytes = 12;
    private const int LengthMax = 256 << 20;

    private uint _sumOfAll = Crc32C.Compute(first);

    /// <summary>The archive is of an older program, whose last frame has no checksum.</summary>
    public bool EndsWithZeroes { get; init; }

    /// <exception cref="MalformedDataException">The stream ends before the buffer is full.</exception>
    public static async Task ReadExactlyAsync(Stream input, Memory<byte> buffer, CancellationToken cancellationToken)
    {
        try
        {
            await input.ReadExactlyAsync(buffer, cancellationToken);
        }
        catch (EndOfStreamException e)
        {
            throw new MalformedDataException("exported PG is cut short", e);
        }
    }

    public async Task WriteAsync(StoreTransaction transaction, CancellationToken cancellationToken)
    {
        var header = new ArrayBufferWriter<byte>();
        var payload = new List<ReadOnlyMemory<byte>>();
        StoreTransactionCodec.Encode(transaction, header, payload);
        byte[] prelude = new byte[PreludeBytes];
        BinaryPrimitives.WriteInt32LittleEndian(prelude.AsSpan(4), header.WrittenCount);
        BinaryPrimitives.WriteInt32LittleEndian(prelude.AsSpan(8), payload.Sum(static p => p.Length));
        uint crc = Crc32C.Append(Crc32C.Compute(prelude.AsSpan(4)), header.WrittenSpan);
        foreach (ReadOnlyMemory<byte> part in payload)
        {
            crc = Crc32C.Append(crc, part.Span);
        }

        BinaryPrimitives.WriteUInt32LittleEndian(prelude, crc);
        _sumOfAll = Crc32C.Append(_sumOfAll, prelude);
        await stream.WriteAsync(prelude, cancellationToken);
        await stream.WriteAsync(header.WrittenMemory, cancellationToken);
        foreach (ReadOnlyMemory<byte> part in payload)
        {
            await stream.WriteAsync(part, cancellationToken);
        }
    }

    public async Task WriteEndAsync(CancellationToken cancellationToken)
    {
        byte[] prelude = new byte[PreludeBytes];
        BinaryPrimitives.WriteUInt32LittleEndian(prelude, _sumOfAll);
        await stream.WriteAsync(prelude, cancellationToken);
        await stream.FlushAsync(cancellationToken);
    }

    /// <returns>Null: the archive has ended, and was whole.</returns>
    /// <exception cref="MalformedDataException">It is damaged, or cut short.</exception>
    public async Task<StoreTransaction?> ReadAsync(CancellationToken cancellationToken)
    {
        byte[] prelude = new byte[PreludeBytes];
        await ReadExactlyAsync(stream, prelude, cancellationToken);
        uint sum = BinaryPrimitives.ReadUInt32LittleEndian(prelude);
        int headerLength = BinaryPrimitives.ReadInt32LittleEndian(prelude.AsSpan(4));
        int dataLength = BinaryPrimitives.ReadInt32LittleEndian(prelude.AsSpan(8));
        if (headerLength == 0 && dataLength == 0)
        {
            bool isWhole = EndsWithZeroes ? await stream.ReadAsync(prelude, cancellationToken) == 0 : sum == _sumOfAll;
            return isWhole ? null : throw new MalformedDataException("exported PG is damaged: parts of it are missing");
        }

        if (headerLength is < 0 or > LengthMax || dataLength is < 0 or > LengthMax)
        {
            throw new MalformedDataException("exported PG is damaged: a frame's length is impossible");
        }

        _sumOfAll = Crc32C.Append(_sumOfAll, prelude);
        byte[] frame = new byte[headerLength + dataLength];
        await ReadExactlyAsync(stream, frame, cancellationToken);
        return sum == Crc32C.Append(Crc32C.Compute(prelude.AsSpan(4)), frame)
            ? StoreTransactionCodec.Decode(frame.AsSpan(0, headerLength), frame.AsMemory(headerLength))
            : throw new MalformedDataException("exported PG is damaged: checksum mismatch");
    }
}
