using Cairn.Security;

namespace Cairn.Daemons;

/// <summary>What the peer's certificate says, read once for all calls of a connection. A stranger's connection has none.</summary>
internal sealed record PeerFeature(Credential Credential);
