using System.Buffers.Binary;
using Cairn.Common;
using Cairn.Objects;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>
/// The 16 bytes before a frame's header. They are four little-endian 32-bit integers: the length of the rest of the
/// frame, the header's length, the payload's checksum, and the checksum of the first three integers and the header.
/// </summary>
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

    private const int HeaderLengthOffset = 4;
    private const int PayloadCrcOffset = 8;
    private const int HeaderCrcOffset = 12;

    /// <summary>The part of the preamble that the frame's length includes.</summary>
    private const int BytesAfterLength = Bytes - sizeof(uint);

    /// <summary>Parses a preamble and checks its lengths against the limits. It does not verify any checksum.</summary>
    public static FramePreamble Read(ReadOnlySpan<byte> bytes, int maxHeader, int maxPayload)
    {
        uint frameLength = BinaryPrimitives.ReadUInt32LittleEndian(bytes);
        uint headerLength = BinaryPrimitives.ReadUInt32LittleEndian(bytes[HeaderLengthOffset..]);
        long payloadLength = (long)frameLength - BytesAfterLength - headerLength;
        if (headerLength > maxHeader || payloadLength < 0 || payloadLength > (uint)maxPayload)
        {
            throw new FrameFormatException(
                $"invalid frame length {frameLength} with header length {headerLength}: "
                    + $"the limits are {maxHeader} header bytes and {maxPayload} payload bytes"
            );
        }

        uint payloadCrc = BinaryPrimitives.ReadUInt32LittleEndian(bytes[PayloadCrcOffset..]);
        uint headerCrc = BinaryPrimitives.ReadUInt32LittleEndian(bytes[HeaderCrcOffset..]);
        return new FramePreamble((int)headerLength, (int)payloadLength, payloadCrc, headerCrc);
    }

    /// <summary>Writes the preamble and the header.</summary>
    public static void Write(Span<byte> destination, ReadOnlySpan<byte> header, int payloadLength, uint payloadCrc)
    {
        uint frameLength = (uint)(BytesAfterLength + header.Length + payloadLength);
        BinaryPrimitives.WriteUInt32LittleEndian(destination, frameLength);
        BinaryPrimitives.WriteUInt32LittleEndian(destination[HeaderLengthOffset..], (uint)header.Length);
        BinaryPrimitives.WriteUInt32LittleEndian(destination[PayloadCrcOffset..], payloadCrc);
        header.CopyTo(destination[Bytes..]);

        uint headerCrc = ComputeHeaderCrc(destination, header);
        BinaryPrimitives.WriteUInt32LittleEndian(destination[HeaderCrcOffset..], headerCrc);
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
        Crc32C.Append(Crc32C.Compute(preamble[..HeaderCrcOffset]), header);
}
