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
                given.Get(cli) is { } directory ? Path.GetFullPath(directory) : cli.Admin.Auth.TlsDirectory
            );
        }
    }

    private static Parameter<EntityName> Entity =>
        Value("entity", "Entity name, for example mon.a, osd.3 or client.backup.", static text =>
            EntityName.TryParse(text, out EntityName name)
                ? name
                : throw Invalid("entity name", text, "mon.NAME, osd.NUMBER or client.NAME")
        );

    private static Parameter<bool> ConfirmLockout =>
        Confirm(
            "Proceed even if revoking the existing certificates locks out a monitor, a running OSD, a client that has volumes open, or this "
                + "client."
        );

    private static Parameter<CertificateRequest> Request
    {
        get
        {
            (Parameter<EntityName> entity, Parameter<bool> confirm) = (Entity, ConfirmLockout);
            var hosts = Texts(
                "--host NAME",
                "Host name or address to include in the certificate, for an NBD server that uses TLS. Can be repeated."
            );
            var keepOld = Flag("--keep-old", "Do not revoke the entity's existing certificates.");
            return Combine([entity, hosts, keepOld, confirm], cli => new CertificateRequest(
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
                "Pairs of service and capability, for example: mon 'allow r' osd 'allow rw pool=backup'. Anything not listed is denied. "
                    + "The roles are mon 'profile viewer', mon 'profile operator', and 'profile pool-owner pool=NAME' for both services. "
                    + "For volumes, give both services the same profile: 'profile volumes-read-only pool=vms' to read and export, "
                    + "'profile volumes pool=vms' to also create, write and snapshot, or 'profile volumes-admin pool=vms' to also remove "
                    + "snapshots, set limits and force changes. Append volume=NAME to restrict a profile to one existing volume.",
                static words =>
                    words
                        .Chunk(2)
                        .Aggregate(new ClientCapabilities(), static (caps, pair) => pair switch
                            {
                                ["mon", var text] => caps with { Mon = text },
                                ["osd", var text] => caps with { Osd = text },
                                _ => throw Invalid(
                                    "capabilities at",
                                    pair[0],
                                    "pairs of service and capability, such as mon 'allow r' osd 'allow rw pool=x'"
                                ),
                            })
            )
            .Optional();

    private static Command[] Certificates =>
        [
            Define(
                "init",
                "Create the CA for a new cluster.",
                Value<Guid>("fsid", "Cluster ID."),
                TlsDirectory,
                (cli, fsid, directory) =>
                    cli.Show(AuthAdmin.CreateCa(directory, fsid), _ =>
                        [
                            $"created {directory}/ca.crt and ca.key; keep ca.key secret: it can issue a certificate for any entity in this cluster",
                        ]
                    )
            ),
            Define(
                "renew-ca",
                "Extend the validity period of the CA certificate. Issued certificates remain valid.",
                TlsDirectory,
                (cli, directory) =>
                    cli.Show(AuthAdmin.RenewCa(directory), _ =>
                        [$"renewed {directory}/ca.crt; copy it to every host, then restart the daemons one at a time"]
                    )
            ),
            Define(
                "rotate-ca",
                "Perform the next step of the three-step online CA rotation. Requires the CA's private key.",
                Confirm(
                    "Proceed even if daemons, or clients with open volumes, are not ready. They are locked out until they get new keys."
                ),
                Flag("--abort", "Undo the latest step instead. After step 2, run this twice."),
                (cli, confirm, abort) =>
                    cli.ShowAsync(
                        abort
                            ? cli.Admin.Auth.AbortCaRotationAsync(confirm, cli.Token)
                            : cli.Admin.Auth.RotateCaAsync(confirm, cli.Token)
                    )
            ),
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
                    "Do not contact the monitors or revoke anything. Use this before the cluster is running. Requires the CA key."
                ),
                Flag(
                    "--if-needed",
                    "Do nothing if the entity already has a valid certificate in the target directory."
                ),
                (cli, request, directory, output, offline, ifNeeded) =>
                    cli.ShowAsync(
                        // Offline, not even a configuration file is needed.
                        (offline ? new CairnAdmin(new() { Entity = "client.admin" }) : cli.Admin).Auth.IssueAsync(
                            request,
                            new IssueOptions(
                                directory,
                                output is null ? null : Path.GetFullPath(output),
                                offline,
                                ifNeeded
                            ),
                            cli.Token
                        ),
                        Format
                    )
            ),
            Define(
                "token",
                "Create a single-use join token, which 'cairn auth join' exchanges for the entity's certificate on another host.",
                Request,
                Duration("--ttl", "Lifetime of the token. Default: 1h.", "1h"),
                (cli, request, ttl) =>
                    cli.ShowAsync(cli.Admin.Auth.CreateTokenAsync(request, ttl, cli.Token), static token =>
                        [token.Token]
                    )
            ),
            Define(
                "join",
                "Generate a key on this host and obtain its certificate with a join token. Also writes a configuration file if none exists.",
                Text("token", "Token printed by 'cairn auth token', or - to read it from standard input."),
                Text(
                    "--expect ENTITY",
                    "Refuse a token that is for another entity, such as one that was meant for another host."
                ),
                LocalPath(
                    "--output-dir DIR",
                    "Directory for the key and the certificates. Default: the configured TLS directory."
                ),
                async (cli, token, expected, directory) =>
                {
                    string path = Path.GetFullPath(
                        cli.ConfOption ?? ClusterDiscovery.EnvironmentConfigFile ?? ClusterDiscovery.SystemConfigFile
                    );
                    await cli.ShowAsync(
                        AuthAdmin.JoinAsync(
                            token == "-" ? await Console.In.ReadToEndAsync(cli.Token) : token,
                            path,
                            expected,
                            directory,
                            cli.Token
                        ),
                        files =>
                            [
                                $"joined the cluster as {string.Join(", ", files.Daemons.Prepend(files.Entity))}; "
                                    + $"the configuration is in {path} and the certificate in {files.TlsDirectory}",
                            ]
                    );
                }
            ),
            Define(
                "renew",
                "Renew this client's certificate and update its trusted CAs. Running daemons and clients do this automatically.",
                cli =>
                    cli.ShowAsync(cli.Admin.Auth.RenewAsync(cli.Token), static files =>
                        [$"renewed {files.TlsDirectory}/{files.Entity}.crt"]
                    )
            ),
            Define(
                "revoke",
                "Revoke all certificates and join tokens of an entity immediately, or a single one. Capabilities are not removed.",
                Entity,
                Text("--certificate ID", "Revoke only this certificate (see 'cairn auth get')."),
                Text("--token ID", "Revoke only this join token."),
                ConfirmLockout,
                (cli, entity, certificate, token, confirm) =>
                    cli.ShowAsync(
                        (certificate, token) switch
                        {
                            (null, null) => cli.Admin.Auth.RevokeAsync(entity, confirm, cli.Token),
                            (_, null) => cli.Admin.Auth.RevokeCertificateAsync(entity, certificate, confirm, cli.Token),
                            (null, _) => cli.Admin.Auth.RevokeTokenAsync(entity, token, cli.Token),
                            _ => throw Usage("specify either --certificate or --token"),
                        }
                    )
            ),
        ];

    private static Command[] Clients =>
        [
            Define(
                "add",
                "Add a client with the given capabilities. The client also needs a certificate (see 'cairn auth issue').",
                Client,
                Caps,
                (cli, client, caps) => cli.ShowAsync(cli.Admin.Auth.AddClientAsync(client, caps!, cli.Token))
            ),
            Define(
                "caps",
                "Replace all capabilities of a client.",
                Client,
                Caps,
                Confirm("Proceed even if the client loses access to volumes that it has open."),
                (cli, client, caps, confirm) =>
                    cli.ShowAsync(cli.Admin.Auth.SetCapabilitiesAsync(client, caps!, confirm, cli.Token))
            ),
            Define("get", "Show a client's capabilities, certificates and join tokens.", Client, (cli, client) =>
                cli.ShowAsync(cli.Admin.Auth.GetClientAsync(client, cli.Token), Format)
            ),
            Define("ls list", "List clients with their capabilities, certificates and join tokens.", cli =>
                cli.ShowAsync(cli.Admin.Auth.ListClientsAsync(cli.Token), static all => all.SelectMany(c => Format(c)))
            ),
            Define(
                "rm del",
                "Remove a client's capabilities and revoke its certificates.",
                Client,
                Confirm("Proceed even if the client has volumes open."),
                (cli, client, confirm) => cli.ShowAsync(cli.Admin.Auth.RemoveClientAsync(client, confirm, cli.Token))
            ),
        ];

    public static Command Create() =>
        Group("auth", "Manage the cluster's CA, certificates and client capabilities.", [.. Certificates, .. Clients]);

    private static IEnumerable<string> Format(IssuedCertificate c) =>
        !c.IsNew
            ? [$"{c.TlsDirectory}/{c.Entity}.crt exists and is valid"]
            :
            [
                $"issued {c.TlsDirectory}/{c.Entity}.crt and {c.Entity}.key",
                c.RevokedPrevious
                    ? $"revoked all previous certificates for {c.Entity}; any other host that uses a revoked certificate needs a join token from "
                        + $"'cairn auth token {c.Entity} --keep-old'"
                    : "no certificates were revoked",
            ];

    private static IEnumerable<string> Format(ClientInfo c) =>
        new[]
        {
            c.Entity,
            c.Mon.Length > 0 ? $"\tcaps: [mon] {c.Mon}" : null,
            c.Osd.Length > 0 ? $"\tcaps: [osd] {c.Osd}" : null,
            c.OpenTokens > 0 ? $"\ttokens: {c.OpenTokens} unused" : null,
        }
            .OfType<string>()
            .Concat(
                c.Tokens.Select(static t =>
                    $"\ttoken {t.Id}: created by {t.CreatedBy}, expires {FormatTimestamp(t.ExpiresUnixMs)}"
                )
            )
            .Concat(
                c.Certificates.Select(static k =>
                    $"\tcertificate {k.Id}: {FormatState(k)}, issued {FormatTimestamp(k.IssuedUnixMs)} to "
                    + $"{k.Address}, expires {FormatTimestamp(k.ExpiresUnixMs)}"
                )
            );

    private static string FormatState(CertificateInfo certificate) =>
        certificate switch
        {
            { Revoked: true } => "revoked",
            { Trust: CertificateTrust.NeedsRenewal } => "needs renewal before the CA rotation ends",
            { Trust: CertificateTrust.Untrusted } => "rejected (its CA has been removed)",
            _ => "valid",
        };
}
