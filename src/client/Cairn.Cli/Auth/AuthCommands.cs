using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Security;
using AuthRevoke = Cairn.Maps.Commands.AuthRevoke;
using Change = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Auth;

/// <summary>
/// `cairn auth`: manages the cluster's CA and entity certificates, which are files, and client capabilities, which the monitors store.
/// </summary>
internal static class AuthCommands
{
    public static readonly Option<DirectoryInfo?> TlsDirectoryOption = new("--tls-dir")
    {
        Description = "Directory that contains the CA certificate and key. Default: tls_dir from the configuration.",
        HelpName = "DIR",
    };

    public static Command Create() => new("auth", "Manage the cluster's CA, certificates and client capabilities.")
    {
        CreateInitCommand(), CreateRenewCaCommand(), RotateCaCommand.Create(), IssueCommand.Create(), TokenCommands.CreateTokenCommand(),
        TokenCommands.CreateJoinCommand(), CreateRenewCommand(), CreateRevokeCommand(),
        CapsCommands.CreateAddCommand(), CapsCommands.CreateSetCapsCommand(), CapsCommands.CreateGetCommand(),
        CapsCommands.CreateListCommand(), CapsCommands.CreateRemoveCommand(),
    };

    private static Command CreateInitCommand()
    {
        Argument<Guid> fsid = new("fsid") { Description = "Cluster ID." };
        return new Command("init", "Create the CA for a new cluster.") { fsid, TlsDirectoryOption }.WithAction((cli, _) =>
        {
            string directory = GetTlsDirectory(cli);
            ClusterCa.Create(directory, cli.Get(fsid), cli.Time).Dispose();
            cli.Show(new AuthView("ca", directory), output => output.WriteLine(
                $"created {directory}/ca.crt and ca.key; keep ca.key secret: it can issue a certificate for any entity in this cluster"));
            return Task.CompletedTask;
        });
    }

    private static Command CreateRenewCaCommand() =>
        new Command("renew-ca",
            "Extend the validity period of the CA certificate. Issued certificates remain valid.") { TlsDirectoryOption }.WithAction(
                (cli, _) =>
        {
            string directory = GetTlsDirectory(cli);
            using ClusterCa ca = ClusterCa.Open(directory);
            ca.Renew(directory, cli.Time);
            cli.Show(
                new AuthView("ca", directory),
                output => output.WriteLine($"renewed {directory}/ca.crt; copy it to every host, then restart the daemons one at a time"));
            return Task.CompletedTask;
        });

    private static Command CreateRevokeCommand()
    {
        Argument<EntityName> entity = CertificateRequestOptions.CreateEntityArgument();
        Option<bool> confirm = CertificateRequestOptions.CreateConfirmOption();
        return new Command("revoke", "Revoke all certificates and join tokens of an entity immediately. Capabilities are not removed.")
        {
            entity, confirm,
        }.WithAction(async (cli, ct) =>
        {
            EntityName name = cli.Get(entity);
            if (name == cli.Config.Entity && !cli.Get(confirm))
            {
                throw new CliException(
                    ErrorCode.ConfirmationRequired,
                    $"cannot revoke {name}: you would lock yourself out; pass --yes-i-really-mean-it to proceed, "
                    + $"or replace its certificates with 'cairn auth issue {name}'");
            }

            await WarnIfUnknownAsync(cli, name, ct);
            await cli.ExecuteCommandAsync(
                new Change { AuthRevoke = new AuthRevoke { Entity = name.ToString(), Confirm = cli.Get(confirm) } }, ct);
        });
    }

    /// <summary>
    /// Warns about an unknown entity name, which is usually a typo. It is not an error, because certificates can exist that the monitors
    /// have never seen.
    /// </summary>
    public static async Task WarnIfUnknownAsync(Invocation cli, EntityName entity, CancellationToken cancellationToken)
    {
        OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
        string name = entity.ToString();
        bool isKnown = name == ClientCaps.Administrator || map.Auth.ContainsKey(name)
            || map.Monitors.Members.Any(m => $"mon.{m.Name}" == name)
            || Enumerable.Range(0, map.Osds.Length).Any(osd => map.Osds[osd] is not null && EntityName.Osd(osd) == entity);
        if (!isKnown)
        {
            await cli.Error.WriteLineAsync($"cairn: {name} does not exist in this cluster; run 'cairn auth ls' to list the clients");
        }
    }

    private static Command CreateRenewCommand() =>
        new Command(
            "renew", "Renew this client's certificate and update its trusted CAs. Running daemons and clients do this automatically.")
            .WithAction(async (cli, ct) =>
            {
                await cli.Monitors.RenewCertificateAsync(ct);
                EntityIdentity own = cli.Monitors.Identity;
                if (own.SaveError is { } saveError)
                {
                    throw new CliException(ErrorCode.IoError, $"cannot write the renewed certificate: {saveError}");
                }

                cli.Show(
                    new AuthView(own.Name.ToString(), cli.Config.TlsDirectory),
                    output => output.WriteLine($"renewed {cli.Config.TlsDirectory}/{own.Name}.crt"));
            });

    public static string GetTlsDirectory(Invocation cli) => cli.Get(TlsDirectoryOption)?.FullName ?? cli.Config.TlsDirectory;
}

internal sealed record AuthView(string Entity, string TlsDirectory);
