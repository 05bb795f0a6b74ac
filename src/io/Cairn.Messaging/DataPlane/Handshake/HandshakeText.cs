namespace Cairn.Messaging.DataPlane.Handshake;

/// <summary>
/// The text that is signed in mode crc. It has everything that both ends have said, and the role, so that one end's signature can't serve
/// for the other.
/// </summary>
internal static class HandshakeText
{
    public static ReadOnlySpan<byte> Acceptor => "cairn acceptor 1\0"u8;

    public static ReadOnlySpan<byte> Initiator => "cairn initiator 1\0"u8;

    public static byte[] Signed(ReadOnlySpan<byte> role, ReadOnlySpan<byte> initiatorHello, ReadOnlySpan<byte> acceptorHello) =>
        [.. role, .. initiatorHello, .. acceptorHello];
}
