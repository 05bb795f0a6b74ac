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

    public const uint Hole = 1;
    public const uint Zero = 2;

    /// <summary>The status of an extent that has changed since a snapshot.</summary>
    public const uint Dirty = 1;

    /// <summary>The ID of the <c>base:allocation</c> context. Other contexts have higher IDs.</summary>
    public const uint AllocationId = 1;

    private const uint SimpleMagic = 0x67446698;
    private const uint ChunkMagic = 0x668E33EF;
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
        return 16;
    }

    /// <summary>Writes the header of a data chunk. The data follows it.</summary>
    public static int WriteDataHeader(Span<byte> destination, ulong cookie, ulong offset, int length, bool isLast)
    {
        int headerLength = WriteChunkHeader(destination, cookie, ChunkType.OffsetData, sizeof(ulong) + length, isLast);
        BinaryPrimitives.WriteUInt64BigEndian(destination[headerLength..], offset);
        return headerLength + sizeof(ulong);
    }

    /// <summary>Writes a hole chunk, for a range that reads as zeros.</summary>
    public static int WriteHoleChunk(Span<byte> destination, ulong cookie, ulong offset, int length, bool isLast)
    {
        int headerLength = WriteChunkHeader(
            destination,
            cookie,
            ChunkType.OffsetHole,
            sizeof(ulong) + sizeof(uint),
            isLast
        );
        BinaryPrimitives.WriteUInt64BigEndian(destination[headerLength..], offset);
        BinaryPrimitives.WriteUInt32BigEndian(destination[(headerLength + sizeof(ulong))..], (uint)length);
        return headerLength + sizeof(ulong) + sizeof(uint);
    }

    /// <summary>Builds a structured reply without data.</summary>
    public static byte[] BuildNoneChunk(ulong cookie)
    {
        byte[] reply = new byte[20];
        WriteChunkHeader(reply, cookie, ChunkType.None, 0, isLast: true);
        return reply;
    }

    public static byte[] BuildErrorChunk(ulong cookie, NbdError error, string text)
    {
        byte[] message = Encoding.UTF8.GetBytes(text);
        byte[] reply = new byte[MaxHeaderBytes + message.Length];
        int at = WriteChunkHeader(
            reply,
            cookie,
            ChunkType.Error,
            sizeof(uint) + sizeof(ushort) + message.Length,
            isLast: true
        );
        BinaryPrimitives.WriteUInt32BigEndian(reply.AsSpan(at), (uint)error);
        BinaryPrimitives.WriteUInt16BigEndian(reply.AsSpan(at + 4), (ushort)message.Length);
        message.CopyTo(reply, at + 6);
        return reply[..(at + 6 + message.Length)];
    }

    /// <summary>
    /// Builds the block status for one context: consecutive extents starting at the request's offset, each with its
    /// length and status.
    /// </summary>
    public static byte[] BuildBlockStatusChunk(
        ulong cookie,
        uint context,
        IReadOnlyList<(uint Length, uint Status)> extents,
        bool isLast
    )
    {
        byte[] reply = new byte[MaxHeaderBytes + (extents.Count * 8)];
        int at = WriteChunkHeader(reply, cookie, ChunkType.BlockStatus, sizeof(uint) + (extents.Count * 8), isLast);
        BinaryPrimitives.WriteUInt32BigEndian(reply.AsSpan(at), context);
        at += sizeof(uint);
        foreach ((uint length, uint status) in extents)
        {
            BinaryPrimitives.WriteUInt32BigEndian(reply.AsSpan(at), length);
            BinaryPrimitives.WriteUInt32BigEndian(reply.AsSpan(at + 4), status);
            at += 8;
        }

        return reply[..at];
    }

    private static int WriteChunkHeader(Span<byte> destination, ulong cookie, ChunkType type, int length, bool isLast)
    {
        BinaryPrimitives.WriteUInt32BigEndian(destination, ChunkMagic);
        BinaryPrimitives.WriteUInt16BigEndian(destination[4..], isLast ? Done : (ushort)0);
        BinaryPrimitives.WriteUInt16BigEndian(destination[6..], (ushort)type);
        BinaryPrimitives.WriteUInt64BigEndian(destination[8..], cookie);
        BinaryPrimitives.WriteUInt32BigEndian(destination[16..], (uint)length);
        return 20;
    }
}
