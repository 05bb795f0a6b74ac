using Cairn.Admin;
using Cairn.Admin.Auth;
using Cairn.Cli.Shell;
using Cairn.Common;

namespace Cairn.Cli.Commands;

/// <summary>
/// `cairn auth`. Capabilities have the syntax of `ceph auth`, but a client authenticates with a certificate.
/// </summary>
internal static class AuthCommands
{
    private static Parameter<string> TlsDirectory
    {
        get
        {
            var given = LocalPath(
                "--tls-dir DIR",
                "Directory that contains the CA certificate and key. Default: tls_dir from the configuration."
            );
            return Combine([given], cli =>
            {
                string? directory = given.Get(cli);
                return directory is null ? cli.Admin.Auth.TlsDirectory : Path.GetFullPath(directory);
            });
        }
    }

    private static Parameter<EntityName> Entity =>
        Value("entity", "Entity name, for example mon.a, osd.3 or client.backup.", ParseEntity);

    private static Parameter<bool> ConfirmLockout =>
        Confirm(
            "Proceed even if revoking the existing certificates locks out a monitor, a running OSD, "
                + "a client that has volumes open, or this client, or also revokes the keys that they have obtained."
        );

    private static Parameter<DateTimeOffset?> RevokeObtainedSince =>
        TimeOfTheft(
            "Of the keys that were obtained with the revoked ones, keep those from before this time, "
                + "for example \"2 days ago\", or now to keep all. Default: revoke all."
        );

    private static Parameter<IssuanceRequest> Request
    {
        get
        {
            Parameter<EntityName> entity = Entity;
            Parameter<bool> confirm = ConfirmLockout;
            var hosts = Texts(
                "--host NAME",
                "Host name or address to include in the certificate, for an NBD server that uses TLS. Can be repeated."
            );
            var keepOld = Flag("--keep-old", "Do not revoke the entity's existing certificates.");
            return Combine([entity, hosts, keepOld, confirm], cli => new IssuanceRequest(
                entity.Get(cli),
                hosts.Get(cli),
                keepOld.Get(cli),
                confirm.Get(cli)
            ));
        }
    }

    private static Parameter<string> Client => Text("entity", "Client name, for example client.backup.");

    private static Parameter<ClientCapabilities?> Caps =>
        Values(
                "caps",
                "Pairs of service and capability, for example: mon 'allow r' osd 'allow rw pool=backup'. Anything "
                    + "not listed is denied. The roles are mon 'profile viewer', mon 'profile operator', and 'profile "
                    + "pool-owner pool=NAME' for both services. For volumes, give both services the same profile: "
                    + "'profile volumes-read-only pool=vms' to read and export, 'profile volumes pool=vms' to "
                    + "also create, write and snapshot, or 'profile volumes-admin pool=vms' to also remove snapshots, "
                    + "set limits and force changes. Append volume=NAME to restrict a profile to one existing volume.",
                ParseCapabilities
            )
            .Optional();

    private static Command[] Certificates =>
        [
            DefineInit(),
            DefineRenewCa(),
            DefineRotateCa(),
            DefineIssue(),
            DefineToken(),
            DefineJoin(),
            DefineRenew(),
            DefineRevoke(),
            DefineRevokeOthers(),
        ];

    private static Command[] Clients => [DefineAdd(), DefineCaps(), DefineGet(), DefineList(), DefineRemove()];

    public static Command Create() =>
        Group("auth", "Manage the cluster's CA, certificates and client capabilities.", [.. Certificates, .. Clients]);

    private static Command DefineInit() =>
        Define("init", "Create the CA for a new cluster.", Value<Guid>("fsid", "Cluster ID."), TlsDirectory, CreateCa);

    private static Task CreateCa(Invocation cli, Guid fsid, string directory)
    {
        CertificateFiles files = AuthAdmin.CreateCa(directory, fsid);
        string message =
            $"created {directory}/ca.crt and ca.key; "
            + "keep ca.key secret: it can issue a certificate for any entity in this cluster";
        return cli.Show(files, _ => [message]);
    }

    private static Command DefineRenewCa() =>
        Define(
            "renew-ca",
            "Extend the validity period of the CA certificate. Issued certificates remain valid.",
            TlsDirectory,
            RenewCa
        );

    private static Task RenewCa(Invocation cli, string directory)
    {
        CertificateFiles files = AuthAdmin.RenewCa(directory);
        string message = $"renewed {directory}/ca.crt; copy it to every host, then restart the daemons one at a time";
        return cli.Show(files, _ => [message]);
    }

    private static Command DefineRotateCa() =>
        Define(
            "rotate-ca",
            "Perform the next step of the three-step online CA rotation. Requires the CA's private key.",
            Confirm(
                "Proceed even if daemons or clients are not ready. " + "They are locked out until they get new keys."
            ),
            Flag("--abort", "Undo the latest step instead. After step 2, run this twice."),
            RotateCaAsync
        );

    private static Task RotateCaAsync(Invocation cli, bool confirm, bool abort)
    {
        if (abort)
        {
            return cli.ShowAsync(cli.Admin.Auth.AbortCaRotationAsync(confirm, cli.Token));
        }

        return cli.ShowAsync(cli.Admin.Auth.RotateCaAsync(confirm, cli.Token));
    }

    private static Command DefineIssue() =>
        Define(
            "issue",
            "Issue a certificate and key to an entity, and revoke its previous certificates.",
            Request,
            TlsDirectory,
            LocalPath(
                "--output-dir DIR",
                "Directory to write the new files to. Default: the directory that contains ca.crt."
            ),
            Flag(
                "--offline",
                "Do not contact the monitors or revoke anything. "
                    + "Use this before the cluster is running. Requires the CA key."
            ),
            Flag("--if-needed", "Do nothing if the entity already has a valid certificate in the target directory."),
            TimeOfTheft(
                "The previous keys may have been stolen since this time, for example \"2 days ago\". "
                    + "Also revoke all keys that were obtained with them since then."
            ),
            IssueAsync
        );

    private static async Task IssueAsync(
        Invocation cli,
        IssuanceRequest request,
        string tlsDirectory,
        string? outputDirectory,
        bool offline,
        bool ifNeeded,
        DateTimeOffset? stolenSince
    )
    {
        // An offline command does not use the invocation's connection, so it does not need a configuration file.
        CairnAdmin admin = offline ? new CairnAdmin(new() { Entity = "client.admin" }) : cli.Admin;

        string? fullOutputDirectory = outputDirectory is null ? null : Path.GetFullPath(outputDirectory);
        IssueOptions options = new(tlsDirectory, fullOutputDirectory, offline, ifNeeded);
        request = request with { StolenSince = stolenSince };
        IssuedCertificate certificate = await admin.Auth.IssueAsync(request, options, cli.Token);
        await cli.Show(certificate, _ => FormatIssuedCertificate(certificate, stolenSince));
    }

    private static Command DefineToken() =>
        Define(
            "token",
            "Create a single-use join token, "
                + "which 'cairn auth join' exchanges for the entity's certificate on another host.",
            Request,
            Duration("--ttl", "Lifetime of the token. Default: 1h.", "1h"),
            CreateTokenAsync
        );

    private static async Task CreateTokenAsync(Invocation cli, IssuanceRequest request, TimeSpan ttl)
    {
        JoinToken token = await cli.Admin.Auth.CreateTokenAsync(request, ttl, cli.Token);
        await cli.Show(token, _ => [token.Token]);
    }

    private static Command DefineJoin() =>
        Define(
            "join",
            "Generate a key on this host and obtain its certificate with a join token. "
                + "Also writes a configuration file if none exists.",
            Text("token", "Token printed by 'cairn auth token', or - to read it from standard input."),
            Text(
                "--expect ENTITY",
                "Refuse a token that is for another entity, such as one that was meant for another host."
            ),
            LocalPath(
                "--output-dir DIR",
                "Directory for the key and the certificates. Default: the configured TLS directory."
            ),
            JoinAsync
        );

    private static async Task JoinAsync(Invocation cli, string token, string? expectedEntity, string? directory)
    {
        string configFile = Path.GetFullPath(
            cli.ConfOption ?? ClusterDiscovery.EnvironmentConfigFile ?? ClusterDiscovery.SystemConfigFile
        );
        if (token == "-")
        {
            token = await Console.In.ReadToEndAsync(cli.Token);
        }

        JoinResult result = await AuthAdmin.JoinAsync(token, configFile, expectedEntity, directory, cli.Token);

        string entities = string.Join(", ", result.Daemons.Prepend(result.Entity));
        string message =
            $"joined the cluster as {entities}; "
            + $"the configuration is in {configFile} and the certificate in {result.TlsDirectory}";
        await cli.Show(result, _ => [message]);
    }

    private static Command DefineRenew() =>
        Define(
            "renew",
            "Renew this client's certificate and update its trusted CAs. "
                + "Running daemons and clients do this automatically.",
            RenewAsync
        );

    private static async Task RenewAsync(Invocation cli)
    {
        CertificateFiles files = await cli.Admin.Auth.RenewAsync(cli.Token);
        await cli.Show(files, _ => [$"renewed {files.TlsDirectory}/{files.Entity}.crt"]);
    }

    private static Command DefineRevoke() =>
        Define(
            "revoke",
            "Revoke all certificates and join tokens of an entity immediately, or a single one, "
                + "and the keys that were obtained with them. Capabilities are not removed.",
            Entity,
            Text("--certificate ID", "Revoke only this certificate (see 'cairn auth get')."),
            Text("--token ID", "Revoke only this join token."),
            RevokeObtainedSince,
            ConfirmLockout,
            RevokeAsync
        );

    /// <summary>Revokes one certificate or one join token, or all of an entity's if neither ID is given.</summary>
    private static Task RevokeAsync(
        Invocation cli,
        EntityName entity,
        string? certificateId,
        string? tokenId,
        DateTimeOffset? stolenSince,
        bool confirm
    )
    {
        if (certificateId is not null && tokenId is not null)
        {
            throw Usage("specify either --certificate or --token");
        }

        if (stolenSince is not null && tokenId is not null)
        {
            throw Usage("--since does not apply to a join token");
        }

        if (certificateId is not null)
        {
            return cli.ShowAsync(
                cli.Admin.Auth.RevokeCertificateAsync(entity, certificateId, confirm, stolenSince, cli.Token)
            );
        }

        if (tokenId is not null)
        {
            return cli.ShowAsync(cli.Admin.Auth.RevokeTokenAsync(entity, tokenId, cli.Token));
        }

        return cli.ShowAsync(cli.Admin.Auth.RevokeAsync(entity, confirm, stolenSince, cli.Token));
    }

    private static Command DefineRevokeOthers() =>
        Define(
            "revoke-others",
            "Revoke all join tokens, and all certificates in 'cairn auth ls' that are not in the TLS directory. "
                + "Use this after the theft of the CA key or a monitor's key, as the threat model describes.",
            Confirm("Proceed, and lock out every daemon and client whose certificate is not in that directory."),
            (cli, confirm) => cli.ShowAsync(cli.Admin.Auth.RevokeOthersAsync(confirm, cli.Token))
        );

    private static Command DefineAdd() =>
        Define(
            "add",
            "Add a client with the given capabilities. The client also needs a certificate (see 'cairn auth issue').",
            Client,
            Caps,
            (cli, client, caps) => cli.ShowAsync(cli.Admin.Auth.AddClientAsync(client, caps!, cli.Token))
        );

    private static Command DefineCaps() =>
        Define(
            "caps",
            "Replace all capabilities of a client.",
            Client,
            Caps,
            Confirm("Proceed even if the client loses access to volumes that it has open."),
            (cli, client, caps, confirm) =>
                cli.ShowAsync(cli.Admin.Auth.SetCapabilitiesAsync(client, caps!, confirm, cli.Token))
        );

    private static Command DefineGet() =>
        Define("get", "Show a client's capabilities, certificates and join tokens.", Client, (cli, client) =>
            cli.ShowAsync(cli.Admin.Auth.GetClientAsync(client, cli.Token), FormatClient)
        );

    private static Command DefineList() =>
        Define("ls list", "List clients with their capabilities, certificates and join tokens.", cli =>
            cli.ShowAsync(cli.Admin.Auth.ListClientsAsync(cli.Token), static all => all.SelectMany(FormatClient))
        );

    private static Command DefineRemove() =>
        Define(
            "rm del",
            "Remove a client's capabilities, and revoke its certificates and the keys that were obtained with them.",
            Client,
            RevokeObtainedSince,
            Confirm("Proceed even if the client has volumes open, or has obtained other keys."),
            (cli, client, since, confirm) =>
                cli.ShowAsync(cli.Admin.Auth.RemoveClientAsync(client, confirm, since, cli.Token))
        );

    private static EntityName ParseEntity(string text)
    {
        if (!EntityName.TryParse(text, out EntityName name))
        {
            throw Invalid("entity name", text, "mon.NAME, osd.NUMBER or client.NAME");
        }

        return name;
    }

    private static ClientCapabilities ParseCapabilities(string[] words)
    {
        const string Expected = "pairs of service and capability, such as mon 'allow r' osd 'allow rw pool=x'";

        ClientCapabilities capabilities = new();
        foreach (string[] pair in words.Chunk(2))
        {
            capabilities = pair switch
            {
                ["mon", var text] => capabilities with { Mon = text },
                ["osd", var text] => capabilities with { Osd = text },
                _ => throw Invalid("capabilities at", pair[0], Expected),
            };
        }

        return capabilities;
    }

    private static IEnumerable<string> FormatIssuedCertificate(
        IssuedCertificate certificate,
        DateTimeOffset? stolenSince
    )
    {
        string entity = certificate.Entity;
        string file = $"{certificate.TlsDirectory}/{entity}.crt";
        if (!certificate.IsNew)
        {
            return [$"{file} exists and is valid"];
        }

        string issued = $"issued {file} and {entity}.key, with the ID {certificate.Id}";
        if (!certificate.RevokedPrevious)
        {
            return [issued, "no certificates were revoked"];
        }

        string revoked =
            $"revoked all previous certificates for {entity}; any other host that uses a revoked certificate needs a "
            + $"join token from 'cairn auth token {entity} --keep-old'";
        string obtained = stolenSince is null
            ? "any keys that were obtained with them stay valid; after a theft, run this again with --since TIME"
            : $"revoked the keys that were obtained with them since {Timestamp.Format(stolenSince.Value)}, "
                + "except any that the quorum needs; see 'cairn auth ls'";
        return [issued, revoked, obtained];
    }

    /// <summary>
    /// Formats a client's name, followed by indented lines for its capabilities, tokens and certificates.
    /// </summary>
    private static IEnumerable<string> FormatClient(ClientInfo client)
    {
        yield return PrintableText.Sanitize(client.Entity);

        if (client.Mon.Length > 0)
        {
            yield return $"\tcaps: [mon] {client.Mon}";
        }

        if (client.Osd.Length > 0)
        {
            yield return $"\tcaps: [osd] {client.Osd}";
        }

        if (client.OpenTokens > 0)
        {
            yield return $"\ttokens: {client.OpenTokens} unused";
        }

        foreach (JoinTokenInfo token in client.Tokens)
        {
            string expires = FormatTimestamp(token.ExpiresUnixMs);
            string creator = PrintableText.Sanitize(token.CreatedBy);
            yield return $"\ttoken {token.Id}: created by {creator}, expires {expires}";
        }

        foreach (CertificateInfo certificate in client.Certificates)
        {
            yield return FormatCertificate(certificate);
            foreach (KeyUseInfo use in certificate.Lineage.Reverse())
            {
                string key = use.Id is null ? use.Entity : $"{use.Entity} (certificate {use.Id})";
                yield return $"\t\tobtained through {PrintableText.Sanitize(key)} at {FormatTimestamp(use.UnixMs)}";
            }
        }
    }

    private static string FormatCertificate(CertificateInfo certificate)
    {
        string state = FormatState(certificate);
        string issued = FormatTimestamp(certificate.IssuedUnixMs);
        string expires = FormatTimestamp(certificate.ExpiresUnixMs);
        string address = PrintableText.Sanitize(certificate.Address);
        return $"\tcertificate {certificate.Id}: {state}, issued {issued} to {address}, expires {expires}";
    }

    private static string FormatState(CertificateInfo certificate) =>
        certificate switch
        {
            { Revoked: true } => "revoked",
            { Trust: CertificateTrust.NeedsRenewal } => "needs renewal before the CA rotation continues",
            { Trust: CertificateTrust.Untrusted } => "rejected (its CA has been removed)",
            _ => "valid",
        };
}
