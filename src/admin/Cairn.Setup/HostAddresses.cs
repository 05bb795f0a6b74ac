using System.Collections.Immutable;
using System.Net;
using System.Net.NetworkInformation;
using System.Net.Sockets;
using Cairn.Provisioning.Hosts;

namespace Cairn.Setup;

/// <summary>Finds the IP addresses of this host.</summary>
internal static class HostAddresses
{
    /// <summary>Lists the addresses, except for loopback and link-local ones.</summary>
    public static ImmutableArray<string> List()
    {
        IEnumerable<IPAddress> addresses = NetworkInterface
            .GetAllNetworkInterfaces()
            .SelectMany(static network => network.GetIPProperties().UnicastAddresses)
            .Select(static unicast => unicast.Address);
        return [.. addresses.Where(IsGlobal).Select(static address => $"{address}").Distinct()];
    }

    /// <summary>Returns the address from which the host reaches the first monitor, or null if it is unknown.</summary>
    public static string? FindTowardMonitors(ConfigText? config)
    {
        string? endpoint = config?.MonitorEndpoints.FirstOrDefault();
        if (endpoint is null || !IPEndPoint.TryParse(endpoint, out IPEndPoint? monitor))
        {
            return null;
        }

        try
        {
            // Connecting a datagram socket only selects a route. Nothing is sent.
            using Socket socket = new(monitor.AddressFamily, SocketType.Dgram, ProtocolType.Udp);
            socket.Connect(monitor);
            return $"{((IPEndPoint)socket.LocalEndPoint!).Address}";
        }
        catch (SocketException)
        {
            return null;
        }
    }

    private static bool IsGlobal(IPAddress address)
    {
        bool isIPv4LinkLocal = address.GetAddressBytes() is [169, 254, _, _];
        return !IPAddress.IsLoopback(address) && !address.IsIPv6LinkLocal && !isIPv4LinkLocal;
    }
}
