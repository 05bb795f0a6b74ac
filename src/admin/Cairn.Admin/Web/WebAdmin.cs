using System.Net;
using Cairn.Admin.Auth;
using Cairn.Admin.Connection;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Admin.Web;

/// <summary>
/// Sets up the web console, and controls who can log in. The console is a gateway: see <see cref="CairnAdmin.ActAs"/>.
/// </summary>
public sealed class WebAdmin
{
    /// <summary>The client that the console authenticates as.</summary>
    public const string Client = "client.cairn-web";

    /// <summary>The console's default HTTPS port.</summary>
    public const int DefaultPort = 7443;

    private const string Wildcard = "client.web-*";

    private readonly MonitorConnection _monitors;

    internal WebAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>
    /// Creates the console's client unless it exists, and issues a certificate that the console can use for HTTPS too.
    /// </summary>
    /// <param name="hosts">The names and addresses under which browsers reach it, or none for this host's name.</param>
    /// <param name="tlsDirectory">The directory for the certificate, or null for the configured one.</param>
    public async Task<IssuedCertificate> SetUpAsync(
        IReadOnlyList<string> hosts,
        string? tlsDirectory = null,
        CancellationToken cancellationToken = default
    )
    {
        await EditMonGrantsAsync(AddSetupGrants, cancellationToken);

        IReadOnlyList<string> certificateHosts = hosts.Count > 0 ? hosts : [Dns.GetHostName()];
        return await new AuthAdmin(_monitors).IssueForServiceAsync(
            Client,
            tlsDirectory,
            cancellationToken,
            ifNeeded: hosts.Count == 0,
            certificateHosts
        );
    }

    /// <summary>Allows a client to log in, or revokes that permission and ends its sessions.</summary>
    /// <remarks>
    /// A client named client.web-NAME can log in without this, unless it has the mon capability <c>allow *</c>.
    /// </remarks>
    /// <exception cref="AdminException">
    /// The client or the console's client does not exist, or a wildcard still admits it.
    /// </exception>
    public async Task SetAllowedAsync(string user, bool isAllowed, CancellationToken cancellationToken = default)
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        ThrowIfNotSetUp(map);
        if (isAllowed && !ClientCaps.Exists(map, user))
        {
            throw new AdminException(
                ErrorCode.ClientNotFound,
                $"{user} does not exist; create it with 'cairn auth add'"
            );
        }

        if (isAllowed)
        {
            await EditMonGrantsAsync(grants => grants.Union([GetGrant(user)]), cancellationToken);
            return;
        }

        await DisallowAsync(user, cancellationToken);
    }

    /// <summary>Removes the grant that lets a user log in.</summary>
    /// <exception cref="AdminException">A wildcard still admits the user.</exception>
    private async Task DisallowAsync(string user, CancellationToken cancellationToken)
    {
        await EditMonGrantsAsync(grants => grants.Except([GetGrant(user)]), cancellationToken);

        // Removing the user's own grant is not enough if a wildcard grant also matches the name.
        OsdMap updatedMap = await _monitors.GetMapAsync(cancellationToken);
        bool canStillLogIn = WebGate.GetDenial(updatedMap, user) is null;
        if (canStillLogIn)
        {
            throw new AdminException(
                ErrorCode.Refused,
                $"{user} can still log in, because its name matches a wildcard; remove it with 'cairn auth rm {user}'"
            );
        }
    }

    /// <summary>
    /// Creates a link that logs in once, within ten minutes. It is signed with this client's key, and is a secret.
    /// </summary>
    /// <param name="url">The console's address, or null for the default port of this host.</param>
    /// <param name="user">
    /// The client to log in as, or null for this one. Naming another requires the mon capability <c>allow *</c>.
    /// </param>
    /// <exception cref="AdminException">The console would refuse the link.</exception>
    public async Task<LoginLink> CreateLoginLinkAsync(
        string? url = null,
        string? user = null,
        CancellationToken cancellationToken = default
    )
    {
        _monitors.ThrowIfActingForUser("create a login link");
        url ??= $"https://{Dns.GetHostName()}:{DefaultPort}";
        Uri address = ParseConsoleUrl(url);

        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        ThrowIfNotSetUp(map);
        user ??= _monitors.Identity.Name.ToString();
        string? denial = WebGate.GetDenial(map, user, _monitors.Identity.Credential);
        if (denial is not null)
        {
            throw new AdminException(ErrorCode.PermissionDenied, denial);
        }

        string token = LoginToken.Create(_monitors.Identity, user, map);
        return new LoginLink(user, $"{address.GetLeftPart(UriPartial.Authority)}/#login={token}");
    }

    /// <summary>
    /// Starts to follow the cluster's maps, for the console's own process. Call it once, as <see cref="Client"/>.
    /// </summary>
    public WebGate OpenGate()
    {
        WebGate gate = new(_monitors.Identity);
        _monitors.Subscribe(gate.Sink);
        return gate;
    }

    private static Uri ParseConsoleUrl(string url)
    {
        if (
            Uri.TryCreate(url, UriKind.Absolute, out Uri? address)
            && address is { Scheme: "http" or "https", PathAndQuery: "/" }
        )
        {
            return address;
        }

        throw new AdminException(ErrorCode.InvalidArgument, $"invalid address '{url}': expected https://HOST:PORT");
    }

    /// <summary>The console can always read. It gets the wildcard only if it has no grants yet.</summary>
    private static IEnumerable<string> AddSetupGrants(string[] grants)
    {
        if (grants.Length == 0)
        {
            return ["allow r", GetGrant(Wildcard)];
        }

        return grants.Union(["allow r"]);
    }

    /// <summary>Returns the mon grant that lets the console act on behalf of a user.</summary>
    private static string GetGrant(string user)
    {
        if (!EntityName.TryParse(user, out _) && user != Wildcard)
        {
            throw new AdminException(ErrorCode.InvalidName, $"invalid client name '{user}': expected client.NAME");
        }

        return $"profile gateway user={user}";
    }

    private static void ThrowIfNotSetUp(OsdMap map)
    {
        if (!map.Auth.ContainsKey(Client))
        {
            throw new AdminException(
                ErrorCode.ClientNotFound,
                "the console has not been set up; see 'cairn web setup --help'"
            );
        }
    }

    private Task EditMonGrantsAsync(Func<string[], IEnumerable<string>> editMon, CancellationToken token) =>
        new AuthAdmin(_monitors).EditGrantsAsync(Client, editMon, static osd => osd.Distinct(), token);
}

/// <summary>A link that logs a browser in to the console.</summary>
public sealed record LoginLink(string User, string Url);
