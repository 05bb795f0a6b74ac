using Cairn.Admin.Connection;
using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Security;
using Token = Cairn.Messaging.Wire.Token;

namespace Cairn.Admin.Auth;

/// <summary>
/// Manages the cluster's CA and certificates, which are files, and client capabilities, which the monitors store. An
/// entity is named "mon.a", "osd.3" or "client.backup".
/// </summary>
public sealed class AuthAdmin
{
    private readonly MonitorConnection _monitors;

    internal AuthAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>The directory that contains this client's certificate and the CA's.</summary>
    public string TlsDirectory => _monitors.Config.TlsDirectory;

    /// <summary>Creates the CA of a new cluster, as ca.crt and ca.key in a directory.</summary>
    public static CertificateFiles CreateCa(string tlsDirectory, Guid fsid)
    {
        ClusterCa.Create(tlsDirectory, fsid, TimeProvider.System).Dispose();
        return new CertificateFiles("ca", tlsDirectory);
    }

    /// <summary>
    /// Extends the validity period of the CA certificate in a directory. Issued certificates remain valid.
    /// </summary>
    public static CertificateFiles RenewCa(string tlsDirectory)
    {
        using ClusterCa ca = ClusterCa.Open(tlsDirectory);
        ca.Renew(tlsDirectory, TimeProvider.System);
        return new CertificateFiles("ca", tlsDirectory);
    }

    /// <summary>Generates a key on this host, and obtains its certificate with a join token.</summary>
    /// <param name="configFile">The configuration file, which is created if it does not exist.</param>
    /// <param name="expected">If not null, a token for any other entity is refused and remains unused.</param>
    /// <param name="outputDirectory">
    /// The directory for the key and the certificates, or null for the configured one.
    /// </param>
    /// <exception cref="AdminException">
    /// The token is invalid or used, or the file belongs to another cluster.
    /// </exception>
    public static Task<JoinResult> JoinAsync(
        string token,
        string configFile,
        string? expected = null,
        string? outputDirectory = null,
        CancellationToken cancellationToken = default
    ) => JoinTokens.JoinAsync(token, configFile, expected, outputDirectory, cancellationToken);

    /// <summary>
    /// Creates a single-use token that <see cref="JoinAsync"/> exchanges for a certificate on another host.
    /// </summary>
    public async Task<JoinToken> CreateTokenAsync(
        IssuanceRequest request,
        TimeSpan lifetime,
        CancellationToken cancellationToken = default
    )
    {
        await WarnIfUnknownAsync(request.Entity, cancellationToken);
        await JoinTokens.WarnIfCaKeyIsMissingAsync(_monitors, cancellationToken);
        Token token = await JoinTokenFactory.CreateAsync(_monitors, request, lifetime, cancellationToken);
        string text = JoinTokens.Format(token);
        if (!request.KeepOld)
        {
            _monitors.Notify(
                $"redeeming this token will revoke all other certificates for {request.Entity}; "
                    + "to keep them valid, create a token with --keep-old instead"
            );
        }

        return new JoinToken($"{request.Entity}", text);
    }

    /// <summary>
    /// Issues a key and a certificate. A host that has the CA key signs it, and needs no certificate of its own.
    /// Otherwise the monitors do.
    /// </summary>
    public Task<IssuedCertificate> IssueAsync(
        IssuanceRequest request,
        IssueOptions options,
        CancellationToken cancellationToken = default
    ) => new CertificateIssuance(_monitors, request, options).RunAsync(cancellationToken);

    /// <summary>
    /// Issues a further certificate to a client, in a directory from which QEMU can use it for NBD over TLS.
    /// </summary>
    public async Task<IssuedCertificate> IssueForQemuAsync(
        string client,
        string directory,
        CancellationToken cancellationToken = default
    )
    {
        // This throws if the client does not exist.
        await GetClientAsync(client, cancellationToken);

        IssuedCertificate issued = await IssueForServiceAsync(client, directory, cancellationToken, ifNeeded: false);
        ReplaceSymbolicLink(Path.Combine(directory, "ca-cert.pem"), TrustedCas.FileName);
        ReplaceSymbolicLink(Path.Combine(directory, "client-cert.pem"), $"{client}.crt");
        ReplaceSymbolicLink(Path.Combine(directory, "client-key.pem"), $"{client}.key");
        return issued;
    }

    /// <summary>
    /// Renews this client's certificate and updates its trusted CAs. Running daemons and clients do this automatically.
    /// </summary>
    public async Task<CertificateFiles> RenewAsync(CancellationToken cancellationToken = default)
    {
        await _monitors.RenewCertificateAsync(cancellationToken);
        string? saveError = _monitors.Identity.SaveError;
        if (saveError is not null)
        {
            throw new AdminException(ErrorCode.IoError, $"cannot write the renewed certificate: {saveError}");
        }

        return new CertificateFiles($"{_monitors.Identity.Name}", TlsDirectory);
    }

    /// <summary>
    /// Revokes all certificates and join tokens of an entity, and those that were obtained with them. Capabilities are
    /// not removed.
    /// </summary>
    /// <param name="confirm">See <see cref="IssuanceRequest.Confirm"/>. It is also needed to revoke obtained keys.</param>
    /// <param name="stolenSince">
    /// The keys that the entity has obtained before this time stay valid. It is required if they include that of a
    /// monitor, or those of running OSDs on several hosts.
    /// </param>
    public async Task<CommandOutcome> RevokeAsync(
        EntityName entity,
        bool confirm = false,
        DateTimeOffset? stolenSince = null,
        CancellationToken cancellationToken = default
    )
    {
        if (entity == _monitors.Config.Entity && !confirm)
        {
            throw new AdminException(
                ErrorCode.ConfirmationRequired,
                $"cannot revoke {entity}: you would lock yourself out; pass --yes-i-really-mean-it to proceed, "
                    + $"or replace its certificates with 'cairn auth issue {entity} --yes-i-really-mean-it'"
            );
        }

        await WarnIfUnknownAsync(entity, cancellationToken);
        AuthRevoke revoke = new() { Entity = $"{entity}", Confirm = confirm };
        if (stolenSince is not null)
        {
            revoke.StolenSinceUnixMs = stolenSince.Value.ToUnixTimeMilliseconds();
        }

        return await _monitors.ApplyAsync(new Command { AuthRevoke = revoke }, cancellationToken);
    }

    /// <summary>
    /// Performs the next of the three steps of a CA rotation, and sends a notice about what to do before the next.
    /// </summary>
    /// <param name="confirm">
    /// Whether to proceed even if daemons or clients are not ready, and will be locked out.
    /// </param>
    public Task<CommandOutcome> RotateCaAsync(bool confirm = false, CancellationToken cancellationToken = default) =>
        CaRotation.RunStepAsync(_monitors, abort: false, confirm, cancellationToken);

    /// <summary>Undoes the latest step of a CA rotation. After step 2, call it twice.</summary>
    /// <inheritdoc cref="RotateCaAsync"/>
    public Task<CommandOutcome> AbortCaRotationAsync(
        bool confirm = false,
        CancellationToken cancellationToken = default
    ) => CaRotation.RunStepAsync(_monitors, abort: true, confirm, cancellationToken);

    /// <summary>
    /// Revokes one certificate with its renewals, the certificates that were obtained with it, and the unused tokens
    /// that its entity has created.
    /// </summary>
    /// <param name="id">See <see cref="CertificateInfo.Id"/>.</param>
    /// <param name="confirm">See <see cref="IssuanceRequest.Confirm"/>.</param>
    /// <param name="stolenSince">As for <see cref="RevokeAsync"/>.</param>
    public async Task<CommandOutcome> RevokeCertificateAsync(
        EntityName entity,
        string id,
        bool confirm = false,
        DateTimeOffset? stolenSince = null,
        CancellationToken cancellationToken = default
    )
    {
        if (!confirm && IsOwnCertificate(entity, id))
        {
            throw new AdminException(
                ErrorCode.ConfirmationRequired,
                $"cannot revoke certificate {id}: you would lock yourself out; pass --yes-i-really-mean-it to proceed"
            );
        }

        AuthRevokeOne revoke = new()
        {
            Entity = $"{entity}",
            KeyId = ParseId(id),
            Confirm = confirm,
        };
        if (stolenSince is not null)
        {
            revoke.StolenSinceUnixMs = stolenSince.Value.ToUnixTimeMilliseconds();
        }

        return await _monitors.ApplyAsync(new Command { AuthRevokeOne = revoke }, cancellationToken);
    }

    /// <summary>Revokes one unused join token.</summary>
    /// <param name="id">See <see cref="JoinTokenInfo.Id"/>.</param>
    public async Task<CommandOutcome> RevokeTokenAsync(
        EntityName entity,
        string id,
        CancellationToken cancellationToken = default
    )
    {
        AuthRevokeOne revoke = new() { Entity = $"{entity}", TokenId = ParseId(id) };
        return await _monitors.ApplyAsync(new Command { AuthRevokeOne = revoke }, cancellationToken);
    }

    /// <summary>
    /// Revokes every unused join token, and every certificate that the monitors list and that is not in
    /// <see cref="TlsDirectory"/>, which must have the CA key. Either all are revoked, or none.
    /// </summary>
    /// <param name="confirm">Whether to proceed. Otherwise the error names the entities that would be affected.</param>
    /// <exception cref="AdminException">
    /// A CA rotation is in progress, a certificate in the directory has been revoked, or that of a monitor is missing.
    /// </exception>
    public Task<CommandOutcome> RevokeOthersAsync(
        bool confirm = false,
        CancellationToken cancellationToken = default
    ) => OtherKeysRevocation.RunAsync(_monitors, confirm, cancellationToken);

    /// <summary>Adds a client. It also needs a certificate.</summary>
    public Task<CommandOutcome> AddClientAsync(
        string client,
        ClientCapabilities caps,
        CancellationToken cancellationToken = default
    )
    {
        AuthAdd add = new()
        {
            Entity = client,
            Caps = new() { Mon = caps.Mon, Osd = caps.Osd },
        };
        return _monitors.ApplyAsync(new Command { AuthAdd = add }, cancellationToken);
    }

    /// <summary>Replaces all capabilities of a client.</summary>
    /// <param name="client">A name, or a <see cref="ClientInfo.Reference"/>.</param>
    /// <param name="confirm">Whether to proceed even if the client loses access to volumes that it has open.</param>
    public Task<CommandOutcome> SetCapabilitiesAsync(
        ResourceReference client,
        ClientCapabilities caps,
        bool confirm = false,
        CancellationToken cancellationToken = default
    )
    {
        AuthCaps replace = new()
        {
            Entity = client.Name,
            Caps = new() { Mon = caps.Mon, Osd = caps.Osd },
            Confirm = confirm,
        };
        Command command = new() { AuthCaps = replace };
        command.Expect(ResourceKind.Entity, client);
        return _monitors.ApplyAsync(command, cancellationToken);
    }

    /// <summary>Removes a client's capabilities, unpublishes its volumes and revokes its certificates.</summary>
    /// <param name="client">A name, or a <see cref="ClientInfo.Reference"/>.</param>
    /// <param name="confirm">
    /// Whether to proceed even if the client has volumes open, or has obtained other keys, which are revoked too.
    /// </param>
    /// <param name="stolenSince">As for <see cref="RevokeAsync"/>.</param>
    public Task<CommandOutcome> RemoveClientAsync(
        ResourceReference client,
        bool confirm = false,
        DateTimeOffset? stolenSince = null,
        CancellationToken cancellationToken = default
    )
    {
        AuthRemove remove = new() { Entity = client.Name, Confirm = confirm };
        if (stolenSince is not null)
        {
            remove.StolenSinceUnixMs = stolenSince.Value.ToUnixTimeMilliseconds();
        }

        Command command = new() { AuthRemove = remove };
        command.Expect(ResourceKind.Entity, client);
        return _monitors.ApplyAsync(command, cancellationToken);
    }

    /// <summary>
    /// Lists the clients by name. Daemons and unknown names are included if they have a certificate or a token.
    /// </summary>
    public Task<IReadOnlyList<ClientInfo>> ListClientsAsync(CancellationToken cancellationToken = default) =>
        ClientListing.ListAsync(_monitors, entity: "", cancellationToken);

    /// <summary>Gets one client, or a daemon that has a certificate or a token.</summary>
    /// <exception cref="AdminException">It does not exist.</exception>
    public async Task<ClientInfo> GetClientAsync(string client, CancellationToken cancellationToken = default)
    {
        IReadOnlyList<ClientInfo> clients = await ClientListing.ListAsync(_monitors, client, cancellationToken);
        return clients.FirstOrDefault(c => c.Entity == client)
            ?? throw new AdminException(ErrorCode.ClientNotFound, $"{client} does not exist");
    }

    /// <summary>
    /// Changes the grants of a service's client, and creates it if necessary. Capabilities can only be replaced as a
    /// whole, so this starts again if another command has changed them since they were read.
    /// </summary>
    /// <param name="editMon">
    /// Maps the present mon grants to the wanted ones. It must be idempotent, as it is called until nothing changes.
    /// </param>
    /// <param name="editOsd">Does the same for the OSD grants.</param>
    internal async Task EditGrantsAsync(
        string client,
        Func<string[], IEnumerable<string>> editMon,
        Func<string[], IEnumerable<string>> editOsd,
        CancellationToken token
    )
    {
        while (true)
        {
            OsdMap map = await _monitors.GetMapAsync(token);
            ClientCaps? current = map.Auth.GetValueOrDefault(client);
            string[] monGrants = [.. editMon(SplitGrants(current?.Mon))];
            string[] osdGrants = [.. editOsd(SplitGrants(current?.Osd))];

            // This is the only exit: after a successful change, the next round finds nothing left to edit.
            if (current is not null && HasSameGrants(current.Mon, monGrants) && HasSameGrants(current.Osd, osdGrants))
            {
                return;
            }

            ClientCapabilities wanted = new(string.Join(", ", monGrants), string.Join(", ", osdGrants));
            await StoreUnlessChangedAsync(client, expected: current, wanted, token);
        }
    }

    /// <summary>
    /// Creates a client or replaces its capabilities. It does nothing if a concurrent command has done either first.
    /// </summary>
    /// <param name="expected">The capabilities that were read earlier, or null if the client did not exist.</param>
    private async Task StoreUnlessChangedAsync(
        string client,
        ClientCaps? expected,
        ClientCapabilities wanted,
        CancellationToken token
    )
    {
        ErrorCode conflictError = expected is null ? ErrorCode.AlreadyExists : ErrorCode.ConcurrentChange;
        try
        {
            if (expected is null)
            {
                await AddClientAsync(client, wanted, token);
            }
            else
            {
                await ReplaceCapabilitiesIfUnchangedAsync(client, expected, wanted, token);
            }
        }
        catch (AdminException e) when (e.Reason == conflictError)
        {
            // The caller reads the client again, and so notices that nothing was stored.
        }
    }

    private Task<CommandOutcome> ReplaceCapabilitiesIfUnchangedAsync(
        string client,
        ClientCaps expected,
        ClientCapabilities caps,
        CancellationToken cancellationToken
    )
    {
        AuthCaps replace = new()
        {
            Entity = client,
            Caps = new() { Mon = caps.Mon, Osd = caps.Osd },
            Expected = new() { Mon = expected.Mon, Osd = expected.Osd },
        };
        return _monitors.ApplyAsync(new Command { AuthCaps = replace }, cancellationToken);
    }

    internal static string[] SplitGrants(string? caps) =>
        (caps ?? "").Split([',', ';'], StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);

    private static bool HasSameGrants(string caps, string[] grants) =>
        grants.SequenceEqual(SplitGrants(caps).Distinct());

    private bool IsOwnCertificate(EntityName entity, string id)
    {
        Credential own = _monitors.Identity.Credential;
        return own.Name == entity && own.KeyId == ParseId(id);
    }

    private static ulong ParseId(string text)
    {
        if (!CredentialIds.TryParse(text, out ulong id))
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"invalid ID '{text}': expected 16 hexadecimal digits from 'cairn auth ls'"
            );
        }

        return id;
    }

    private static void ReplaceSymbolicLink(string path, string target)
    {
        File.Delete(path);
        File.CreateSymbolicLink(path, target);
    }

    /// <summary>
    /// An unknown name is usually a typo. It is not an error, because the monitors have not seen every certificate.
    /// </summary>
    private async Task WarnIfUnknownAsync(EntityName entity, CancellationToken cancellationToken)
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        IEnumerable<string> known =
        [
            ClientCaps.Administrator,
            .. map.Auth.Keys,
            .. map.Monitors.Members.Select(m => $"mon.{m.Name}"),
            .. map.GetOsdIds().Select(o => $"{o}"),
        ];
        if (!known.Contains($"{entity}"))
        {
            _monitors.Notify(
                $"{entity} is not a client or a daemon of this cluster at present; check the name with 'cairn auth ls'"
            );
        }
    }

    /// <summary>
    /// Gives this host a certificate of a client that runs on several hosts, unless it has a valid one.
    /// </summary>
    internal async Task<IssuedCertificate> IssueForServiceAsync(
        string client,
        string? tlsDirectory,
        CancellationToken token,
        bool ifNeeded = true
    )
    {
        IssuanceRequest request = new(EntityName.Parse(client), Hosts: [], KeepOld: true);
        IssueOptions options = new(TlsDirectory, OutputDirectory: tlsDirectory, IfNeeded: ifNeeded);
        IssuedCertificate issued = await IssueAsync(request, options, token);
        PemFile.WriteTrustedCas(issued.TlsDirectory, TrustedCas.Read(TlsDirectory));
        return issued;
    }
}
