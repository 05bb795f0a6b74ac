using System.Buffers.Binary;
using System.Text;

namespace Cairn.Nbd.Helper;

/// <summary>The helper's reply. It consists of the error (4 bytes), the value (4 bytes), and UTF-8 text.</summary>
/// <param name="Value">The number of a new device, or 1 if file systems have stayed frozen.</param>
/// <param name="Text">The error message, or mount points that are separated by null characters.</param>
/// <param name="Error">The error, or null if the request has succeeded.</param>
internal sealed record HelperReply(int Value = 0, string Text = "", ErrorCode? Error = null)
{
    public const int MaxBytes = 64 << 10;
    public const char PathSeparator = '\0';

    private const int ValueOffset = sizeof(uint);
    private const int TextOffset = ValueOffset + sizeof(int);

    public static HelperReply Parse(ReadOnlySpan<byte> message) =>
        new(
            BinaryPrimitives.ReadInt32LittleEndian(message[ValueOffset..]),
            Encoding.UTF8.GetString(message[TextOffset..]),
            ErrorCodes.FromNumber(BinaryPrimitives.ReadUInt32LittleEndian(message))
        );

    public byte[] ToArray()
    {
        byte[] header = new byte[TextOffset];
        BinaryPrimitives.WriteUInt32LittleEndian(header, (uint)(Error ?? 0));
        BinaryPrimitives.WriteInt32LittleEndian(header.AsSpan(ValueOffset), Value);
        return [.. header, .. Encoding.UTF8.GetBytes(Text)];
    }
}
