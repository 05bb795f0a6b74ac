using System.Net;
using Cairn.Admin.Auth;
using Cairn.Admin.Connection;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Admin.Web;

/// <summary>
/// Sets up the web console, and controls who can log in. The console is a gateway: see <see cref="CairnAdmin.ActAs(WebUser)"/>.
/// </summary>
public sealed class WebAdmin
{
    /// <summary>The client that the console authenticates as.</summary>
    public const string Client = "client.cairn-web";

    /// <summary>The console's default HTTPS port.</summary>
    public const int DefaultPort = 7443;

    /// <summary>The name of the files with the console's HTTPS certificate and key, without .crt and .key.</summary>
    public const string CertificateName = "console";

    /// <summary>Says how to log in without giving the console an administrator's rights.</summary>
    internal const string OperatorAdvice =
        "add an operator with \"cairn auth add client.web-NAME mon 'profile operator'\" "
        + "and run 'cairn web login --user client.web-NAME'";

    private const string Wildcard = "client.web-*";

    private readonly MonitorConnection _monitors;

    internal WebAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>
    /// Creates whatever the console needs and does not have yet: its client, that client's key for this host, and a
    /// self-signed certificate for HTTPS. The latter is replaced if the names or the client's key have changed, or if
    /// it expires within 30 days.
    /// </summary>
    /// <param name="hosts">
    /// The names and addresses under which browsers reach it. Without any, the present ones are kept, which at first
    /// is this host's name.
    /// </param>
    /// <param name="tlsDirectory">The directory for the certificates, or null for the configured one.</param>
    /// <exception cref="AdminException">A host is neither a name nor an address.</exception>
    public async Task<WebSetup> SetUpAsync(
        IReadOnlyList<string> hosts,
        string? tlsDirectory = null,
        CancellationToken cancellationToken = default
    )
    {
        // This refuses an invalid host before anything is changed.
        ConsoleCertificate.CreateNames(hosts);

        await EditMonGrantsAsync(AddSetupGrants, cancellationToken);
        IssuedCertificate issued = await new AuthAdmin(_monitors).IssueForServiceAsync(
            Client,
            tlsDirectory,
            cancellationToken
        );
        return ConsoleCertificate.Ensure(issued.TlsDirectory, hosts, _monitors.Time);
    }

    /// <summary>Allows a client to log in. The console's key can then do what that client can.</summary>
    /// <remarks>
    /// A client named client.web-NAME can log in without this, unless it has the mon capability <c>allow *</c>.
    /// </remarks>
    /// <param name="manageAccess">
    /// Whether the console may also create credentials and grant rights for the client, as far as the client itself
    /// may. False withdraws an earlier permission.
    /// </param>
    /// <param name="confirm">Whether to proceed even if the client is an administrator.</param>
    /// <exception cref="AdminException">
    /// The client or the console's client does not exist, or a confirmation is missing.
    /// </exception>
    public async Task AllowAsync(
        string user,
        bool manageAccess = false,
        bool confirm = false,
        CancellationToken cancellationToken = default
    )
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        ThrowIfNotSetUp(map);
        if (!ClientCaps.Exists(map, user))
        {
            throw new AdminException(
                ErrorCode.ClientNotFound,
                $"{user} does not exist; create it with 'cairn auth add'"
            );
        }

        if (WebGate.HasFullAccess(map, user) && !confirm)
        {
            throw CreateAdministratorRefusal(user, manageAccess);
        }

        string login = GetGrant(user);
        string management = GetManagementGrant(user);
        string[] added = manageAccess ? [login, management] : [login];
        string[] removed = manageAccess ? [] : [management];
        await EditMonGrantsAsync(grants => grants.Union(added).Except(removed), cancellationToken);
    }

    /// <summary>Undoes <see cref="AllowAsync"/>. That ends the client's sessions, and revokes its links.</summary>
    /// <exception cref="AdminException">
    /// The console's client does not exist, or a wildcard still admits the client.
    /// </exception>
    public async Task DenyAsync(string user, CancellationToken cancellationToken = default)
    {
        ThrowIfNotSetUp(await _monitors.GetMapAsync(cancellationToken));
        string[] removed = [GetGrant(user), GetManagementGrant(user)];
        await EditMonGrantsAsync(grants => grants.Except(removed), cancellationToken);

        // Removing the user's own grant is not enough if a wildcard grant also matches the name.
        OsdMap updatedMap = await _monitors.GetMapAsync(cancellationToken);
        bool canStillLogIn =
            ClientCaps.Exists(updatedMap, user) && MonCaps.GetActAsDenial(updatedMap, Client, user) is null;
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

    /// <summary>
    /// Asks the monitors whether a key with which this object makes its calls has been revoked: its own, or the login key
    /// of its user.
    /// </summary>
    /// <returns>False if the keys are valid, or if no monitor has answered.</returns>
    public async Task<bool> IsKeyRevokedAsync(CancellationToken cancellationToken = default)
    {
        try
        {
            // The answer does not matter. A monitor checks the keys before anything else, and this call is cheap.
            await _monitors.GetConfigAsync(Client, cancellationToken);
            return false;
        }
        catch (AdminException e)
        {
            return e.Reason == ErrorCode.CertificateRejected;
        }
    }

    private static AdminException CreateAdministratorRefusal(string user, bool manageAccess)
    {
        string risk = manageAccess
            ? "would be a full administrator, and could grant rights that outlast the revocation of that key"
            : "could do everything that it can except manage access, such as remove all pools";
        return new AdminException(
            ErrorCode.ConfirmationRequired,
            $"{user} is an administrator, so anyone who breaks into the console or steals its key {risk}; "
                + $"instead, {OperatorAdvice}, or pass --yes-i-really-mean-it to proceed"
        );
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

    /// <summary>Returns the mon grant that lets the console create credentials and grant rights for a user.</summary>
    private static string GetManagementGrant(string user) => $"profile gateway-admin user={user}";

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

/// <summary>The result of setting up the console on a host.</summary>
/// <param name="Entity">The console's client.</param>
/// <param name="TlsDirectory">The directory that contains the console's keys and certificates.</param>
/// <param name="HttpsCertificate">The path of the self-signed certificate for HTTPS.</param>
/// <param name="Hosts">The names and addresses for which that certificate is valid.</param>
/// <param name="Fingerprint">Its SHA-256 hash, as hexadecimal bytes that are separated by colons.</param>
/// <param name="IsNew">Whether it has just been created, so that browsers do not trust it yet.</param>
public sealed record WebSetup(
    string Entity,
    string TlsDirectory,
    string HttpsCertificate,
    IReadOnlyList<string> Hosts,
    string Fingerprint,
    bool IsNew
);
