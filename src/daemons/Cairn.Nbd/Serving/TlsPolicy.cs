using System.Net;
using System.Security.Cryptography.X509Certificates;
using Cairn.Configuration;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Determines which clients must authenticate with TLS. The others get this server's capabilities. File permissions
/// control who can connect to a Unix socket, but every local user can connect to a loopback address.
/// </summary>
/// <param name="IsAlwaysRequired">Whether all clients must use TLS, even on Unix sockets.</param>
/// <param name="AllowsAllLocalUsers">Whether clients may connect to a loopback address without TLS.</param>
internal readonly record struct TlsPolicy(bool IsAlwaysRequired, bool AllowsAllLocalUsers)
{
    /// <param name="local">The address to which the client has connected.</param>
    public bool IsRequired(EndPoint local)
    {
        if (IsAlwaysRequired)
        {
            return true;
        }

        if (IsLoopback(local))
        {
            return !AllowsAllLocalUsers;
        }

        return local is IPEndPoint;
    }

    /// <summary>
    /// Rejects a loopback listener if neither option is set, because its clients probably expect plain TCP.
    /// </summary>
    /// <exception cref="ConfigException">The administrator has to choose one of the options.</exception>
    public void ValidateListener(EndPoint local)
    {
        if (IsLoopback(local) && !IsAlwaysRequired && !AllowsAllLocalUsers)
        {
            throw new ConfigException(
                ErrorCode.Usage,
                $"cannot listen on {local} without TLS: every local user could read and write all exported volumes; "
                    + "use --socket PATH or --tls, or pass --allow-all-local-users to accept this risk"
            );
        }
    }

    /// <summary>
    /// Whether a certificate has this address, or a host name that may resolve to it. The entity's name does not count.
    /// </summary>
    public static bool CanServe(X509Certificate2 certificate, string entity, IPAddress address)
    {
        bool isWildcard = address.Equals(IPAddress.Any) || address.Equals(IPAddress.IPv6Any);
        foreach (var names in certificate.Extensions.OfType<X509SubjectAlternativeNameExtension>())
        {
            if (names.EnumerateDnsNames().Any(name => name != entity))
            {
                return true;
            }

            if (names.EnumerateIPAddresses().Any(certified => isWildcard || certified.Equals(address)))
            {
                return true;
            }
        }

        return false;
    }

    private static bool IsLoopback(EndPoint local) => local is IPEndPoint ip && IPAddress.IsLoopback(ip.Address);
}
