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
/// connection to every daemon with the certificates that apply after the step. The monitors check all clients before step
/// 2, and those that have volumes open before step 3.
/// </summary>
/// <remarks>
/// Step 1 adds a new CA as <c>Next</c>, which is trusted but issues nothing. Step 2 makes it <c>Current</c>, and keeps
/// trusting the old CA as <c>Previous</c>. Step 3 removes the old CA. Each step changes the list of trusted CAs in the
/// OSD map with a single command, and that list alone determines which step is next.
/// </remarks>
internal static class CaRotation
{
    private const string OverrideHint = "or pass --yes-i-really-mean-it to proceed anyway";

    /// <summary>The usual advice would let the monitors renew the certificates that a thief has forged.</summary>
    private const string TheftWarning =
        "If the old CA key or a monitor's key may have been stolen, ignore this advice, "
        + "and follow 'Recover from the theft of a monitor's key or the CA key' in the threat model.";

    /// <summary>Daemons learn of a step from the next map and renew their certificates within seconds.</summary>
    private static readonly TimeSpan ReadyTimeout = TimeSpan.FromSeconds(20);
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(200);

    /// <summary>
    /// Performs the next of three steps that replace the cluster's certificate authority (CA): trust a new CA, issue
    /// certificates from it, and stop trusting the old one. Each step stores a new list of trusted CAs in the monitors,
    /// and notifies the user of what to do before the following step.
    /// </summary>
    /// <param name="abort">Whether to undo the latest step instead.</param>
    /// <param name="confirm">
    /// Whether to proceed even if daemons or clients are not ready, and will be locked out.
    /// </param>
    public static async Task<CommandOutcome> RunStepAsync(
        MonitorConnection monitors,
        bool abort,
        bool confirm,
        CancellationToken cancellationToken
    )
    {
        monitors.ThrowIfActingForUser("use the CA key");

        // The cluster map keeps the trusted CAs together with the certificate revocations.
        OsdMap map = await monitors.GetMapAsync(cancellationToken);
        TrustedCaList existing = map.Revocations.TrustedCas ?? new TrustedCaList();
        RequireOnlyTrustedCas(monitors, existing);

        Step step = abort
            ? await PrepareAbortAsync(monitors, map, existing, skipDaemonCheck: confirm, cancellationToken)
            : await PrepareNextStepAsync(monitors, map, existing, skipDaemonCheck: confirm, cancellationToken);

        TrustedCaList wanted = step.Wanted;
        wanted.Version = existing.Version + 1;
        AuthSetTrustedCas command = CreateCommand(monitors, existing, wanted, abort, confirm);
        CommandOutcome outcome = await monitors.ApplyAsync(new() { AuthSetTrustedCas = command }, cancellationToken);
        monitors.Identity.Update(renewed: null, TrustedCas.From(wanted));
        monitors.Notify(step.Notice);
        return outcome;
    }

    /// <summary>A step signs CAs from the existing list, so it must not do that for a list that a thief has forged.</summary>
    private static void RequireOnlyTrustedCas(MonitorConnection monitors, TrustedCaList existing)
    {
        // The list is empty if the CA has never been rotated.
        if (existing.CalculateSize() == 0)
        {
            return;
        }

        TrustedCas verified = monitors.Identity.TrustedCas.AdoptIfSigned(existing);
        if (verified.Includes(TrustedCas.From(existing)))
        {
            return;
        }

        throw new AdminException(
            ErrorCode.CertificateUntrusted,
            "the monitors list a CA that this host does not trust, and that none of its CAs has signed; "
                + "if ca.crt is up to date, the monitors' state has been forged; see the threat model"
        );
    }

    /// <summary>Builds the command that replaces the existing list of trusted CAs with the wanted one.</summary>
    private static AuthSetTrustedCas CreateCommand(
        MonitorConnection monitors,
        TrustedCaList existing,
        TrustedCaList wanted,
        bool abort,
        bool confirm
    )
    {
        ulong issuerKeyId = Credential.GetKeyId(TrustedCas.From(wanted).Current.PublicKey);
        AuthSetTrustedCas command = new()
        {
            TrustedCas = wanted,
            Abort = abort,
            CurrentKeyId = issuerKeyId,
            Confirm = confirm,
        };

        // Only a rotation in progress has a next or previous CA. Its first step introduces a CA that is not trusted
        // yet, so the current CA must sign the new list. The key of either CA can sign a later step.
        bool startsRotation = existing.Next.IsEmpty && existing.Previous.IsEmpty;
        wanted.Signature = startsRotation
            ? Sign(monitors, monitors.Identity.TrustedCas.Current, wanted)
            : SignWithEitherCa(monitors, existing, wanted);

        if (!wanted.Previous.IsEmpty)
        {
            using X509Certificate2 previous = X509CertificateLoader.LoadCertificate(wanted.Previous.Span);
            command.PreviousKeyId = Credential.GetKeyId(previous.PublicKey);
        }

        return command;
    }

    /// <summary>Prefers the old CA, whose signature can also be verified by a host that has missed the earlier steps.</summary>
    /// <exception cref="IdentityException">This host has the key of neither CA.</exception>
    private static ByteString SignWithEitherCa(MonitorConnection monitors, TrustedCaList existing, TrustedCaList list)
    {
        TrustedCas trusted = TrustedCas.From(existing);
        bool hasSwitched = !existing.Previous.IsEmpty;
        X509Certificate2 oldCa = hasSwitched ? trusted.All[^1] : trusted.Current;
        X509Certificate2 newCa = hasSwitched ? trusted.Current : trusted.All[^1];
        try
        {
            return Sign(monitors, oldCa, list);
        }
        catch (IdentityException)
        {
            return Sign(monitors, newCa, list);
        }
    }

    private static ByteString Sign(MonitorConnection monitors, X509Certificate2 authority, TrustedCaList list)
    {
        using ClusterCa ca = ClusterCa.Open(monitors.Config.TlsDirectory, authority);
        return ca.Sign(list);
    }

    /// <summary>Determines from the trusted CAs which of the three steps is next, and prepares it.</summary>
    /// <param name="skipDaemonCheck">
    /// Whether to proceed without waiting until every daemon is ready for the step.
    /// </param>
    private static async Task<Step> PrepareNextStepAsync(
        MonitorConnection monitors,
        OsdMap map,
        TrustedCaList existing,
        bool skipDaemonCheck,
        CancellationToken cancellationToken
    )
    {
        // After step 1, a new CA is trusted but does not issue certificates yet.
        if (!existing.Next.IsEmpty)
        {
            return await SwitchToNextCaAsync(monitors, map, existing, skipDaemonCheck, cancellationToken);
        }

        // After step 2, the new CA issues certificates, and the old one is still trusted.
        if (!existing.Previous.IsEmpty)
        {
            TrustedCaList wanted = await KeepOnlyCurrentCaAsync(
                monitors,
                map,
                existing,
                skipDaemonCheck,
                cancellationToken
            );
            return new Step(
                wanted,
                "Step 3 of 3 complete. Old certificates are now rejected; "
                    + "replace any that remain with 'cairn auth issue' or a token."
            );
        }

        // No rotation is in progress, so one begins.
        return AddNextCa(monitors, existing);
    }

    /// <summary>
    /// Prepares to undo the latest step of a CA rotation. Step 1 adds the new CA as <c>Next</c>, and step 2 makes it
    /// <c>Current</c> and keeps the old CA as <c>Previous</c>.
    /// </summary>
    /// <param name="skipDaemonCheck">
    /// Whether to proceed without waiting until every daemon is ready for the step.
    /// </param>
    private static async Task<Step> PrepareAbortAsync(
        MonitorConnection monitors,
        OsdMap map,
        TrustedCaList existing,
        bool skipDaemonCheck,
        CancellationToken cancellationToken
    )
    {
        // Step 1 is undone by removing the next CA. The current CA is still the one from before the rotation.
        if (!existing.Next.IsEmpty)
        {
            // If an earlier abort has undone step 2, daemons may still have a certificate from the CA being removed.
            TrustedCaList wanted = existing.NextHasIssued
                ? await KeepOnlyCurrentCaAsync(monitors, map, existing, skipDaemonCheck, cancellationToken)
                : new TrustedCaList { Current = existing.Current };
            return new Step(wanted, "The cluster uses only its previous CA.");
        }

        // Step 2 has replaced the issuing CA, and is undone by switching back to the previous one.
        if (!existing.Previous.IsEmpty)
        {
            return SwitchBack(monitors, existing);
        }

        throw new AdminException(ErrorCode.Refused, "cannot abort: no CA rotation is in progress");
    }

    /// <summary>Prepares to undo step 2. Both CAs stay trusted, so nobody is locked out.</summary>
    private static Step SwitchBack(MonitorConnection monitors, TrustedCaList existing)
    {
        using X509Certificate2 previous = X509CertificateLoader.LoadCertificate(existing.Previous.Span);

        // Without its key, the old CA could not issue certificates.
        ClusterCa.Open(monitors.Config.TlsDirectory, previous).Dispose();

        TrustedCaList wanted = new()
        {
            Current = existing.Previous,
            Next = existing.Current,
            NextHasIssued = true,
        };
        return new Step(
            wanted,
            "Step 2 has been undone. Running daemons and clients are renewing their certificates. "
                + "On hosts without a long-running client, run 'cairn auth renew' for each client. "
                + "Then run this command again to remove the new CA."
        );
    }

    /// <summary>
    /// Prepares step 1 of replacing the certificate authority (CA). It creates the new CA, appends its key to ca.key,
    /// and lists it as trusted while the current CA continues to issue certificates.
    /// </summary>
    private static Step AddNextCa(MonitorConnection monitors, TrustedCaList existing)
    {
        X509Certificate2 current = monitors.Identity.TrustedCas.Current;

        // The new key must be stored where the monitors read the old one. Opening the current CA throws unless its key
        // is on this host.
        ClusterCa.Open(monitors.Config.TlsDirectory, current).Dispose();

        using ClusterCa next = ClusterCa.CreateSuccessor(
            monitors.Config.TlsDirectory,
            monitors.Config.Fsid,
            existing.Version + 1,
            monitors.Time
        );

        TrustedCaList wanted = new()
        {
            Current = ByteString.CopyFrom(current.RawData),
            Next = ByteString.CopyFrom(next.Certificate.RawData),
        };
        return new Step(
            wanted,
            $"Step 1 of 3 complete. Back up {monitors.Config.TlsDirectory}/ca.key "
                + "and copy it to every monitor host that has the old key. "
                + "On hosts without a long-running client, run 'cairn auth renew'. Then run this command again. "
                + TheftWarning
        );
    }

    /// <summary>Prepares step 2, which makes the new CA the issuer, by waiting until every daemon trusts it.</summary>
    /// <param name="skipDaemonCheck">
    /// Whether to proceed without waiting until every daemon is ready for the step.
    /// </param>
    private static async Task<Step> SwitchToNextCaAsync(
        MonitorConnection monitors,
        OsdMap map,
        TrustedCaList existing,
        bool skipDaemonCheck,
        CancellationToken cancellationToken
    )
    {
        if (!skipDaemonCheck)
        {
            await WaitForDaemonsReadyAsync(
                monitors,
                map,
                issuer: existing.Next,
                trusted: TrustedCas.From(existing),
                failureDescription: "do not trust the new CA yet",
                cancellationToken
            );

            // The monitors refuse the step until every client has been renewed, which includes this one.
            await monitors.RenewCertificateAsync(cancellationToken);
        }

        return new Step(
            new TrustedCaList { Current = existing.Next, Previous = existing.Current },
            "Step 2 of 3 complete. Running daemons and clients are renewing their certificates. "
                + "On hosts without a long-running client, run 'cairn auth renew' for each client; "
                + "'cairn auth ls' shows which still need it. Then run this command again. "
                + TheftWarning
        );
    }

    /// <summary>
    /// Prepares to end the rotation of the certificate authority (CA). It waits until this client and every daemon have
    /// a certificate from the current CA, and returns a list that trusts no other CA.
    /// </summary>
    /// <param name="skipDaemonCheck">Whether to proceed without waiting for the daemons' certificates.</param>
    private static async Task<TrustedCaList> KeepOnlyCurrentCaAsync(
        MonitorConnection monitors,
        OsdMap map,
        TrustedCaList existing,
        bool skipDaemonCheck,
        CancellationToken cancellationToken
    )
    {
        if (!monitors.Identity.IsIssuedByCurrentCa)
        {
            await monitors.RenewCertificateAsync(cancellationToken);
        }

        TrustedCaList wanted = new() { Current = existing.Current };
        if (!skipDaemonCheck)
        {
            // Each daemon must accept a certificate from the issuer, and present one that the new list trusts.
            await WaitForDaemonsReadyAsync(
                monitors,
                map,
                issuer: existing.Current,
                trusted: TrustedCas.From(wanted),
                failureDescription: "do not have a certificate from the issuing CA yet",
                cancellationToken
            );
        }

        return wanted;
    }

    /// <summary>
    /// Waits until every daemon accepts a certificate from <paramref name="issuer"/> and presents a trusted certificate
    /// itself.
    /// </summary>
    /// <param name="trusted">The CAs from which a daemon's own certificate must be.</param>
    /// <param name="failureDescription">Completes "some daemons are unreachable or" in the error message.</param>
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
        OsdId[] osds = [.. map.GetOsdIds().Where(o => map.GetOsd(o) is { Destroyed: false })];
        ThrowIfAnyIsDown(map, osds);

        // One connection tests both directions: the test identity presents a temporary certificate from the issuer, and
        // accepts the daemon's certificate only if it is from one of the trusted CAs.
        using X509Certificate2 authority = X509CertificateLoader.LoadCertificate(issuer.Span);
        using ClusterCa ca = ClusterCa.Open(monitors.Config.TlsDirectory, authority);
        using EntityIdentity testIdentity = ca.CreateEphemeralIdentity(
            EntityName.Client("admin"),
            trusted,
            monitors.Time
        );
        List<Daemon> unready = await PollUntilReadyAsync(
            ListDaemons(map, osds),
            testIdentity,
            caListVersion: map.Revocations.TrustedCas!.Version,
            monitors.Time,
            cancellationToken
        );
        if (unready.Count > 0)
        {
            string names = string.Join(", ", unready.Select(static d => d.Name));
            throw new AdminException(
                ErrorCode.Unavailable,
                $"some daemons are unreachable or {failureDescription} ({names}); check their logs, {OverrideHint}"
            );
        }
    }

    /// <summary>Lists all monitors and the given OSDs with their addresses.</summary>
    private static List<Daemon> ListDaemons(OsdMap map, OsdId[] osds) =>
        [
            .. map.Monitors.Members.Select(static m => new Daemon(EntityName.Monitor(m.Name), m.Address)),
            .. osds.Select(o => new Daemon(EntityName.Osd(o.Value), map.GetOsd(o)!.AdminAddress)),
        ];

    /// <summary>Tests the daemons repeatedly, and returns those that are still not ready at the timeout.</summary>
    private static async Task<List<Daemon>> PollUntilReadyAsync(
        List<Daemon> daemons,
        EntityIdentity testIdentity,
        uint caListVersion,
        TimeProvider time,
        CancellationToken cancellationToken
    )
    {
        List<Daemon> unready = daemons;
        long started = time.GetTimestamp();
        while (true)
        {
            unready = await FindUnreadyDaemonsAsync(unready, testIdentity, caListVersion, cancellationToken);
            if (unready.Count == 0 || time.GetElapsedTime(started) > ReadyTimeout)
            {
                return unready;
            }

            await Task.Delay(PollInterval, time, cancellationToken);
        }
    }

    private static void ThrowIfAnyIsDown(OsdMap map, OsdId[] osds)
    {
        OsdId[] down = [.. osds.Where(o => !map.IsUp(o))];
        if (down.Length > 0)
        {
            throw new AdminException(
                ErrorCode.OsdDown,
                $"OSDs that are down would be locked out ({string.Join(", ", down)}); "
                    + $"start or remove them, {OverrideHint}"
            );
        }
    }

    /// <summary>Tests the daemons concurrently, and returns those that are not ready.</summary>
    private static async Task<List<Daemon>> FindUnreadyDaemonsAsync(
        List<Daemon> daemons,
        EntityIdentity identity,
        uint caListVersion,
        CancellationToken cancellationToken
    )
    {
        bool[] isReady = await Task.WhenAll(
            daemons.Select(daemon => IsReadyAsync(daemon, identity, caListVersion, cancellationToken))
        );
        return [.. daemons.Where((_, i) => !isReady[i])];
    }

    /// <summary>
    /// Whether a connection to the daemon succeeds with the identity, and the daemon has adopted the trusted CAs. A
    /// daemon that does not report their version is judged by the connection alone.
    /// </summary>
    /// <param name="version">
    /// The version of the list of trusted certificate authorities (CAs) that the daemon must have. With an older list,
    /// it may still replace its certificate with one from a CA that is being retired.
    /// </param>
    private static async Task<bool> IsReadyAsync(
        Daemon daemon,
        EntityIdentity identity,
        uint version,
        CancellationToken cancellationToken
    )
    {
        using GrpcChannel channel = GrpcChannelFactory.Create(
            HostPort.Parse(daemon.Address),
            identity,
            daemon.Name.Type
        );
        CallOptions options = new(
            deadline: identity.Time.GetDeadline(CallTimeout),
            cancellationToken: cancellationToken
        );
        try
        {
            uint? adoptedVersion = await QueryAdoptedCaVersionAsync(daemon, channel, options);
            return adoptedVersion is null || adoptedVersion >= version;
        }
        catch (RpcException e)
        {
            cancellationToken.ThrowIfCancellationRequested();

            // A daemon that denies the request has accepted the connection.
            return e.StatusCode == StatusCode.PermissionDenied;
        }
    }

    /// <summary>Asks an OSD or a monitor which version of the trusted CAs it uses.</summary>
    /// <returns>Null if the daemon does not report a version.</returns>
    private static async Task<uint?> QueryAdoptedCaVersionAsync(Daemon daemon, GrpcChannel channel, CallOptions options)
    {
        if (daemon.Name.IsOsd)
        {
            OsdAdmin.OsdAdminClient osd = new(channel);
            OsdStatusReply status = await osd.OsdStatusAsync(new OsdStatusRequest(), options);
            return status.HasAdoptedCaVersion ? status.AdoptedCaVersion : null;
        }

        MonitorService.MonitorServiceClient monitor = new(channel);
        ProbeReply probe = await monitor.ProbeAsync(new ProbeRequest(), options);
        return probe.HasAdoptedCaVersion ? probe.AdoptedCaVersion : null;
    }

    /// <summary>A step that is ready to be submitted to the monitors.</summary>
    /// <param name="Wanted">The trusted CAs after the step.</param>
    /// <param name="Notice">The message for the administrator after the step.</param>
    private readonly record struct Step(TrustedCaList Wanted, string Notice);

    private readonly record struct Daemon(EntityName Name, string Address);
}
