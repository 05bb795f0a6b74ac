using System.CommandLine;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Grpc.Core;
using Change = Cairn.Maps.Commands.Command;
using Command = System.CommandLine.Command;

namespace Cairn.Cli.Auth;

/// <summary>
/// `cairn auth issue`: a new key and certificate, which void the entity's earlier ones. Where the CA's key is, this program signs, and
/// needs no certificate of its own. Elsewhere the monitors sign, for a token that this program makes and uses at once.
/// </summary>
internal sealed class IssueCommand
{
    private static readonly TimeSpan ProbePatience = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan TokenTime = TimeSpan.FromMinutes(2);

    private readonly CertificateOrder _order = new();

    private readonly Option<DirectoryInfo?> _into = new("--into")
    {
        Description = "Where the new files go. Else beside ca.crt.", HelpName = "DIR",
    };

    private readonly Option<bool> _offline = new("--offline")
    {
        Description = "Asks no monitor, and so voids nothing: for a cluster that does not run yet. It needs the CA's key.",
    };

    private readonly Option<bool> _ifNeeded = new("--if-needed")
    {
        Description = "Does nothing if a certificate of the entity is there that counts.",
    };

    public static Command Create()
    {
        IssueCommand issue = new();
        CertificateOrder order = issue._order;
        return new Command("issue", "Issues a certificate and key to an entity, and voids those that it had.")
        {
            order.Entity, AuthCommands.Folder, issue._into, order.Hosts, order.KeepOld, order.Confirm, issue._offline, issue._ifNeeded,
        }.Runs(issue.RunAsync);
    }

    private async Task RunAsync(Invocation cli, CancellationToken cancellationToken)
    {
        EntityName entity = cli.Get(_order.Entity);
        string folder = AuthCommands.FolderOf(cli);
        string target = cli.Get(_into)?.FullName ?? folder;
        AuthView view = new(entity.ToString(), target);
        if (cli.Get(_ifNeeded) && Counts(target, entity, cli.Get(_offline) ? null : await cli.Monitors.MapAsync(cancellationToken)))
        {
            cli.Show(view, output => output.WriteLine($"{target}/{entity}.crt is there, and counts"));
            return;
        }

        if (!await TryIssueHereAsync(cli, folder, target, cancellationToken))
        {
            await TokenCommands.RedeemAsync(
                await _order.InviteAsync(cli, TokenTime, cancellationToken), target, cli.Time, cancellationToken);
        }

        cli.Show(view, output => output.WriteLine($"issued {target}/{entity}.crt and {entity}.key"));
    }

    /// <returns>False if the key of the CA that issues certificates now is not on this host.</returns>
    private async Task<bool> TryIssueHereAsync(Invocation cli, string folder, string target, CancellationToken cancellationToken)
    {
        EntityName entity = cli.Get(_order.Entity);
        Authorities known = Authorities.Read(folder);
        using ClusterCa? ca = cli.Get(_offline) ? ClusterCa.Open(folder) : TryOpen(folder, known.Current);
        if (ca is null)
        {
            return false;
        }

        uint generation = Math.Max(GenerationIn(folder, entity), GenerationIn(target, entity));
        if (!cli.Get(_offline))
        {
            await using Monitors monitors = new(
            cli.Config, cli.Time, null, ca.Impersonate(EntityName.Client("admin"), known, cli.Time));
            ProbeReply[] replies = await ProbeAsync(monitors, cancellationToken);
            if (replies.Any(static r => r is { HasLeader: true, Epoch: > 0 }))
            {
                OsdMap map = await monitors.MapAsync(cancellationToken);
                if (monitors.Identity.Authorities.Current.Subject != ca.Certificate.Subject)
                {
                    return false;
                }

                Directory.CreateDirectory(target); // What fails for want of a place must void nothing.
                generation = await VoidOldAsync(cli, monitors, cancellationToken) ?? map.GenerationFor(entity.ToString());
            }
            else
            {
                generation = replies.Select(static r => r.Epoch).Append(generation).Max();
                await cli.Error.WriteLineAsync(
                    $"cairn: {(replies.Length == 0 ? "no monitor answers" : "the monitors have no quorum")}, so earlier certificates of "
                    + $"{entity} are not voided. If this one is refused as taken back, run the command again when a monitor runs");
            }
        }

        ca.Issue(target, new Credential(entity, generation), cli.Time, cli.Get(_order.Hosts) ?? []);
        return true;
    }

    /// <returns>The generation for the new certificate, or null if nothing was revoked.</returns>
    private async Task<uint?> VoidOldAsync(Invocation cli, Monitors monitors, CancellationToken cancellationToken)
    {
        if (cli.Get(_order.KeepOld))
        {
            return null;
        }

        AuthRevoke revoke = new() { Entity = cli.Get(_order.Entity).ToString(), Confirm = cli.Get(_order.Confirm) };
        CommandResult result = await monitors.SubmitAsync(new Change { AuthRevoke = revoke }, cancellationToken);
        if (result.Status == CommandStatus.Invalid)
        {
            // Older programs run. New hosts must be able to join in the middle of an upgrade too.
            await cli.Error.WriteLineAsync($"cairn: earlier certificates of {revoke.Entity} are not voided: {result.Message}");
            return null;
        }

        return result.Status == CommandStatus.Ok ? result.Generation : throw new CliException(result.Code, result.Message);
    }

    /// <summary>Asks all monitors at once, and waits no longer when one of them knows a leader.</summary>
    private static async Task<ProbeReply[]> ProbeAsync(Monitors monitors, CancellationToken cancellationToken)
    {
        List<ProbeReply> replies = [];
        bool isAnyDistrusted = false;
        CallOptions options = new(deadline: monitors.Time.GetDeadline(ProbePatience), cancellationToken: cancellationToken);
        Task<ProbeReply>[] probes = [.. monitors.Each.Select(m => m.ProbeAsync(new ProbeRequest(), options).ResponseAsync)];
        await foreach (Task<ProbeReply> probe in Task.WhenEach(probes))
        {
            if (probe.IsCompletedSuccessfully)
            {
                replies.Add(await probe);
                if (replies[^1].HasLeader)
                {
                    break;
                }
            }
            else if (probe.Exception?.InnerException is RpcException { Status.DebugException: { } cause }
                && cause.GetBaseException() is AuthenticationException)
            {
                isAnyDistrusted = true;
            }
        }

        cancellationToken.ThrowIfCancellationRequested();
        return replies.Count == 0 && isAnyDistrusted
            ? throw new CliException(
                ErrorCode.CertificateUntrusted,
                "the monitors have certificates of another CA than this host's. If the CA was changed, join with a token: "
                + "'cairn auth token'")
            : [.. replies];
    }

    private static ClusterCa? TryOpen(string folder, X509Certificate2 authority)
    {
        try
        {
            return ClusterCa.Open(folder, authority);
        }
        catch (IdentityException)
        {
            return null;
        }
    }

    private static bool Counts(string folder, EntityName entity, OsdMap? map)
    {
        try
        {
            using EntityIdentity identity = EntityIdentity.Load(folder, entity);
            return identity.Credential.RevocationIn(map) is null;
        }
        catch (IdentityException)
        {
            return false;
        }
    }

    /// <summary>Finds the generation of the old certificate. Without a monitor to ask, the new one gets the same.</summary>
    private static uint GenerationIn(string folder, EntityName entity)
    {
        try
        {
            using X509Certificate2 old = X509CertificateLoader.LoadCertificateFromFile(Path.Combine(folder, $"{entity}.crt"));
            return Credential.TryRead(old, out Credential holder) ? holder.Generation : 0;
        }
        catch (Exception e) when (e is IOException or System.Security.Cryptography.CryptographicException)
        {
            return 0;
        }
    }
}
