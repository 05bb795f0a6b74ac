using System.Net;
using System.Net.NetworkInformation;
using Cairn.Configuration;
using Cairn.Maps;

namespace Cairn.Osd.Peers;

/// <summary>
/// Decides at which addresses this OSD reaches others. Two OSDs use the cluster network only if both have it, so that it can be brought in,
/// or given up, one OSD at a time.
/// </summary>
/// <param name="HasClusterNetwork">Whether this OSD has an address there.</param>
internal readonly record struct PeerRoutes(bool HasClusterNetwork)
{
    /// <summary>Chooses where to listen on the cluster network.</summary>
    /// <param name="own">The addresses of this host.</param>
    /// <returns>Null: there is no such network, or the public address is in it.</returns>
    /// <exception cref="ConfigException">
    /// This host has no address there. Replication must not silently fall back to the public network.
    /// </exception>
    public static HostPort? ChooseAddress(IReadOnlyList<IPNetwork> networks, HostPort publicAddress, IEnumerable<IPAddress> own)
    {
        if (networks.Count == 0)
        {
            return null;
        }

        IPAddress[] there = [.. networks.SelectMany(network => own.Where(network.Contains))];
        if (there.Length == 0)
        {
            throw new ConfigException(
                ErrorCode.OptionInvalid, $"cluster_network is {string.Join(',', networks)}, and this host has no address there");
        }

        return there.Contains(IPAddress.Parse(publicAddress.Host)) ? null : HostPort.From(new IPEndPoint(there[0], publicAddress.Port));
    }

    /// <summary>The addresses of this host. They are looked up only when they are enumerated.</summary>
    public static IEnumerable<IPAddress> ListOwnAddresses()
    {
        foreach (NetworkInterface card in NetworkInterface.GetAllNetworkInterfaces())
        {
            foreach (UnicastIPAddressInformation address in card.GetIPProperties().UnicastAddresses)
            {
                yield return address.Address;
            }
        }
    }

    /// <summary>Whether this OSD and the peer both have a cluster network.</summary>
    public bool SharesClusterNetwork(OsdState peer) =>
        HasClusterNetwork && peer.HeartbeatAddress.Length > 0 && peer.HeartbeatAddress != peer.DataAddress;

    /// <summary>Where replication, peering and recovery go.</summary>
    public string ForMessages(OsdState peer) => SharesClusterNetwork(peer) ? peer.HeartbeatAddress : peer.DataAddress;

    /// <summary>
    /// The addresses that heartbeats go to. An OSD that is reachable over only one network is useless: either its clients or its peers wait
    /// for it.
    /// </summary>
    public IEnumerable<(PeerNetwork Network, HostPort Address)> ForHeartbeats(OsdState peer)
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
