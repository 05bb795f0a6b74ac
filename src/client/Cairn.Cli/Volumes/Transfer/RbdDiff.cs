using System.Buffers.Binary;
using System.Text;

namespace Cairn.Cli.Volumes.Transfer;

/// <summary>The header of a stream of changes.</summary>
/// <param name="From">The snapshot that they begin at; null: nothing.</param>
/// <param name="To">The snapshot that they lead to; null: it has no name.</param>
/// <param name="Size">The volume's size after the changes.</param>
internal sealed record DiffHeader(string? From, string? To, long Size);

/// <summary>A part of a volume that changed. Without data it is zeroes.</summary>
internal readonly record struct DiffRecord(long Offset, long Length, ReadOnlyMemory<byte>? Data);

/// <summary>The format "rbd diff v1": changes of a block device, one after the other, so that they go through pipes.</summary>
/// <remarks>Source: Ceph, <c>doc/dev/rbd-diff.rst</c>.</remarks>
internal static class RbdDiff
{
    public const int NameBytesMax = 4096;

    /// <summary>The most data that is handed out at once.</summary>
    public const int PieceBytes = 4 << 20;

    public static ReadOnlyMemory<byte> Magic { get; } = "rbd diff v1\n"u8.ToArray();

    /// <summary>What a record begins with.</summary>
    internal static class Tag
    {
        public const byte From = (byte)'f';
        public const byte To = (byte)'t';
        public const byte Size = (byte)'s';
        public const byte Data = (byte)'w';
        public const byte Zero = (byte)'z';
        public const byte End = (byte)'e';
    }

    public static byte[] Encode(DiffHeader header)
    {
        List<byte> bytes = [.. Magic.Span];
        AddName(bytes, Tag.From, header.From);
        AddName(bytes, Tag.To, header.To);
        bytes.Add(Tag.Size);
        bytes.AddRange(Number(header.Size));
        return [.. bytes];
    }

    /// <summary>The head of a record; its data, if it has any, follows.</summary>
    public static byte[] Encode(DiffRecord record) =>
        [record.Data is null ? Tag.Zero : Tag.Data, .. Number(record.Offset), .. Number(record.Length)];

    private static void AddName(List<byte> to, byte tag, string? name)
    {
        if (name is not null)
        {
            byte[] text = Encoding.UTF8.GetBytes(name);
            byte[] length = new byte[sizeof(uint)];
            BinaryPrimitives.WriteUInt32LittleEndian(length, (uint)text.Length);
            to.Add(tag);
            to.AddRange(length);
            to.AddRange(text);
        }
    }

    private static byte[] Number(long value)
    {
        byte[] bytes = new byte[sizeof(ulong)];
        BinaryPrimitives.WriteUInt64LittleEndian(bytes, (ulong)value);
        return bytes;
    }
}
