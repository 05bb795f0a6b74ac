using Cairn.Messaging.DataPlane.Transport;
using Cairn.Messaging.Security;

namespace Cairn.Messaging.DataPlane.Handshake;

/// <summary>An authenticated peer, and the channel to it; the reader may already hold bytes of its first frames.</summary>
/// <param name="Since">
/// When the connection began, by <see cref="DataPlaneOptions.Time"/>. The acceptor takes the moment before it answers, the initiator one
/// after it has the answer: so for the acceptor it never is younger.
/// </param>
internal sealed record HandshakeResult(Credential Peer, IByteChannel Channel, FrameReader Reader, long Since);
