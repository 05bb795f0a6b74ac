using Cairn.Messaging.DataPlane.Transport;
using Cairn.Security;

namespace Cairn.Messaging.DataPlane.Handshake;

/// <summary>An authenticated peer, and the channel to it; the reader may already hold bytes of its first frames.</summary>
/// <param name="Since">
/// When the connection began, by <see cref="DataPlaneOptions.Time"/>. The acceptor takes the time before it answers, and the initiator
/// after it has the answer. So the connection is never younger for the acceptor.
/// </param>
internal sealed record HandshakeResult(Credential Peer, IByteChannel Channel, FrameReader Reader, long Since);
