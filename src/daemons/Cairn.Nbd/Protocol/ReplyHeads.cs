using System.Buffers.Binary;
using System.Text;

namespace Cairn.Nbd.Protocol;

/// <summary>Encodes replies, except for their data. The methods that take a span return how many bytes they wrote.</summary>
internal static class ReplyHeads
{
    /// <summary>Enough for any head without an error's text.</summary>
    public const int BytesMax = 32;

    public const uint Hole = 1;
    public const uint Zero = 2;

    /// <summary>The status of an extent that changed since a snapshot.</summary>
    public const uint Dirty = 1;

    /// <summary>Names the context <c>base:allocation</c>; others follow.</summary>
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

    /// <summary>A simple reply. The data of a successful read follows it.</summary>
    public static int Simple(Span<byte> to, ulong cookie, NbdError error)
    {
        BinaryPrimitives.WriteUInt32BigEndian(to, SimpleMagic);
        BinaryPrimitives.WriteUInt32BigEndian(to[4..], (uint)error);
        BinaryPrimitives.WriteUInt64BigEndian(to[8..], cookie);
        return 16;
    }

    /// <summary>A piece of what was read; its data follows.</summary>
    public static int Data(Span<byte> to, ulong cookie, ulong offset, int length, bool isLast)
    {
        int head = Chunk(to, cookie, ChunkType.OffsetData, sizeof(ulong) + length, isLast);
        BinaryPrimitives.WriteUInt64BigEndian(to[head..], offset);
        return head + sizeof(ulong);
    }

    /// <summary>A piece of what was read that is all zeroes.</summary>
    public static int Zeroes(Span<byte> to, ulong cookie, ulong offset, int length, bool isLast)
    {
        int head = Chunk(to, cookie, ChunkType.OffsetHole, sizeof(ulong) + sizeof(uint), isLast);
        BinaryPrimitives.WriteUInt64BigEndian(to[head..], offset);
        BinaryPrimitives.WriteUInt32BigEndian(to[(head + sizeof(ulong))..], (uint)length);
        return head + sizeof(ulong) + sizeof(uint);
    }

    /// <summary>A structured reply without data.</summary>
    public static byte[] Nothing(ulong cookie)
    {
        byte[] reply = new byte[20];
        Chunk(reply, cookie, ChunkType.None, 0, isLast: true);
        return reply;
    }

    public static byte[] Error(ulong cookie, NbdError error, string text)
    {
        byte[] words = Encoding.UTF8.GetBytes(text);
        byte[] reply = new byte[BytesMax + words.Length];
        int at = Chunk(reply, cookie, ChunkType.Error, sizeof(uint) + sizeof(ushort) + words.Length, isLast: true);
        BinaryPrimitives.WriteUInt32BigEndian(reply.AsSpan(at), (uint)error);
        BinaryPrimitives.WriteUInt16BigEndian(reply.AsSpan(at + 4), (ushort)words.Length);
        words.CopyTo(reply, at + 6);
        return reply[..(at + 6 + words.Length)];
    }

    /// <summary>
    /// The block status in one context: consecutive extents from the request's offset on, each with its length and status.
    /// </summary>
    public static byte[] BlockStatus(ulong cookie, uint context, IReadOnlyList<(uint Length, uint Status)> extents, bool isLast)
    {
        byte[] reply = new byte[BytesMax + (extents.Count * 8)];
        int at = Chunk(reply, cookie, ChunkType.BlockStatus, sizeof(uint) + (extents.Count * 8), isLast);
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

    private static int Chunk(Span<byte> to, ulong cookie, ChunkType type, int length, bool isLast)
    {
        BinaryPrimitives.WriteUInt32BigEndian(to, ChunkMagic);
        BinaryPrimitives.WriteUInt16BigEndian(to[4..], isLast ? Done : (ushort)0);
        BinaryPrimitives.WriteUInt16BigEndian(to[6..], (ushort)type);
        BinaryPrimitives.WriteUInt64BigEndian(to[8..], cookie);
        BinaryPrimitives.WriteUInt32BigEndian(to[16..], (uint)length);
        return 20;
    }
}
