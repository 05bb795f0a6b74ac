using Google.Protobuf;

namespace Cairn.Monitor.State;

/// <summary>Converts UUIDs to and from their wire format: 16 bytes in RFC 4122 order.</summary>
public static class WireGuid
{
    private const int UuidBytes = 16;

    /// <summary>Returns the UUID, or the empty UUID if the bytes are not a valid one.</summary>
    public static Guid Read(ByteString bytes) =>
        bytes.Length == UuidBytes ? new Guid(bytes.Span, bigEndian: true) : Guid.Empty;

    public static ByteString Write(Guid id)
    {
        byte[] bytes = new byte[UuidBytes];
        bool written = id.TryWriteBytes(bytes, bigEndian: true, out _);
        Common.Invariant.Require(written);
        return UnsafeByteOperations.UnsafeWrap(bytes);
    }
}
