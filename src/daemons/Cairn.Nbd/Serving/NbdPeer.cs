using System.Net;
using System.Net.Sockets;
using Cairn.Maps.Auth;
using Cairn.Maps.Wire;

namespace Cairn.Nbd.Serving;

/// <summary>What the server knows about the other end of a connection. NBD itself has no session ID.</summary>
/// <param name="Endpoint">The <see cref="GuestId.Endpoint"/> of the socket that has accepted the connection.</param>
/// <param name="Address">The peer's IP address or, for a Unix socket, its user.</param>
internal sealed record NbdPeer(string Endpoint, string Address)
{
    /// <summary>The authenticated client, or null for a connection without TLS.</summary>
    public ClientPermissions? Caller { get; init; }

    /// <summary>The name of the peer's process, or null if it uses TCP or is in another PID namespace.</summary>
    public string? Process { get; init; }

    /// <summary>Whether the connection crosses a network, and so can break while both ends are running.</summary>
    public bool IsRemote { get; init; }

    /// <summary>Identifies the host of a peer that is not remote.</summary>
    public string LocalHost { get; init; } = "";

    public static NbdPeer Of(Socket connection, string endpoint)
    {
        if (connection.RemoteEndPoint is IPEndPoint remote)
        {
            // A loopback connection may come through a tunnel, whose guest survives a reboot of this host.
            return new NbdPeer(endpoint, $"{remote.Address}")
            {
                IsRemote = !IPAddress.IsLoopback(remote.Address),
                LocalHost = HostIds.HostId,
            };
        }

        (int process, uint user) = ClientProcess.GetCredentials(connection);
        return new NbdPeer(endpoint, $"uid {user}")
        {
            Process = ClientProcess.FindName(process),
            LocalHost = HostIds.BootId,
        };
    }

    /// <summary>
    /// Identifies the guest. A name that it has chosen counts only together with its credentials and its address, so
    /// that no client can pose as another, and the two ends of a live migration are different guests.
    /// </summary>
    /// <param name="chosenName">See <see cref="ExportName.Guest"/>.</param>
    public GuestId Identify(string? chosenName)
    {
        string source = Caller is null ? Address : $"{Caller.Entity} at {Address}";
        if (chosenName is not null)
        {
            GuestId named = Create(GuestKind.Named, $"{chosenName} ({source})", chosenName);
            named.ChosenName = chosenName;
            return named;
        }

        if (Process is not null)
        {
            return Create(GuestKind.Process, Process, program: Process);
        }

        return Create(GuestKind.Unnamed, source, program: "");
    }

    /// <summary>
    /// Identifies the guest that asks for an export. The destination of each migration is a new guest. It would
    /// otherwise be taken for the reconnect of an earlier one on the same host, and get that one's lock without a check
    /// of its source.
    /// </summary>
    public GuestId IdentifyFor(ExportName export)
    {
        GuestId guest = Identify(export.Guest);
        if (export.IsIncoming)
        {
            guest.Name = $"{guest.Name} after migration {export.Migration}";
        }

        return guest;
    }

    /// <summary>
    /// Identifies the guest's host as independently of the network as possible. A name alone would not do, because a
    /// virtual machine that is restarted on another host has the name of its fenced predecessor.
    /// </summary>
    private string IdentifyHost()
    {
        if (Caller is not null)
        {
            return Caller.Entity;
        }

        return IsRemote ? Address : $"{Address} on {LocalHost}";
    }

    /// <param name="program">What distinguishes the guest from others on its host.</param>
    private GuestId Create(GuestKind kind, string name, string program) =>
        new()
        {
            Kind = kind,
            Endpoint = Endpoint,
            Name = name,
            Remote = IsRemote,
            Origin = HostIds.Hash(IdentifyHost(), program),
        };
}
