using System.CommandLine;
using System.Security.Cryptography.X509Certificates;
using Cairn.Cli.Cluster;
using Cairn.Cli.Osds;
using Cairn.Cli.Shell;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;
using Grpc.Net.Client;
using AuthorityList = Cairn.Maps.Wire.AuthorityList;
using AuthSetAuthorities = Cairn.Maps.Commands.AuthSetAuthorities;
using Change = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Auth;

/// <summary>
/// `cairn auth rotate-ca`: takes the next of three steps to a new CA. Before a step that could shut a daemon out, it connects to each of
/// them as it will be afterwards. Clients can't be asked, so the time between the steps is left to whoever knows them.
/// </summary>
internal static class RotateCaCommand
{
    /// <summary>Daemons learn of a step with the next map, and renew their certificates within seconds.</summary>
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(20);
    private static readonly TimeSpan CallPatience = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(200);

    public static Command Create()
    {
        Option<bool> confirm = OsdMarkCommands.Confirm("Daemons that are not ready are shut out, until they are issued new certificates.");
        return new Command("rotate-ca", "Takes the next of three steps to a new CA, while the cluster runs. It needs the CA's key.")
        {
            confirm,
        }.Runs(async (cli, ct) =>
        {
            OsdMap map = await cli.Monitors.MapAsync(ct);
            AuthorityList now = map.Keys.Authorities ?? new AuthorityList();
            (AuthorityList wanted, string advice) = now switch
            {
                { Next.IsEmpty: false } => await SwitchAsync(cli, map, now, cli.Get(confirm), ct),
                { Former.IsEmpty: false } => await RetireAsync(cli, map, now, cli.Get(confirm), ct),
                _ => Add(cli, now),
            };
            wanted.Version = now.Version + 1;
            await cli.ApplyAsync(new Change { AuthSetAuthorities = new AuthSetAuthorities { Authorities = wanted } }, ct);
            cli.Monitors.Identity.Take(null, Authorities.Of(wanted));
            await cli.Error.WriteLineAsync(advice);
        });
    }

    private static (AuthorityList, string) Add(Invocation cli, AuthorityList now)
    {
        X509Certificate2 current = cli.Monitors.Identity.Authorities.Current;
        ClusterCa.Open(cli.Config.TlsDirectory, current).Dispose(); // The new key is to be where monitors read the old one.
        using ClusterCa next = ClusterCa.CreateNext(cli.Config.TlsDirectory, cli.Config.Fsid, now.Version + 1, cli.Time);
        return (
            new AuthorityList { Current = ByteString.CopyFrom(current.RawData), Next = ByteString.CopyFrom(next.Certificate.RawData) },
            $"Step 1 of 3. Copy {cli.Config.TlsDirectory}/ca.key to your backup, and to the other monitors that have the old one. "
            + "On hosts where no client runs all the time, run 'cairn auth renew'. Then run this command again.");
    }

    private static async Task<(AuthorityList, string)> SwitchAsync(
        Invocation cli, OsdMap map, AuthorityList now, bool isConfirmed, CancellationToken cancellationToken)
    {
        if (!isConfirmed)
        {
            await RequireAllAsync(cli, map, now.Next, Authorities.Of(now), "do(es) not trust the new CA yet", cancellationToken);
        }

        return (
            new AuthorityList { Current = now.Next, Former = now.Current },
            "Step 2 of 3. Daemons and clients that run renew their certificates now. On other hosts run 'cairn auth renew' for each "
            + "client. Then run this command again.");
    }

    private static async Task<(AuthorityList, string)> RetireAsync(
        Invocation cli, OsdMap map, AuthorityList now, bool isConfirmed, CancellationToken cancellationToken)
    {
        if (!cli.Monitors.Identity.IsOfCurrentAuthority)
        {
            await cli.Monitors.RenewAsync(cancellationToken);
        }

        AuthorityList wanted = new() { Current = now.Current };
        if (!isConfirmed)
        {
            await RequireAllAsync(cli, map, now.Current, Authorities.Of(wanted), "lack(s) a certificate of the new CA", cancellationToken);
        }

        return (wanted, "Step 3 of 3. Whoever has not renewed needs 'cairn auth issue' or a token.");
    }

    /// <summary>Waits until each daemon answers a call with a certificate of <paramref name="issuer"/>, and is trusted in turn.</summary>
    /// <exception cref="CliException">Some do not.</exception>
    private static async Task RequireAllAsync(
        Invocation cli, OsdMap map, ByteString issuer, Authorities trusted, string fault, CancellationToken cancellationToken)
    {
        const string Otherwise = "or confirm with --yes-i-really-mean-it";
        OsdId[] osds =
            [.. Enumerable.Range(0, map.Osds.Length).Select(static i => new OsdId(i)).Where(o => map.Osd(o) is { Destroyed: false })];
        if (osds.Where(o => !map.IsUp(o)).ToArray() is { Length: > 0 } down)
        {
            throw new CliException(
                ErrorCode.OsdDown, $"{string.Join(", ", down)} is/are down, and would be shut out: start or remove them, {Otherwise}");
        }

        using X509Certificate2 authority = X509CertificateLoader.LoadCertificate(issuer.Span);
        using ClusterCa ca = ClusterCa.Open(cli.Config.TlsDirectory, authority);
        using EntityIdentity asNew = ca.Impersonate(EntityName.Client("admin"), trusted, cli.Time);
        List<(EntityName Name, string Address)> waiting =
        [
            .. map.Monitors.Members.Select(static m => (EntityName.Monitor(m.Name), m.Address)),
            .. osds.Select(o => (EntityName.Osd(o.Value), map.Osd(o)!.AdminAddress)),
        ];
        for (long started = cli.Time.GetTimestamp(); ; await Task.Delay(Pause, cli.Time, cancellationToken))
        {
            bool[] answers = await Task.WhenAll(waiting.Select(d => AnswersAsync(d.Name, d.Address, asNew, cancellationToken)));
            waiting = [.. waiting.Where((_, i) => !answers[i])];
            if (waiting.Count == 0)
            {
                return;
            }

            if (cli.Time.GetElapsedTime(started) > Patience)
            {
                throw new CliException(
                    ErrorCode.Unavailable,
                    $"{string.Join(", ", waiting.Select(static d => d.Name))} {fault}, or can't be reached: see their logs, {Otherwise}");
            }
        }
    }

    private static async Task<bool> AnswersAsync(
        EntityName daemon, string address, EntityIdentity asWhom, CancellationToken cancellationToken)
    {
        using GrpcChannel channel = GrpcChannels.Create(HostPort.Parse(address), asWhom, daemon.Type);
        CallOptions options = new(deadline: asWhom.Time.GetDeadline(CallPatience), cancellationToken: cancellationToken);
        try
        {
            if (daemon.IsOsd)
            {
                await new OsdAdmin.OsdAdminClient(channel).ListOpsAsync(new ListOpsRequest(), options);
            }
            else
            {
                await new MonitorService.MonitorServiceClient(channel).ProbeAsync(new ProbeRequest(), options);
            }

            return true;
        }
        catch (RpcException e)
        {
            cancellationToken.ThrowIfCancellationRequested();
            return e.StatusCode == StatusCode.PermissionDenied; // It has let the connection in.
        }
    }
}
