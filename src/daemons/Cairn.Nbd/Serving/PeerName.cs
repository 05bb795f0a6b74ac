using System.Net;
using System.Net.Sockets;
using Cairn.Security;

namespace Cairn.Nbd.Serving;

/// <summary>The names by which limits are applied: connections with the same name count as one client.</summary>
internal static class PeerName
{
    /// <summary>A host can use any address of its IPv6 network.</summary>
    private const int NetworkBits = 64;

    /// <summary>Returns the peer's user for a Unix socket, and its address otherwise.</summary>
    public static string Of(Socket connection) =>
        connection.RemoteEndPoint is IPEndPoint remote
            ? Of(remote.Address)
            : $"uid {ClientProcess.GetCredentials(connection).User}";

    /// <summary>Returns an IPv4 address as it is, and the network of an IPv6 address.</summary>
    public static string Of(IPAddress address)
    {
        if (address.IsIPv4MappedToIPv6)
        {
            return $"{address.MapToIPv4()}";
        }

        if (address.AddressFamily == AddressFamily.InterNetwork)
        {
            return $"{address}";
        }

        byte[] network = address.GetAddressBytes();
        network.AsSpan(NetworkBits / 8).Clear();
        return $"{new IPAddress(network)}/{NetworkBits}";
    }

    /// <summary>
    /// Includes the generation, so that a stolen, revoked key does not count against the name's legitimate owner.
    /// </summary>
    public static string Of(Credential client) => $"{client.Name} (generation {client.Generation})";
}
