using System.Net;
using System.Net.Sockets;
using Cairn.Configuration;

namespace Cairn.Daemons;

/// <summary>Turns the addresses in options, which may be host names, into addresses that a daemon can bind.</summary>
public static class ListenAddress
{
    /// <param name="option">The name of the option, for the error message.</param>
    /// <exception cref="IOException">The name cannot be resolved, or the address is not one of this host.</exception>
    public static async Task<IPEndPoint> ResolveAsync(
        HostPort address,
        string option,
        CancellationToken cancellationToken
    )
    {
        IPEndPoint endPoint;
        try
        {
            endPoint = await address.ResolveAsync(cancellationToken);
        }
        catch (Exception e) when (e is SocketException or ArgumentException)
        {
            string reason = $"cannot resolve '{address.Host}': {e.Message}";
            throw new IOException($"cannot listen on {address} ({option}): {reason}", e);
        }

        try
        {
            // A server's own error for a foreign address names neither the address nor the option.
            using Socket probe = new(endPoint.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
            probe.Bind(new IPEndPoint(endPoint.Address, port: 0));
        }
        catch (SocketException e)
        {
            string reason = $"{endPoint.Address} is not a usable address of this host: {e.Message}";
            throw new IOException($"cannot listen on {address} ({option}): {reason}", e);
        }

        return endPoint;
    }

    /// <summary>Resolves the values of an option that can be repeated.</summary>
    /// <inheritdoc cref="ResolveAsync"/>
    public static async Task<IReadOnlyList<IPEndPoint>> ResolveAllAsync(
        IEnumerable<HostPort> addresses,
        string option,
        CancellationToken cancellationToken
    )
    {
        List<IPEndPoint> endPoints = [];
        foreach (HostPort address in addresses)
        {
            endPoints.Add(await ResolveAsync(address, option, cancellationToken));
        }

        return endPoints;
    }

    /// <summary>Whether a host is a loopback address or "localhost". Other names are not resolved.</summary>
    public static bool IsLoopback(string host)
    {
        if (host == "localhost")
        {
            return true;
        }

        return IPAddress.TryParse(host, out IPAddress? ip) && IPAddress.IsLoopback(ip);
    }
}
