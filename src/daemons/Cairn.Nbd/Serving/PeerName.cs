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

    /// <summary>
    /// A process in another PID namespace has the ID 0. It cannot be recognized, so each call returns a new name.
    /// </summary>
    public static string OfProcess(int id) => id > 0 ? $"pid {id}" : $"{Guid.NewGuid()}";

    public static string Of(IPAddress address) =>
        address.IsIPv4MappedToIPv6 ? $"{address.MapToIPv4()}"
        : address.AddressFamily == AddressFamily.InterNetwork ? $"{address}"
        : $"{new IPAddress([.. address.GetAddressBytes()[..(NetworkBits / 8)], .. new byte[NetworkBits / 8]])}/{NetworkBits}";

    /// <summary>
    /// Includes the generation, so that a stolen, revoked key does not count against the name's legitimate owner.
    /// </summary>
    public static string Of(Credential client) => $"{client.Name} (generation {client.Generation})";
}
