using System.Buffers.Binary;
using System.Text;

namespace Cairn.Nbd.Helper;

/// <summary>What the server can ask of the helper. Each has the meaning of the method with the same name.</summary>
internal enum HelperOperation : byte
{
    Connect = 1,
    Reconnect = 2,
    Resize = 3,
    Disconnect = 4,
    OpenExclusive = 5,
    FlushAndOpenExclusive = 6,
    DropCache = 7,
    AddLink = 8,
    RemoveLink = 9,

    /// <summary>The file systems stay frozen until the server sends another message or closes the connection.</summary>
    Freeze = 10,
}

/// <summary>A request to the helper, which is the first message of a connection.</summary>
/// <remarks>
/// It consists of the operation (1 byte), the device (4 bytes), the size (8 bytes), and printable ASCII text.
/// </remarks>
/// <param name="Device">The N of <c>/dev/nbdN</c>.</param>
/// <param name="Size">The device's size in bytes.</param>
/// <param name="Text">The device's backend string or, for a freeze, device numbers that are separated by spaces.</param>
internal sealed record HelperRequest(HelperOperation Operation, int Device = 0, long Size = 0, string Text = "")
{
    public const int MaxBytes = 4096;

    private const int DeviceOffset = 1;
    private const int SizeOffset = DeviceOffset + sizeof(int);
    private const int TextOffset = SizeOffset + sizeof(long);

    /// <returns>The request, or null if it is malformed.</returns>
    public static HelperRequest? Parse(ReadOnlySpan<byte> message)
    {
        if (message.Length is < TextOffset or > MaxBytes)
        {
            return null;
        }

        var operation = (HelperOperation)message[0];
        int device = BinaryPrimitives.ReadInt32LittleEndian(message[DeviceOffset..]);
        long size = BinaryPrimitives.ReadInt64LittleEndian(message[SizeOffset..]);
        ReadOnlySpan<byte> text = message[TextOffset..];
        bool isPrintable = !text.ContainsAnyExceptInRange((byte)' ', (byte)'~');
        if (!Enum.IsDefined(operation) || device < 0 || size < 0 || !isPrintable)
        {
            return null;
        }

        return new HelperRequest(operation, device, size, Encoding.ASCII.GetString(text));
    }

    public byte[] ToArray()
    {
        byte[] header = new byte[TextOffset];
        header[0] = (byte)Operation;
        BinaryPrimitives.WriteInt32LittleEndian(header.AsSpan(DeviceOffset), Device);
        BinaryPrimitives.WriteInt64LittleEndian(header.AsSpan(SizeOffset), Size);
        return [.. header, .. Encoding.UTF8.GetBytes(Text)];
    }
}
