using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using Cairn.Admin.Connection;
using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Grpc.Core;

namespace Cairn.Admin.Auth;

/// <summary>
/// Issues a new key and certificate, and revokes the entity's earlier ones. On a host that has the CA key, this
/// signs the certificate itself and needs no certificate of its own. On other hosts it creates a join token and redeems it immediately, so
/// that the monitors sign.
/// </summary>
internal sealed class CertificateIssuance(MonitorConnection monitors, CertificateRequest request, IssueOptions options)
{
    private static readonly TimeSpan ProbeTimeout = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan TokenLifetime = TimeSpan.FromMinutes(2);

    public async Task<IssuedCertificate> RunAsync(CancellationToken cancellationToken)
    {
        string target = options.OutputDirectory ?? options.TlsDirectory;
        if (options.IfNeeded
            && HasValidCertificate(target, request.Entity, options.Offline ? null : await monitors.GetMapAsync(cancellationToken)))
        {
            return new IssuedCertificate($"{request.Entity}", target, RevokedPrevious: false, IsNew: false);
        }

        bool? revokedLocally = await TryIssueLocallyAsync(options.TlsDirectory, target, cancellationToken);
        if (revokedLocally is null)
        {
            Token token = await JoinTokens.CreateAsync(monitors, request, TokenLifetime, cancellationToken);
            await JoinTokens.RedeemAsync(token, target, monitors.Time, cancellationToken);
        }

        return new IssuedCertificate($"{request.Entity}", target, revokedLocally ?? !request.KeepOld, IsNew: true);
    }

    /// <returns>Whether the previous certificates were revoked, or null if the key of the current CA is not on this host.</returns>
    private async Task<bool?> TryIssueLocallyAsync(string tlsDirectory, string target, CancellationToken cancellationToken)
    {
        EntityName entity = request.Entity;
        TrustedCas trustedCas = TrustedCas.Read(tlsDirectory);
        using ClusterCa? ca = options.Offline ? ClusterCa.Open(tlsDirectory) : TryOpenCa(tlsDirectory, trustedCas.Current);
        if (ca is null)
        {
            return null;
        }

        uint? afterRevocation = null;
        uint generation = Math.Max(ReadGeneration(tlsDirectory, entity), ReadGeneration(target, entity));
        if (!options.Offline)
        {
            await using MonitorConnection monitorConnection =
                monitors.WithIdentity(ca.CreateEphemeralIdentity(EntityName.Client("admin"), trustedCas, monitors.Time));
            ProbeReply[] replies = await ProbeMonitorsAsync(monitorConnection, cancellationToken);
            if (replies.Any(static r => r is { HasLeader: true, Epoch: > 0 }))
            {
                OsdMap map = await monitorConnection.GetMapAsync(cancellationToken);
                if (monitorConnection.Identity.TrustedCas.Current.Subject != ca.Certificate.Subject)
                {
                    return null;
                }

                Directory.CreateDirectory(target); // If the directory cannot be created, fail before anything is revoked.
                afterRevocation = await RevokeOldCertificatesAsync(monitorConnection, cancellationToken);
                generation = afterRevocation ?? map.GetNextCertGeneration(entity.ToString());
            }
            else
            {
                generation = replies.Select(static r => r.Epoch).Append(generation).Max();
                monitors.Notify(
                    $"the previous certificates of {entity} were not revoked because "
                    + $"{(replies.Length == 0 ? "no monitor responded" : "the monitors have no quorum")}; "
                    + "if the new certificate is rejected as revoked, run this command again once the monitors are available");
            }
        }

        ca.Issue(target, new Credential(entity, generation), monitors.Time, request.Hosts);
        return afterRevocation is not null;
    }

    /// <returns>The generation for the new certificate, or null if nothing was revoked.</returns>
    private async Task<uint?> RevokeOldCertificatesAsync(MonitorConnection monitorConnection, CancellationToken cancellationToken)
    {
        if (request.KeepOld)
        {
            return null;
        }

        AuthRevoke revoke = new() { Entity = request.Entity.ToString(), Confirm = request.Confirm };
        CommandResult result = await monitorConnection.SubmitAsync(new Command { AuthRevoke = revoke }, cancellationToken);
        if (result.Status == CommandStatus.Invalid)
        {
            // The cluster still has daemons of an older release. New hosts must be able to join during an upgrade.
            monitors.Notify($"the previous certificates of {revoke.Entity} were not revoked: {result.Message}");
            return null;
        }

        return result.Status == CommandStatus.Ok ? result.Generation : throw new AdminException(result.Code, result.Message);
    }

    /// <summary>Probes all monitors concurrently, and returns as soon as one reports a leader.</summary>
    private static async Task<ProbeReply[]> ProbeMonitorsAsync(MonitorConnection monitorConnection, CancellationToken cancellationToken)
    {
        List<ProbeReply> replies = [];
        bool hasUntrustedMonitor = false;
        CallOptions call = new(deadline: monitorConnection.Time.GetDeadline(ProbeTimeout), cancellationToken: cancellationToken);
        Task<ProbeReply>[] probes = [.. monitorConnection.Clients.Select(m => m.ProbeAsync(new ProbeRequest(), call).ResponseAsync)];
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
                hasUntrustedMonitor = true;
            }
        }

        cancellationToken.ThrowIfCancellationRequested();
        return replies.Count == 0 && hasUntrustedMonitor
            ? throw new AdminException(
                ErrorCode.CertificateUntrusted,
                "the monitors' certificates were issued by a CA that this host does not trust; if the CA was rotated, "
                + "rejoin with a token from 'cairn auth token'")
            : [.. replies];
    }

    private static ClusterCa? TryOpenCa(string tlsDirectory, X509Certificate2 authority)
    {
        try
        {
            return ClusterCa.Open(tlsDirectory, authority);
        }
        catch (IdentityException)
        {
            return null;
        }
    }

    private static bool HasValidCertificate(string tlsDirectory, EntityName entity, OsdMap? map)
    {
        try
        {
            using EntityIdentity identity = EntityIdentity.Load(tlsDirectory, entity);
            return identity.Credential.GetRevocationReason(map) is null;
        }
        catch (IdentityException)
        {
            return false;
        }
    }

    /// <summary>
    /// Reads the generation of the old certificate. If no monitor is available, the new certificate gets the same generation.
    /// </summary>
    private static uint ReadGeneration(string tlsDirectory, EntityName entity)
    {
        try
        {
            using X509Certificate2 old = X509CertificateLoader.LoadCertificateFromFile(Path.Combine(tlsDirectory, $"{entity}.crt"));
            return Credential.TryRead(old, out Credential holder) ? holder.Generation : 0;
        }
        catch (Exception e) when (e is IOException or System.Security.Cryptography.CryptographicException)
        {
            return 0;
        }
    }
}
