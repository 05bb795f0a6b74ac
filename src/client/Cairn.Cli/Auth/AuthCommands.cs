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
/// `cairn auth`: the cluster's CA and the certificates by which its entities know each other, which are files; and what clients may do,
/// which the monitors keep.
/// </summary>
internal static class AuthCommands
{
    public static readonly Option<DirectoryInfo?> Folder = new("--tls-dir")
    {
        Description = "Where the CA is. Else tls_dir of the configuration.",
        HelpName = "DIR",
    };

    public static Command Create() => new("auth", "The cluster's CA, the certificates of daemons and clients, and what clients may do.")
    {
        Init(), RenewCa(), RotateCaCommand.Create(), IssueCommand.Create(), TokenCommands.Token(), TokenCommands.Join(), Renew(), Revoke(),
        CapsCommands.Add(), CapsCommands.Caps(), CapsCommands.Get(), CapsCommands.List(), CapsCommands.Remove(),
    };

    private static Command Init()
    {
        Argument<Guid> fsid = new("fsid") { Description = "The cluster's id." };
        return new Command("init", "Makes the CA of a new cluster.") { fsid, Folder }.Runs((cli, _) =>
        {
            string folder = FolderOf(cli);
            ClusterCa.Create(folder, cli.Get(fsid), cli.Time).Dispose();
            cli.Show(new AuthView("ca", folder), output => output.WriteLine(
                $"made {folder}/ca.crt and ca.key: who has ca.key can become anyone in this cluster"));
            return Task.CompletedTask;
        });
    }

    private static Command RenewCa() =>
        new Command("renew-ca", "Makes the CA's certificate last longer. What it has issued stays valid.") { Folder }.Runs((cli, _) =>
        {
            string folder = FolderOf(cli);
            using ClusterCa ca = ClusterCa.Open(folder);
            ca.Renew(folder, cli.Time);
            cli.Show(
                new AuthView("ca", folder),
                output => output.WriteLine($"made {folder}/ca.crt anew: copy it to every host, and restart the daemons one by one"));
            return Task.CompletedTask;
        });

    private static Command Revoke()
    {
        Argument<EntityName> entity = CertificateOrder.EntityArgument();
        Option<bool> confirm = CertificateOrder.ConfirmOption();
        return new Command("revoke", "Voids all certificates and tokens of an entity, at once. A client keeps its capabilities.")
        {
            entity, confirm,
        }.Runs(async (cli, ct) =>
        {
            EntityName name = cli.Get(entity);
            if (name == cli.Config.Entity && !cli.Get(confirm))
            {
                throw new CliException(
                    ErrorCode.ConfirmationRequired,
                    $"you are {name}, and would be shut out: confirm that with --yes-i-really-mean-it, "
                    + $"or get a new certificate in place of the old ones ('cairn auth issue {name}')");
            }

            await WarnIfUnknownAsync(cli, name, ct);
            await cli.ApplyAsync(new Change { AuthRevoke = new AuthRevoke { Entity = name.ToString(), Confirm = cli.Get(confirm) } }, ct);
        });
    }

    /// <summary>An unknown name is mostly mistyped. It is no error, since certificates may exist that the monitors never saw.</summary>
    public static async Task WarnIfUnknownAsync(Invocation cli, EntityName entity, CancellationToken cancellationToken)
    {
        OsdMap map = await cli.Monitors.MapAsync(cancellationToken);
        string name = entity.ToString();
        bool isKnown = name == ClientCaps.Administrator || map.Auth.ContainsKey(name)
            || map.Monitors.Members.Any(m => $"mon.{m.Name}" == name)
            || Enumerable.Range(0, map.Osds.Length).Any(osd => map.Osds[osd] is not null && EntityName.Osd(osd) == entity);
        if (!isKnown)
        {
            await cli.Error.WriteLineAsync($"cairn: the cluster has no {name}: check the spelling ('cairn auth ls' lists the clients)");
        }
    }

    private static Command Renew() =>
        new Command("renew", "Renews your own certificate, and learns which CAs there are. Programs do that by themselves when it is due.")
            .Runs(async (cli, ct) =>
            {
                await cli.Monitors.RenewAsync(ct);
                EntityIdentity own = cli.Monitors.Identity;
                if (own.WhyNotKept is { } why)
                {
                    throw new CliException(ErrorCode.IoError, $"the renewed certificate can't be written: {why}");
                }

                cli.Show(
                    new AuthView(own.Name.ToString(), cli.Config.TlsDirectory),
                    output => output.WriteLine($"renewed {cli.Config.TlsDirectory}/{own.Name}.crt"));
            });

    public static string FolderOf(Invocation cli) => cli.Get(Folder)?.FullName ?? cli.Config.TlsDirectory;
}

internal sealed record AuthView(string Entity, string Folder);
