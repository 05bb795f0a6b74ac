using System.Buffers;
using System.Buffers.Binary;
using Cairn.Common;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Tools;

/// <summary>
/// Reads or writes the transactions of a <see cref="PgArchive"/>. A frame consists of the CRC-32C of its remainder
/// (u32), the header and data lengths (u32 each), the header and the data. The last frame has two zero lengths, and its
/// checksum covers the archive header and the checksums of all frames, so an archive with missing frames or a zeroed
/// tail is not mistaken for a smaller PG.
/// </summary>
internal sealed class ArchiveFrameStream(Stream stream, ReadOnlySpan<byte> archiveHeader)
{
    private const int PreludeBytes = 12;
    private const int MaxLength = 256 << 20;

    private uint _archiveChecksum = Crc32C.Compute(archiveHeader);

    /// <exception cref="MalformedDataException">The stream ends before the buffer is full.</exception>
    public static async Task ReadExactlyAsync(Stream input, Memory<byte> buffer, CancellationToken cancellationToken)
    {
        try
        {
            await input.ReadExactlyAsync(buffer, cancellationToken);
        }
        catch (EndOfStreamException e)
        {
            throw new MalformedDataException("PG export is truncated", e);
        }
    }

    public async Task WriteAsync(StoreTransaction transaction, CancellationToken cancellationToken)
    {
        var header = new ArrayBufferWriter<byte>();
        var payload = new List<ReadOnlyMemory<byte>>();
        StoreTransactionCodec.Encode(transaction, header, payload);
        byte[] preamble = new byte[PreludeBytes];
        BinaryPrimitives.WriteInt32LittleEndian(preamble.AsSpan(4), header.WrittenCount);
        BinaryPrimitives.WriteInt32LittleEndian(preamble.AsSpan(8), payload.Sum(static p => p.Length));
        uint crc = Crc32C.Append(Crc32C.Compute(preamble.AsSpan(4)), header.WrittenSpan);
        foreach (ReadOnlyMemory<byte> part in payload)
        {
            crc = Crc32C.Append(crc, part.Span);
        }

        BinaryPrimitives.WriteUInt32LittleEndian(preamble, crc);
        _archiveChecksum = Crc32C.Append(_archiveChecksum, preamble);
        await stream.WriteAsync(preamble, cancellationToken);
        await stream.WriteAsync(header.WrittenMemory, cancellationToken);
        foreach (ReadOnlyMemory<byte> part in payload)
        {
            await stream.WriteAsync(part, cancellationToken);
        }
    }

    public async Task WriteEndAsync(CancellationToken cancellationToken)
    {
        byte[] preamble = new byte[PreludeBytes];
        BinaryPrimitives.WriteUInt32LittleEndian(preamble, _archiveChecksum);
        await stream.WriteAsync(preamble, cancellationToken);
        await stream.FlushAsync(cancellationToken);
    }

    /// <returns>The next transaction, or null at the end of a complete archive.</returns>
    /// <exception cref="MalformedDataException">The archive is corrupt or truncated.</exception>
    public async Task<StoreTransaction?> ReadAsync(CancellationToken cancellationToken)
    {
        byte[] preamble = new byte[PreludeBytes];
        await ReadExactlyAsync(stream, preamble, cancellationToken);
        uint checksum = BinaryPrimitives.ReadUInt32LittleEndian(preamble);
        int headerLength = BinaryPrimitives.ReadInt32LittleEndian(preamble.AsSpan(4));
        int dataLength = BinaryPrimitives.ReadInt32LittleEndian(preamble.AsSpan(8));
        if (headerLength == 0 && dataLength == 0)
        {
            if (checksum != _archiveChecksum)
            {
                throw new MalformedDataException("PG export is corrupt: some frames are missing");
            }

            return null;
        }

        if (headerLength is < 0 or > MaxLength || dataLength is < 0 or > MaxLength)
        {
            throw new MalformedDataException("PG export is corrupt: invalid frame length");
        }

        _archiveChecksum = Crc32C.Append(_archiveChecksum, preamble);
        byte[] frame = new byte[headerLength + dataLength];
        await ReadExactlyAsync(stream, frame, cancellationToken);
        return checksum == Crc32C.Append(Crc32C.Compute(preamble.AsSpan(4)), frame)
            ? StoreTransactionCodec.Decode(frame.AsSpan(0, headerLength), frame.AsMemory(headerLength))
            : throw new MalformedDataException("PG export is corrupt: checksum mismatch");
    }
}
