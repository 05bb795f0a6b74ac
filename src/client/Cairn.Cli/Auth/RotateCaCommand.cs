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
using TrustedCaList = Cairn.Maps.Wire.TrustedCaList;
using AuthSetTrustedCas = Cairn.Maps.Commands.AuthSetTrustedCas;
using Change = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Auth;

/// <summary>
/// `cairn auth rotate-ca`: performs the next of the three steps of a CA rotation. Before a step that could lock a daemon out, it tests a
/// connection to every daemon with the certificates that apply after the step. Clients cannot be checked, so the administrator decides how
/// long to wait between steps.
/// </summary>
internal static class RotateCaCommand
{
    /// <summary>Daemons learn of a step from the next map and renew their certificates within seconds.</summary>
    private static readonly TimeSpan ReadyTimeout = TimeSpan.FromSeconds(20);
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(200);

    public static Command Create()
    {
        Option<bool> confirm = OsdMarkCommands.CreateConfirmOption(
            "Proceed even if some daemons are not ready. Those daemons will be locked out until they are issued new certificates.");
        return new Command("rotate-ca", "Perform the next step of the three-step online CA rotation. Requires the CA's private key.")
        {
            confirm,
        }.WithAction(async (cli, ct) =>
        {
            OsdMap map = await cli.Monitors.GetMapAsync(ct);
            TrustedCaList existing = map.Revocations.TrustedCas ?? new TrustedCaList();
            (TrustedCaList wanted, string nextStepHint) = existing switch
            {
                { Next.IsEmpty: false } => await SwitchToNextCaAsync(cli, map, existing, cli.Get(confirm), ct),
                { Previous.IsEmpty: false } => await RetirePreviousCaAsync(cli, map, existing, cli.Get(confirm), ct),
                _ => AddNextCa(cli, existing),
            };
            wanted.Version = existing.Version + 1;
            await cli.ExecuteCommandAsync(new Change { AuthSetTrustedCas = new AuthSetTrustedCas { TrustedCas = wanted } }, ct);
            cli.Monitors.Identity.Update(null, TrustedCas.From(wanted));
            await cli.Error.WriteLineAsync(nextStepHint);
        });
    }

    private static (TrustedCaList, string) AddNextCa(Invocation cli, TrustedCaList existing)
    {
        X509Certificate2 current = cli.Monitors.Identity.TrustedCas.Current;
        ClusterCa.Open(cli.Config.TlsDirectory, current).Dispose(); // The new key must be stored where the monitors read the old one.
        using ClusterCa next = ClusterCa.CreateSuccessor(cli.Config.TlsDirectory, cli.Config.Fsid, existing.Version + 1, cli.Time);
        return (
            new TrustedCaList { Current = ByteString.CopyFrom(current.RawData), Next = ByteString.CopyFrom(next.Certificate.RawData) },
            $"Step 1 of 3 complete. Back up {cli.Config.TlsDirectory}/ca.key and copy it to every monitor host that has the old key. "
            + "On hosts without a long-running client, run 'cairn auth renew'. Then run this command again.");
    }

    private static async Task<(TrustedCaList, string)> SwitchToNextCaAsync(
        Invocation cli, OsdMap map, TrustedCaList existing, bool isConfirmed, CancellationToken cancellationToken)
    {
        if (!isConfirmed)
        {
            await WaitForDaemonsReadyAsync(
                cli, map, existing.Next, TrustedCas.From(existing), "do not trust the new CA yet", cancellationToken);
        }

        return (
            new TrustedCaList { Current = existing.Next, Previous = existing.Current },
            "Step 2 of 3 complete. Running daemons and clients are renewing their certificates. On hosts without a long-running client, "
            + "run 'cairn auth renew' for each client. Then run this command again.");
    }

    private static async Task<(TrustedCaList, string)> RetirePreviousCaAsync(
        Invocation cli, OsdMap map, TrustedCaList existing, bool isConfirmed, CancellationToken cancellationToken)
    {
        if (!cli.Monitors.Identity.IsIssuedByCurrentCa)
        {
            await cli.Monitors.RenewCertificateAsync(cancellationToken);
        }

        TrustedCaList wanted = new() { Current = existing.Current };
        if (!isConfirmed)
        {
            await WaitForDaemonsReadyAsync(
                cli, map, existing.Current, TrustedCas.From(wanted), "do not have a certificate from the new CA yet", cancellationToken);
        }

        return (wanted,
            "Step 3 of 3 complete. Old certificates are now rejected; replace any that remain with 'cairn auth issue' or a join token.");
    }

    /// <summary>
    /// Waits until every daemon accepts a certificate from <paramref name="issuer"/> and presents a trusted certificate itself.
    /// </summary>
    /// <exception cref="CliException">A daemon is down or did not become ready in time.</exception>
    private static async Task WaitForDaemonsReadyAsync(
        Invocation cli, OsdMap map, ByteString issuer, TrustedCas trusted, string failureDescription, CancellationToken cancellationToken)
    {
        const string OverrideHint = "or pass --yes-i-really-mean-it to proceed anyway";
        OsdId[] osds =
            [.. Enumerable.Range(0, map.Osds.Length).Select(static i => new OsdId(i)).Where(o => map.GetOsd(o) is { Destroyed: false })];
        if (osds.Where(o => !map.IsUp(o)).ToArray() is { Length: > 0 } down)
        {
            throw new CliException(
                ErrorCode.OsdDown,
                $"OSDs that are down would be locked out ({string.Join(", ", down)}); start or remove them, {OverrideHint}");
        }

        using X509Certificate2 authority = X509CertificateLoader.LoadCertificate(issuer.Span);
        using ClusterCa ca = ClusterCa.Open(cli.Config.TlsDirectory, authority);
        using EntityIdentity newIdentity = ca.CreateEphemeralIdentity(EntityName.Client("admin"), trusted, cli.Time);
        List<(EntityName Name, string Address)> waiting =
        [
            .. map.Monitors.Members.Select(static m => (EntityName.Monitor(m.Name), m.Address)),
            .. osds.Select(o => (EntityName.Osd(o.Value), map.GetOsd(o)!.AdminAddress)),
        ];
        for (long started = cli.Time.GetTimestamp(); ; await Task.Delay(PollInterval, cli.Time, cancellationToken))
        {
            bool[] reachable = await Task.WhenAll(waiting.Select(d => CanConnectAsync(d.Name, d.Address, newIdentity, cancellationToken)));
            waiting = [.. waiting.Where((_, i) => !reachable[i])];
            if (waiting.Count == 0)
            {
                return;
            }

            if (cli.Time.GetElapsedTime(started) > ReadyTimeout)
            {
                throw new CliException(
                    ErrorCode.Unavailable,
                    $"some daemons are unreachable or {failureDescription} ({string.Join(", ", waiting.Select(static d => d.Name))}); "
                    + "check their logs, "
                    + $"{OverrideHint}");
            }
        }
    }

    private static async Task<bool> CanConnectAsync(
        EntityName daemon, string address, EntityIdentity identity, CancellationToken cancellationToken)
    {
        using GrpcChannel channel = GrpcChannelFactory.Create(HostPort.Parse(address), identity, daemon.Type);
        CallOptions options = new(deadline: identity.Time.GetDeadline(CallTimeout), cancellationToken: cancellationToken);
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
            return e.StatusCode == StatusCode.PermissionDenied; // The daemon accepted the connection.
        }
    }
}
