using Cairn.Maps;
using Cairn.Osd.Peers;

namespace Cairn.Osd.Heartbeats;

/// <summary>A peer that consistently responds slowly on one network.</summary>
/// <param name="Osd">The peer.</param>
/// <param name="Network">The network on which it is slow.</param>
/// <param name="RoundTripMs">The latency of the fastest of its slow replies.</param>
internal readonly record struct SlowPeerPath(OsdId Osd, PeerNetwork Network, long RoundTripMs);
