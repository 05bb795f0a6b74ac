namespace Cairn.Messaging.DataPlane.Handshake;

/// <summary>The first 8 bytes that each end sends. A peer that sends anything else does not speak the protocol.</summary>
internal static class Banner
{
    public const int Bytes = 8;
    public const byte ProtocolVersion = 1;

    public static byte[] Encode(DataPlaneMode mode) => [.. "CAIRN"u8, ProtocolVersion, (byte)mode, (byte)'\n'];

    /// <exception cref="HandshakeException">The peer uses a different protocol, version or mode.</exception>
    public static void Validate(ReadOnlySpan<byte> banner, DataPlaneMode mode)
    {
        if (!banner.StartsWith("CAIRN"u8) || banner[7] != (byte)'\n')
        {
            throw new HandshakeException(HandshakeFailure.NotCairn, "the peer does not speak Cairn's data-plane protocol");
        }

        if (banner[5] != ProtocolVersion)
        {
            throw new HandshakeException(
                HandshakeFailure.WrongVersion,
                $"protocol version mismatch: the peer uses version {banner[5]}, but this process uses version {ProtocolVersion}");
        }

        if (banner[6] != (byte)mode)
        {
            throw new HandshakeException(
                HandshakeFailure.WrongMode,
                $"ms_mode mismatch: the peer uses {FormatMode(banner[6])}, but this process uses {FormatMode((byte)mode)}");
        }
    }

    private static string FormatMode(byte mode) => mode switch
    {
        (byte)DataPlaneMode.Crc => "crc",
        (byte)DataPlaneMode.Secure => "secure",
        _ => $"unknown mode {mode}",
    };
}
