using System.Security.Cryptography.X509Certificates;
using Cairn.Admin.Connection;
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
using AuthSetTrustedCas = Cairn.Maps.Commands.AuthSetTrustedCas;
using TrustedCaList = Cairn.Maps.Wire.TrustedCaList;

namespace Cairn.Admin.Auth;

/// <summary>
/// Performs the next of the three steps of a CA rotation. Before a step that could lock a daemon out, it tests a
/// connection to every daemon with the certificates that apply after the step. The monitors check the clients that have
/// volumes open; for the others, the administrator decides how long to wait between steps.
/// </summary>
internal static class CaRotation
{
    /// <summary>Daemons learn of a step from the next map and renew their certificates within seconds.</summary>
    private static readonly TimeSpan ReadyTimeout = TimeSpan.FromSeconds(20);
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(200);

    /// <param name="abort">Whether to undo the latest step instead.</param>
    public static async Task<CommandOutcome> RunStepAsync(
        MonitorConnection monitors,
        bool abort,
        bool confirm,
        CancellationToken cancellationToken
    )
    {
        monitors.ThrowIfActingForUser("use the CA key");
        OsdMap map = await monitors.GetMapAsync(cancellationToken);
        TrustedCaList existing = map.Revocations.TrustedCas ?? new TrustedCaList();
        (TrustedCaList wanted, string nextStepHint) = existing switch
        {
            { Next.IsEmpty: false } when abort => (
                existing.NextHasIssued
                    ? await KeepOnlyCurrentCaAsync(monitors, map, existing, confirm, cancellationToken)
                    : new TrustedCaList { Current = existing.Current },
                "The cluster uses only its previous CA."
            ),
            { Previous.IsEmpty: false } when abort => SwitchBack(monitors, existing),
            _ when abort => throw new AdminException(ErrorCode.Refused, "cannot abort: no CA rotation is in progress"),
            { Next.IsEmpty: false } => await SwitchToNextCaAsync(monitors, map, existing, confirm, cancellationToken),
            { Previous.IsEmpty: false } => (
                await KeepOnlyCurrentCaAsync(monitors, map, existing, confirm, cancellationToken),
                "Step 3 of 3 complete. Old certificates are now rejected; replace any that remain with 'cairn auth issue' or a token."
            ),
            _ => AddNextCa(monitors, existing),
        };
        wanted.Version = existing.Version + 1;
        ulong issuer = Credential.GetKeyId(TrustedCas.From(wanted).Current.PublicKey);
        AuthSetTrustedCas command = new()
        {
            TrustedCas = wanted,
            Abort = abort,
            CurrentKeyId = issuer,
            Confirm = confirm,
        };
        if (existing is { Next.IsEmpty: true, Previous.IsEmpty: true })
        {
            using ClusterCa current = ClusterCa.Open(
                monitors.Config.TlsDirectory,
                monitors.Identity.TrustedCas.Current
            );
            command.Signature = current.Sign(wanted);
        }

        CommandOutcome outcome = await monitors.ApplyAsync(new() { AuthSetTrustedCas = command }, cancellationToken);
        monitors.Identity.Update(null, TrustedCas.From(wanted));
        monitors.Notify(nextStepHint);
        return outcome;
    }

    /// <summary>Undoes step 2. Both CAs stay trusted, so nobody is locked out.</summary>
    private static (TrustedCaList, string) SwitchBack(MonitorConnection monitors, TrustedCaList existing)
    {
        using X509Certificate2 previous = X509CertificateLoader.LoadCertificate(existing.Previous.Span);

        // Without its key, the old CA could not issue certificates.
        ClusterCa.Open(monitors.Config.TlsDirectory, previous).Dispose();
        return (
            new TrustedCaList
            {
                Current = existing.Previous,
                Next = existing.Current,
                NextHasIssued = true,
            },
            "Step 2 has been undone. Running daemons and clients are renewing their certificates. On hosts without a long-running client, "
                + "run 'cairn auth renew' for each client. Then run this command again to remove the new CA."
        );
    }

    private static (TrustedCaList, string) AddNextCa(MonitorConnection monitors, TrustedCaList existing)
    {
        X509Certificate2 current = monitors.Identity.TrustedCas.Current;

        // The new key must be stored where the monitors read the old one.
        ClusterCa.Open(monitors.Config.TlsDirectory, current).Dispose();
        using ClusterCa next = ClusterCa.CreateSuccessor(
            monitors.Config.TlsDirectory,
            monitors.Config.Fsid,
            existing.Version + 1,
            monitors.Time
        );
        return (
            new TrustedCaList
            {
                Current = ByteString.CopyFrom(current.RawData),
                Next = ByteString.CopyFrom(next.Certificate.RawData),
            },
            $"Step 1 of 3 complete. Back up {monitors.Config.TlsDirectory}/ca.key and copy it to every monitor host that has the old key. "
                + "On hosts without a long-running client, run 'cairn auth renew'. Then run this command again."
        );
    }

    private static async Task<(TrustedCaList, string)> SwitchToNextCaAsync(
        MonitorConnection monitors,
        OsdMap map,
        TrustedCaList existing,
        bool isConfirmed,
        CancellationToken cancellationToken
    )
    {
        if (!isConfirmed)
        {
            await WaitForDaemonsReadyAsync(
                monitors,
                map,
                existing.Next,
                TrustedCas.From(existing),
                "do not trust the new CA yet",
                cancellationToken
            );
        }

        return (
            new TrustedCaList { Current = existing.Next, Previous = existing.Current },
            "Step 2 of 3 complete. Running daemons and clients are renewing their certificates. On hosts without a long-running client, "
                + "run 'cairn auth renew' for each client; 'cairn auth ls' shows which still need it. Then run this command again."
        );
    }

    private static async Task<TrustedCaList> KeepOnlyCurrentCaAsync(
        MonitorConnection monitors,
        OsdMap map,
        TrustedCaList existing,
        bool isConfirmed,
        CancellationToken cancellationToken
    )
    {
        if (!monitors.Identity.IsIssuedByCurrentCa)
        {
            await monitors.RenewCertificateAsync(cancellationToken);
        }

        TrustedCaList wanted = new() { Current = existing.Current };
        if (!isConfirmed)
        {
            await WaitForDaemonsReadyAsync(
                monitors,
                map,
                existing.Current,
                TrustedCas.From(wanted),
                "do not have a certificate from the issuing CA yet",
                cancellationToken
            );
        }

        return wanted;
    }

    /// <summary>
    /// Waits until every daemon accepts a certificate from <paramref name="issuer"/> and presents a trusted certificate
    /// itself.
    /// </summary>
    /// <exception cref="AdminException">A daemon is down or did not become ready in time.</exception>
    private static async Task WaitForDaemonsReadyAsync(
        MonitorConnection monitors,
        OsdMap map,
        ByteString issuer,
        TrustedCas trusted,
        string failureDescription,
        CancellationToken cancellationToken
    )
    {
        const string OverrideHint = "or pass --yes-i-really-mean-it to proceed anyway";
        OsdId[] osds =
        [
            .. Enumerable
                .Range(0, map.Osds.Length)
                .Select(static i => new OsdId(i))
                .Where(o => map.GetOsd(o) is { Destroyed: false }),
        ];
        if (osds.Where(o => !map.IsUp(o)).ToArray() is { Length: > 0 } down)
        {
            throw new AdminException(
                ErrorCode.OsdDown,
                $"OSDs that are down would be locked out ({string.Join(", ", down)}); start or remove them, {OverrideHint}"
            );
        }

        using X509Certificate2 authority = X509CertificateLoader.LoadCertificate(issuer.Span);
        using ClusterCa ca = ClusterCa.Open(monitors.Config.TlsDirectory, authority);
        using EntityIdentity newIdentity = ca.CreateEphemeralIdentity(
            EntityName.Client("admin"),
            trusted,
            monitors.Time
        );
        uint version = map.Revocations.TrustedCas!.Version;
        List<(EntityName Name, string Address)> waiting =
        [
            .. map.Monitors.Members.Select(static m => (EntityName.Monitor(m.Name), m.Address)),
            .. osds.Select(o => (EntityName.Osd(o.Value), map.GetOsd(o)!.AdminAddress)),
        ];
        for (
            long started = monitors.Time.GetTimestamp();
            ;
            await Task.Delay(PollInterval, monitors.Time, cancellationToken)
        )
        {
            bool[] ready = await Task.WhenAll(
                waiting.Select(d => IsReadyAsync(d.Name, d.Address, newIdentity, version, cancellationToken))
            );
            waiting = [.. waiting.Where((_, i) => !ready[i])];
            if (waiting.Count == 0)
            {
                return;
            }

            if (monitors.Time.GetElapsedTime(started) > ReadyTimeout)
            {
                throw new AdminException(
                    ErrorCode.Unavailable,
                    $"some daemons are unreachable or {failureDescription} ({string.Join(", ", waiting.Select(static d => d.Name))}); "
                        + "check their logs, "
                        + $"{OverrideHint}"
                );
            }
        }
    }

    /// <param name="version">
    /// The version of the trusted CAs. A daemon that lacks it may be about to switch to the wrong CA.
    /// </param>
    private static async Task<bool> IsReadyAsync(
        EntityName daemon,
        string address,
        EntityIdentity identity,
        uint version,
        CancellationToken cancellationToken
    )
    {
        using GrpcChannel channel = GrpcChannelFactory.Create(HostPort.Parse(address), identity, daemon.Type);
        CallOptions options = new(
            deadline: identity.Time.GetDeadline(CallTimeout),
            cancellationToken: cancellationToken
        );
        try
        {
            if (daemon.IsOsd)
            {
                OsdStatusReply status = await new OsdAdmin.OsdAdminClient(channel).OsdStatusAsync(
                    new OsdStatusRequest(),
                    options
                );
                return !status.HasAdoptedCaVersion || status.AdoptedCaVersion >= version;
            }

            ProbeReply probe = await new MonitorService.MonitorServiceClient(channel).ProbeAsync(
                new ProbeRequest(),
                options
            );
            return !probe.HasAdoptedCaVersion || probe.AdoptedCaVersion >= version;
        }
        catch (RpcException e)
        {
            cancellationToken.ThrowIfCancellationRequested();
            return e.StatusCode == StatusCode.PermissionDenied; // The daemon accepted the connection.
        }
    }
}
