using System.Buffers.Binary;
using System.Text;

namespace Cairn.Nbd.Protocol;

/// <summary>
/// Encodes replies, except for their payload. The methods that take a span return the number of bytes written.
/// </summary>
internal static class ReplyEncoder
{
    /// <summary>Large enough for any header, excluding an error message.</summary>
    public const int MaxHeaderBytes = 32;

    /// <summary>The status flag of an extent that is not allocated.</summary>
    public const uint Hole = 1;

    /// <summary>The status flag of an extent that reads as zeros.</summary>
    public const uint Zero = 2;

    /// <summary>The status of an extent that has changed since a snapshot.</summary>
    public const uint Dirty = 1;

    /// <summary>The ID of the <c>base:allocation</c> context. Other contexts have higher IDs.</summary>
    public const uint AllocationId = 1;

    /// <summary>The encoded size of a <see cref="BlockStatusExtent"/>.</summary>
    public const int ExtentBytes = 2 * sizeof(uint);

    private const uint SimpleMagic = 0x67446698;
    private const uint ChunkMagic = 0x668E33EF;
    private const int SimpleHeaderBytes = 16;
    private const int ChunkHeaderBytes = 20;

    /// <summary>The flag of the last chunk of a structured reply.</summary>
    private const ushort Done = 1;

    private enum ChunkType : ushort
    {
        None = 0,
        OffsetData = 1,
        OffsetHole = 2,
        BlockStatus = 5,
        Error = (1 << 15) + 1,
    }

    /// <summary>Writes a simple reply. The data of a successful read follows it.</summary>
    public static int WriteSimpleHeader(Span<byte> destination, ulong cookie, NbdError error)
    {
        BinaryPrimitives.WriteUInt32BigEndian(destination, SimpleMagic);
        BinaryPrimitives.WriteUInt32BigEndian(destination[4..], (uint)error);
        BinaryPrimitives.WriteUInt64BigEndian(destination[8..], cookie);
        return SimpleHeaderBytes;
    }

    /// <summary>Writes the header of a data chunk. The data follows it.</summary>
    public static int WriteDataHeader(Span<byte> destination, ulong cookie, ulong offset, int length, bool isLast)
    {
        WriteChunkHeader(destination, cookie, ChunkType.OffsetData, sizeof(ulong) + length, isLast);
        BinaryPrimitives.WriteUInt64BigEndian(destination[ChunkHeaderBytes..], offset);
        return ChunkHeaderBytes + sizeof(ulong);
    }

    /// <summary>Writes a hole chunk, for a range that reads as zeros.</summary>
    public static int WriteHoleChunk(Span<byte> destination, ulong cookie, ulong offset, int length, bool isLast)
    {
        const int BodyBytes = sizeof(ulong) + sizeof(uint);
        WriteChunkHeader(destination, cookie, ChunkType.OffsetHole, BodyBytes, isLast);

        Span<byte> body = destination[ChunkHeaderBytes..];
        BinaryPrimitives.WriteUInt64BigEndian(body, offset);
        BinaryPrimitives.WriteUInt32BigEndian(body[sizeof(ulong)..], (uint)length);
        return ChunkHeaderBytes + BodyBytes;
    }

    /// <summary>Builds a structured reply without data.</summary>
    public static byte[] BuildNoneChunk(ulong cookie)
    {
        byte[] reply = new byte[ChunkHeaderBytes];
        WriteChunkHeader(reply, cookie, ChunkType.None, length: 0, isLast: true);
        return reply;
    }

    /// <summary>Builds a structured reply with an error value and a length-prefixed message.</summary>
    public static byte[] BuildErrorChunk(ulong cookie, NbdError error, string text)
    {
        const int MessageOffset = sizeof(uint) + sizeof(ushort);
        byte[] message = Encoding.UTF8.GetBytes(text);
        int bodyLength = MessageOffset + message.Length;
        byte[] reply = new byte[ChunkHeaderBytes + bodyLength];
        WriteChunkHeader(reply, cookie, ChunkType.Error, bodyLength, isLast: true);

        Span<byte> body = reply.AsSpan(ChunkHeaderBytes);
        BinaryPrimitives.WriteUInt32BigEndian(body, (uint)error);
        BinaryPrimitives.WriteUInt16BigEndian(body[sizeof(uint)..], (ushort)message.Length);
        message.CopyTo(body[MessageOffset..]);
        return reply;
    }

    /// <summary>
    /// Builds the block status for one context: consecutive extents starting at the request's offset, each with its
    /// length and status.
    /// </summary>
    public static byte[] BuildBlockStatusChunk(
        ulong cookie,
        uint context,
        IReadOnlyList<BlockStatusExtent> extents,
        bool isLast
    )
    {
        int bodyLength = sizeof(uint) + (extents.Count * ExtentBytes);
        byte[] reply = new byte[ChunkHeaderBytes + bodyLength];
        WriteChunkHeader(reply, cookie, ChunkType.BlockStatus, bodyLength, isLast);

        Span<byte> body = reply.AsSpan(ChunkHeaderBytes);
        BinaryPrimitives.WriteUInt32BigEndian(body, context);

        Span<byte> remaining = body[sizeof(uint)..];
        foreach (BlockStatusExtent extent in extents)
        {
            BinaryPrimitives.WriteUInt32BigEndian(remaining, extent.Length);
            BinaryPrimitives.WriteUInt32BigEndian(remaining[sizeof(uint)..], extent.Status);
            remaining = remaining[ExtentBytes..];
        }

        return reply;
    }

    /// <summary>
    /// Writes the first <see cref="ChunkHeaderBytes"/> bytes of a chunk whose body has the given length.
    /// </summary>
    private static void WriteChunkHeader(Span<byte> destination, ulong cookie, ChunkType type, int length, bool isLast)
    {
        BinaryPrimitives.WriteUInt32BigEndian(destination, ChunkMagic);
        BinaryPrimitives.WriteUInt16BigEndian(destination[4..], isLast ? Done : (ushort)0);
        BinaryPrimitives.WriteUInt16BigEndian(destination[6..], (ushort)type);
        BinaryPrimitives.WriteUInt64BigEndian(destination[8..], cookie);
        BinaryPrimitives.WriteUInt32BigEndian(destination[16..], (uint)length);
    }
}
