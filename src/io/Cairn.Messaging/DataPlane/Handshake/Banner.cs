namespace Cairn.Messaging.DataPlane.Handshake;

/// <summary>
/// The first 8 bytes that each end sends. A peer that sends anything else does not speak the protocol.
/// </summary>
internal static class Banner
{
    public const int Bytes = 8;
    public const byte ProtocolVersion = 1;

    public static byte[] Encode(DataPlaneMode mode) => [.. "CAIRN"u8, ProtocolVersion, (byte)mode, (byte)'\n'];

    /// <returns>The peer's mode.</returns>
    /// <exception cref="HandshakeException">The peer uses a different protocol or version.</exception>
    public static DataPlaneMode Decode(ReadOnlySpan<byte> banner)
    {
        if (!banner.StartsWith("CAIRN"u8) || !Enum.IsDefined((DataPlaneMode)banner[6]) || banner[7] != (byte)'\n')
        {
            throw new HandshakeException(
                HandshakeFailure.NotCairn,
                "the peer does not speak Cairn's data-plane protocol"
            );
        }

        if (banner[5] != ProtocolVersion)
        {
            throw new HandshakeException(
                HandshakeFailure.WrongVersion,
                $"protocol version mismatch: the peer uses version {banner[5]}, but this process uses version {ProtocolVersion}"
            );
        }

        return (DataPlaneMode)banner[6];
    }
}
