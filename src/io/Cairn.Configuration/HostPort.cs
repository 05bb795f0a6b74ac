using System.Globalization;
using System.Net;
using System.Net.Sockets;

namespace Cairn.Configuration;

/// <summary>
/// An address as written in configurations and maps: <c>host:port</c>, <c>10.0.0.1:6800</c>, <c>[::1]:6800</c>.
/// </summary>
public readonly record struct HostPort(string Host, int Port)
{
    /// <summary>A host name has at most 255 characters, which a colon and a port follow.</summary>
    private const int MaxLength = 255 + 6;

    /// <exception cref="FormatException">The text is not of the form HOST:PORT.</exception>
    public static HostPort Parse(string text)
    {
        if (!TryParse(text, out HostPort address))
        {
            throw new FormatException(
                $"invalid address '{text}': expected HOST:PORT, with an IPv6 address in brackets"
            );
        }

        return address;
    }

    /// <summary>Parses HOST:PORT, where the host is a name, an IPv4 address, or an IPv6 address in brackets.</summary>
    public static bool TryParse(string? text, out HostPort address)
    {
        address = default;
        if (text is null || text.Length > MaxLength || text.Any(char.IsControl))
        {
            return false;
        }

        int colon = text.LastIndexOf(':');
        if (colon <= 0)
        {
            return false;
        }

        string host = text[..colon].Trim();
        bool isBracketed = host.Length > 2 && host[0] == '[' && host[^1] == ']';
        if (isBracketed)
        {
            host = host[1..^1];
        }
        else if (host.Contains(':', StringComparison.Ordinal))
        {
            return false; // Without brackets, the end of an IPv6 address could be mistaken for the port.
        }

        if (!IsValidHost(host))
        {
            return false;
        }

        ReadOnlySpan<char> portText = text.AsSpan(colon + 1);
        bool isNumber = int.TryParse(portText, NumberStyles.None, CultureInfo.InvariantCulture, out int port);
        if (!isNumber || port > ushort.MaxValue)
        {
            return false;
        }

        address = new HostPort(host, port);
        return true;
    }

    public static IReadOnlyList<HostPort> ParseList(string text) =>
        [.. text.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries).Select(Parse)];

    /// <summary>Resolves the address to an endpoint to bind or connect to.</summary>
    /// <exception cref="SocketException">The host name cannot be resolved.</exception>
    public async ValueTask<IPEndPoint> ResolveAsync(CancellationToken cancellationToken)
    {
        if (IPAddress.TryParse(Host, out IPAddress? address))
        {
            return new IPEndPoint(address, Port);
        }

        IPAddress[] all = await Dns.GetHostAddressesAsync(Host, cancellationToken).ConfigureAwait(false);
        if (all.Length == 0)
        {
            throw new SocketException((int)SocketError.HostNotFound);
        }

        // IPv4 is preferred, because "localhost" often resolves to ::1, where nothing listens.
        IPAddress? ipv4 = all.FirstOrDefault(a => a.AddressFamily == AddressFamily.InterNetwork);
        return new IPEndPoint(ipv4 ?? all[0], Port);
    }

    public static HostPort From(IPEndPoint endPoint)
    {
        IPAddress address = endPoint.Address.IsIPv4MappedToIPv6 ? endPoint.Address.MapToIPv4() : endPoint.Address;
        return new HostPort(address.ToString(), endPoint.Port);
    }

    public override string ToString() =>
        Host.Contains(':', StringComparison.Ordinal)
            ? $"[{Host}]:{Port}"
            : string.Create(CultureInfo.InvariantCulture, $"{Host}:{Port}");

    private static bool IsValidHost(string host)
    {
        UriHostNameType type = Uri.CheckHostName(host);
        if (type != UriHostNameType.IPv6)
        {
            return type != UriHostNameType.Unknown;
        }

        // The runtime accepts any text as the zone after '%'. Addresses are written to logs and configuration files.
        return host.All(static c => char.IsAsciiLetterOrDigit(c) || c is ':' or '.' or '%' or '-' or '_');
    }
}
