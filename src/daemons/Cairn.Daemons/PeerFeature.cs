using Cairn.Security;

namespace Cairn.Daemons;

/// <summary>
/// The credential from the peer's certificate, read once for all calls on a connection. Anonymous connections do not
/// have this feature.
/// </summary>
internal sealed record PeerFeature(Credential Credential);
