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
    // The preamble of a frame consists of its checksum and the two lengths.
    private const int HeaderLengthOffset = 4;
    private const int DataLengthOffset = 8;
    private const int PreambleBytes = 12;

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

    /// <summary>Writes a transaction as one frame: a preamble, the encoded header, and the data.</summary>
    public async Task WriteAsync(StoreTransaction transaction, CancellationToken cancellationToken)
    {
        var header = new ArrayBufferWriter<byte>();
        var payload = new List<ReadOnlyMemory<byte>>();
        StoreTransactionCodec.Encode(transaction, header, payload);

        byte[] preamble = BuildPreamble(header.WrittenSpan, payload);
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
        byte[] preamble = new byte[PreambleBytes];
        BinaryPrimitives.WriteUInt32LittleEndian(preamble, _archiveChecksum);
        await stream.WriteAsync(preamble, cancellationToken);
        await stream.FlushAsync(cancellationToken);
    }

    /// <summary>Reads and verifies the next frame.</summary>
    /// <returns>The next transaction, or null at the end of a complete archive.</returns>
    /// <exception cref="MalformedDataException">The archive is corrupt or truncated.</exception>
    public async Task<StoreTransaction?> ReadAsync(CancellationToken cancellationToken)
    {
        byte[] preamble = new byte[PreambleBytes];
        await ReadExactlyAsync(stream, preamble, cancellationToken);
        uint checksum = BinaryPrimitives.ReadUInt32LittleEndian(preamble);
        int headerLength = BinaryPrimitives.ReadInt32LittleEndian(preamble.AsSpan(HeaderLengthOffset));
        int dataLength = BinaryPrimitives.ReadInt32LittleEndian(preamble.AsSpan(DataLengthOffset));

        bool isEndMarker = headerLength == 0 && dataLength == 0;
        if (isEndMarker)
        {
            // In the end marker, the checksum covers the preambles of all earlier frames, as _archiveChecksum does.
            ThrowIfFramesAreMissing(checksum);
            await ThrowIfDataFollowsAsync(cancellationToken);
            return null;
        }

        if (!IsValidLength(headerLength) || !IsValidLength(dataLength))
        {
            throw new MalformedDataException("PG export is corrupt: invalid frame length");
        }

        _archiveChecksum = Crc32C.Append(_archiveChecksum, preamble);
        byte[] frame = new byte[headerLength + dataLength];
        await ReadExactlyAsync(stream, frame, cancellationToken);
        uint actualChecksum = Crc32C.Append(ComputeChecksumOfLengths(preamble), frame);
        if (checksum != actualChecksum)
        {
            throw new MalformedDataException("PG export is corrupt: checksum mismatch");
        }

        return StoreTransactionCodec.Decode(frame.AsSpan(0, headerLength), frame.AsMemory(headerLength));
    }

    /// <summary>Verifies the checksum of the end marker, which covers the preambles of all earlier frames.</summary>
    private void ThrowIfFramesAreMissing(uint checksum)
    {
        if (checksum != _archiveChecksum)
        {
            throw new MalformedDataException("PG export is corrupt: some frames are missing");
        }
    }

    /// <summary>Refuses anything after the end marker, such as a second export, which would be ignored.</summary>
    private async Task ThrowIfDataFollowsAsync(CancellationToken cancellationToken)
    {
        int extraBytes = await stream.ReadAsync(new byte[1], cancellationToken);
        if (extraBytes > 0)
        {
            throw new MalformedDataException("PG export is corrupt: there is data after its end");
        }
    }

    /// <summary>Encodes the two lengths of a frame, and a checksum of those lengths, the header and the data.</summary>
    private static byte[] BuildPreamble(ReadOnlySpan<byte> header, List<ReadOnlyMemory<byte>> payload)
    {
        byte[] preamble = new byte[PreambleBytes];
        BinaryPrimitives.WriteInt32LittleEndian(preamble.AsSpan(HeaderLengthOffset), header.Length);
        int dataLength = payload.Sum(static part => part.Length);
        BinaryPrimitives.WriteInt32LittleEndian(preamble.AsSpan(DataLengthOffset), dataLength);

        uint checksum = ComputeChecksumOfLengths(preamble);
        checksum = Crc32C.Append(checksum, header);
        foreach (ReadOnlyMemory<byte> part in payload)
        {
            checksum = Crc32C.Append(checksum, part.Span);
        }

        BinaryPrimitives.WriteUInt32LittleEndian(preamble, checksum);
        return preamble;
    }

    private static uint ComputeChecksumOfLengths(byte[] preamble) =>
        Crc32C.Compute(preamble.AsSpan(HeaderLengthOffset));

    private static bool IsValidLength(int length) => length is >= 0 and <= MaxLength;
}
