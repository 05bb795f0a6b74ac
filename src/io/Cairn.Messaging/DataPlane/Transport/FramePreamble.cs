using System.Buffers.Binary;
using Cairn.Common;
using Cairn.Objects;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>The 16 bytes before a frame's header.</summary>
internal readonly record struct FramePreamble(int HeaderLength, int PayloadLength, uint PayloadCrc, uint HeaderCrc)
{
    public const int Bytes = 16;

    /// <summary>
    /// The maximum header length. Replies to listings contain many keys in one header. Anything longer is invalid.
    /// </summary>
    public const int MaxHeaderBytes = ObjectLimits.MaxMessageHeaderBytes;

    /// <summary>
    /// The maximum payload length. An operation has up to 90 MiB, and recovery sends less. Anything longer is invalid.
    /// </summary>
    public const int MaxPayloadBytes = ObjectLimits.MaxMessageBytes;

    private const int BytesAfterLength = Bytes - 4;
    private const int CrcCoveredBytes = 12;

    public static FramePreamble Read(ReadOnlySpan<byte> bytes, int maxHeader, int maxPayload)
    {
        uint length = BinaryPrimitives.ReadUInt32LittleEndian(bytes);
        uint header = BinaryPrimitives.ReadUInt32LittleEndian(bytes[4..]);
        if (
            header > maxHeader
            || length < BytesAfterLength + (ulong)header
            || length - BytesAfterLength - header > (uint)maxPayload
        )
        {
            throw new FrameFormatException(
                $"invalid frame length {length} with header length {header}: the limits are {maxHeader} header bytes and {maxPayload} "
                    + "payload bytes"
            );
        }

        return new FramePreamble(
            (int)header,
            (int)(length - BytesAfterLength - header),
            BinaryPrimitives.ReadUInt32LittleEndian(bytes[8..]),
            BinaryPrimitives.ReadUInt32LittleEndian(bytes[12..])
        );
    }

    /// <summary>Writes the preamble and the header.</summary>
    public static void Write(Span<byte> destination, ReadOnlySpan<byte> header, int payloadLength, uint payloadCrc)
    {
        BinaryPrimitives.WriteUInt32LittleEndian(destination, (uint)(BytesAfterLength + header.Length + payloadLength));
        BinaryPrimitives.WriteUInt32LittleEndian(destination[4..], (uint)header.Length);
        BinaryPrimitives.WriteUInt32LittleEndian(destination[8..], payloadCrc);
        header.CopyTo(destination[Bytes..]);
        BinaryPrimitives.WriteUInt32LittleEndian(destination[12..], ComputeHeaderCrc(destination, header));
    }

    public void VerifyHeader(ReadOnlySpan<byte> preamble, ReadOnlySpan<byte> header)
    {
        if (ComputeHeaderCrc(preamble, header) != HeaderCrc)
        {
            throw new FrameFormatException("frame header checksum mismatch");
        }
    }

    public void VerifyPayload(ReadOnlyMemory<byte> payload)
    {
        if (ChecksummedMemory.AppendCrc(0, payload) != PayloadCrc)
        {
            throw new FrameFormatException($"frame payload checksum mismatch ({payload.Length} bytes)");
        }
    }

    private static uint ComputeHeaderCrc(ReadOnlySpan<byte> preamble, ReadOnlySpan<byte> header) =>
        Crc32C.Append(Crc32C.Compute(preamble[..CrcCoveredBytes]), header);
}
