using Cairn.Messaging.DataPlane.Transport;
using Cairn.Security;

namespace Cairn.Messaging.DataPlane.Handshake;

/// <summary>
/// An authenticated peer and the channel to it. The reader may already have buffered the start of the first frames.
/// </summary>
/// <param name="StartTimestamp">
/// The time at which the connection started, according to <see cref="DataPlaneOptions.Time"/>. The acceptor reads the
/// clock before it replies and the initiator after it receives the reply, so the connection is never younger for the
/// acceptor.
/// </param>
internal sealed record HandshakeResult(Credential Peer, IByteChannel Channel, FrameReader Reader, long StartTimestamp);
