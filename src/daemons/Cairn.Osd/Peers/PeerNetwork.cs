namespace Cairn.Osd.Peers;

/// <summary>The networks over which one OSD may reach another.</summary>
internal enum PeerNetwork
{
    /// <summary>The network of the clients and monitors. Every OSD has it.</summary>
    Public,

    /// <summary><c>cluster_network</c>: only for what OSDs send each other.</summary>
    Cluster,
}
