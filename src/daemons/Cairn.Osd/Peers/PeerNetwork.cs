namespace Cairn.Osd.Peers;

/// <summary>The networks over which one OSD may reach another.</summary>
internal enum PeerNetwork
{
    /// <summary>The network shared with clients and monitors. Every OSD is on it.</summary>
    Public,

    /// <summary><c>cluster_network</c>, which carries only traffic between OSDs.</summary>
    Cluster,
}
