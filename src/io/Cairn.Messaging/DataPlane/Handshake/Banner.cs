namespace Cairn.Messaging.DataPlane.Handshake;

/// <summary>
/// The first 8 bytes that each end sends. They are "CAIRN", the protocol version, the mode and a line feed. A peer
/// that sends anything else does not speak the protocol.
/// </summary>
internal static class Banner
{
    public const int Bytes = 8;
    public const byte ProtocolVersion = 1;

    private const int VersionOffset = 5;
    private const int ModeOffset = 6;
    private const int LineFeedOffset = 7;

    public static byte[] Encode(DataPlaneMode mode) => [.. "CAIRN"u8, ProtocolVersion, (byte)mode, (byte)'\n'];

    /// <summary>Validates the peer's banner.</summary>
    /// <returns>The peer's mode.</returns>
    /// <exception cref="HandshakeException">The peer uses a different protocol or version.</exception>
    public static DataPlaneMode Decode(ReadOnlySpan<byte> banner)
    {
        bool isWellFormed =
            banner.StartsWith("CAIRN"u8)
            && Enum.IsDefined((DataPlaneMode)banner[ModeOffset])
            && banner[LineFeedOffset] == (byte)'\n';
        if (!isWellFormed)
        {
            throw new HandshakeException(
                HandshakeFailure.NotCairn,
                "the peer does not speak Cairn's data-plane protocol"
            );
        }

        byte version = banner[VersionOffset];
        if (version != ProtocolVersion)
        {
            throw new HandshakeException(
                HandshakeFailure.WrongVersion,
                $"protocol version mismatch: the peer uses version {version}, "
                    + $"but this process uses version {ProtocolVersion}"
            );
        }

        return (DataPlaneMode)banner[ModeOffset];
    }
}
