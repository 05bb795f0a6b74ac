using Cairn.Configuration;

namespace Cairn.Nbd.Commands;

/// <summary>Selects the client as which the packaged service runs, unless the administrator has selected one.</summary>
internal static class HostIdentity
{
    /// <summary>The value of <c>--id</c> that requests this selection. No client can have this ID.</summary>
    public const string Placeholder = ".host";

    /// <param name="host">The short host name.</param>
    /// <param name="hasKey">Returns whether this host has the key of the client with the given ID.</param>
    /// <exception cref="ConfigException">This host has no key of its own.</exception>
    /// <returns>The client ID.</returns>
    public static string Select(string host, Func<string, bool> hasKey)
    {
        if (hasKey(host))
        {
            return host;
        }

        // The commands are joined with && because the log puts a message on one line.
        string create =
            $"To create client.{host} for the volumes in POOL, "
            + "run these commands on a host that has the administrator's key:\n"
            + $"  cairn auth add client.{host} mon \"profile volumes pool=POOL\" osd \"profile volumes pool=POOL\" &&\n"
            + $"  cairn auth token client.{host}\n"
            + "Then run these commands on this host, replacing TOKEN with the token that was printed:\n"
            + "  echo TOKEN | cairn auth join - &&\n"
            + $"  echo CAIRN_ID={host} >>/etc/default/cairn-nbd &&\n"
            + "  systemctl restart cairn-nbd\n"
            + "See 'Attach a volume to a host' in volumes.md.";
        throw new ConfigException(ErrorCode.CertificateInvalid, $"this host has no key for client.{host}. {create}");
    }
}
