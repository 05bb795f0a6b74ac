namespace Cairn.Messaging.DataPlane.Handshake;

/// <summary>
/// The transcript that is signed in crc mode. It contains both hello messages and the signer's role, so that one end's
/// signature cannot be replayed as the other's.
/// </summary>
internal static class HandshakeTranscript
{
    public static ReadOnlySpan<byte> Acceptor => "cairn acceptor 1\0"u8;

    public static ReadOnlySpan<byte> Initiator => "cairn initiator 1\0"u8;

    public static byte[] Build(
        ReadOnlySpan<byte> role,
        ReadOnlySpan<byte> initiatorHello,
        ReadOnlySpan<byte> acceptorHello
    ) => [.. role, .. initiatorHello, .. acceptorHello];
}
