using System.Net;
using System.Net.NetworkInformation;
using Cairn.Configuration;
using Cairn.Maps;

namespace Cairn.Osd.Peers;

/// <summary>
/// Selects the addresses at which this OSD reaches its peers. Two OSDs use the cluster network only if both are on it,
/// so it can be enabled or disabled one OSD at a time.
/// </summary>
/// <param name="HasClusterNetwork">Whether this OSD has an address on the cluster network.</param>
internal readonly record struct PeerAddressSelector(bool HasClusterNetwork)
{
    /// <summary>Selects the address to listen on in the cluster network.</summary>
    /// <param name="localAddresses">The addresses of this host.</param>
    /// <returns>Null if there is no cluster network, or the public address is in it.</returns>
    /// <exception cref="ConfigException">
    /// This host has no address on the cluster network. Replication must not silently fall back to the public network.
    /// </exception>
    public static HostPort? SelectClusterAddress(
        IReadOnlyList<IPNetwork> networks,
        HostPort publicAddress,
        IEnumerable<IPAddress> localAddresses
    )
    {
        if (networks.Count == 0)
        {
            return null;
        }

        IPAddress[] candidates = [.. networks.SelectMany(network => localAddresses.Where(network.Contains))];
        if (candidates.Length == 0)
        {
            throw new ConfigException(
                ErrorCode.OptionInvalid,
                $"this host has no address in cluster_network {string.Join(',', networks)}"
            );
        }

        IPAddress publicHost = IPAddress.Parse(publicAddress.Host);
        if (candidates.Contains(publicHost))
        {
            return null;
        }

        return HostPort.From(new IPEndPoint(candidates[0], publicAddress.Port));
    }

    /// <summary>Lazily enumerates the addresses of this host.</summary>
    public static IEnumerable<IPAddress> ListLocalAddresses()
    {
        foreach (NetworkInterface networkInterface in NetworkInterface.GetAllNetworkInterfaces())
        {
            foreach (UnicastIPAddressInformation address in networkInterface.GetIPProperties().UnicastAddresses)
            {
                yield return address.Address;
            }
        }
    }

    /// <summary>Whether this OSD and the peer are both on the cluster network.</summary>
    public bool SharesClusterNetwork(OsdState peer) =>
        HasClusterNetwork && peer.HeartbeatAddress.Length > 0 && peer.HeartbeatAddress != peer.DataAddress;

    /// <summary>Returns the address for replication, peering and recovery traffic.</summary>
    public string GetReplicationAddress(OsdState peer) =>
        SharesClusterNetwork(peer) ? peer.HeartbeatAddress : peer.DataAddress;

    /// <summary>
    /// Returns the heartbeat addresses. Both networks are checked, because an OSD that is reachable on only one blocks
    /// either its clients or its peers.
    /// </summary>
    public IEnumerable<(PeerNetwork Network, HostPort Address)> GetHeartbeatAddresses(OsdState peer)
    {
        if (HostPort.TryParse(peer.DataAddress, out HostPort front))
        {
            yield return (PeerNetwork.Public, front);
        }

        if (SharesClusterNetwork(peer) && HostPort.TryParse(peer.HeartbeatAddress, out HostPort back))
        {
            yield return (PeerNetwork.Cluster, back);
        }
    }
}
