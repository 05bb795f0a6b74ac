using System.Security.Authentication;
using System.Security.Cryptography;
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
/// Issues a new key and certificate, and revokes the entity's earlier ones. On a host that has the CA key, this signs
/// the certificate itself and needs no certificate of its own. On other hosts it creates a join token and redeems it
/// immediately, so that the monitors sign.
/// </summary>
internal sealed class CertificateIssuance(MonitorConnection monitors, CertificateRequest request, IssueOptions options)
{
    private static readonly TimeSpan ProbeTimeout = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan TokenLifetime = TimeSpan.FromMinutes(2);

    public async Task<IssuedCertificate> RunAsync(CancellationToken cancellationToken)
    {
        string target = options.OutputDirectory ?? options.TlsDirectory;
        if (
            options.IfNeeded
            && HasValidCertificate(
                target,
                request.Entity,
                options.Offline ? null : await monitors.GetMapAsync(cancellationToken)
            )
        )
        {
            return new IssuedCertificate($"{request.Entity}", target, RevokedPrevious: false, IsNew: false);
        }

        if (options.Offline)
        {
            monitors.ThrowIfActingForUser("use the CA key");
        }

        TrustedCas trustedCas = TrustedCas.Read(options.TlsDirectory);
        using FileStream exclusive = Lock(target);

        // Signing with the CA key would bypass the capabilities of a gateway's user.
        bool? revokedLocally = monitors.User is null
            ? await TryIssueLocallyAsync(trustedCas, target, cancellationToken)
            : null;
        if (revokedLocally is null)
        {
            Token token = await JoinTokens.CreateAsync(
                monitors,
                request,
                TokenLifetime,
                cancellationToken,
                isIssue: true
            );
            await JoinTokens.RedeemAsync(token, target, monitors.Time, cancellationToken);
        }

        return new IssuedCertificate($"{request.Entity}", target, revokedLocally ?? !request.KeepOld, IsNew: true);
    }

    /// <summary>
    /// Proves that the directory is writable before anything is revoked, and keeps two issuers from mixing their files.
    /// </summary>
    private FileStream Lock(string directory)
    {
        try
        {
            Directory.CreateDirectory(directory);
            string path = Path.Combine(directory, $"{request.Entity}.lock");

            // OpenOrCreate would create the target of a symbolic link that the directory's owner has put there.
            var (mode, access) = File.Exists(path)
                ? (FileMode.Open, FileAccess.Read)
                : (FileMode.CreateNew, FileAccess.Write);
            return new FileStream(path, mode, access, FileShare.None, bufferSize: 0, FileOptions.DeleteOnClose);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new AdminException(
                ErrorCode.IoError,
                $"no certificate was issued: cannot lock {directory}: {e.Message}",
                e
            );
        }
    }

    /// <returns>
    /// Whether the previous certificates were revoked, or null if the key of the current CA is not on this host.
    /// </returns>
    private async Task<bool?> TryIssueLocallyAsync(
        TrustedCas trustedCas,
        string target,
        CancellationToken cancellationToken
    )
    {
        (EntityName entity, string tlsDirectory) = (request.Entity, options.TlsDirectory);
        using ClusterCa? ca = options.Offline
            ? ClusterCa.Open(tlsDirectory)
            : TryOpenCa(tlsDirectory, trustedCas.Current);
        if (ca is null)
        {
            return null;
        }

        using ECDsa key = ClusterCa.GenerateKey();
        Credential holder = new(entity, KeyId: Credential.GetKeyId(new PublicKey(key)));
        (uint generation, bool hasRevoked) = (
            Math.Max(ReadGeneration(tlsDirectory, entity), ReadGeneration(target, entity)),
            false
        );
        if (!options.Offline)
        {
            await using MonitorConnection asCa = monitors.WithIdentity(
                ca.CreateEphemeralIdentity(EntityName.Client("admin"), trustedCas, monitors.Time)
            );
            ProbeReply[] replies = await ProbeMonitorsAsync(asCa, cancellationToken);
            if (request.KeepOld && !replies.Any(static r => r is { HasLeader: true, Epoch: > 0 }))
            {
                generation = replies.Select(static r => r.Epoch).Append(generation).Max();
                monitors.Notify(
                    "the monitors are unavailable; if they reject the new certificate as revoked, run this command again"
                );
            }
            else if (await TryRegisterAsync(asCa, ca, holder, cancellationToken) is { } registered)
            {
                (generation, hasRevoked) = registered;
            }
            else
            {
                return null;
            }
        }

        using X509Certificate2 certificate = ca.Sign(
            holder with
            {
                Generation = generation,
            },
            new PublicKey(key),
            request.Hosts,
            monitors.Time
        );
        PemFile.WriteIdentity(target, entity, key, certificate);
        return hasRevoked;
    }

    /// <summary>
    /// Registers the new certificate with the monitors, which revoke the previous ones unless they are kept.
    /// </summary>
    /// <returns>Null if the cluster now uses another CA.</returns>
    private async Task<(uint Generation, bool HasRevoked)?> TryRegisterAsync(
        MonitorConnection asCa,
        ClusterCa ca,
        Credential holder,
        CancellationToken cancellationToken
    )
    {
        try
        {
            await asCa.GetMapAsync(cancellationToken); // The map updates the trusted CAs.
            if (asCa.Identity.TrustedCas.Current.Subject != ca.Certificate.Subject)
            {
                return null;
            }

            AuthIssue issue = new()
            {
                Certificate = ca.Describe(holder, monitors.Time),
                KeepExisting = request.KeepOld,
                Confirm = request.Confirm,
            };
            CommandResult result = await asCa.ExecuteCommandAsync(new() { AuthIssue = issue }, cancellationToken);
            return (result.Generation, !request.KeepOld);
        }
        catch (AdminException e) when (e.Reason == ErrorCode.MonitorUnreachable && !request.KeepOld)
        {
            throw new AdminException(
                e.Reason,
                $"no certificate was issued, because the previous ones of {holder.Name} cannot be revoked: {e.Message}. "
                    + "To issue one without revoking them, use --keep-old or --offline",
                e
            );
        }
    }

    /// <summary>Probes all monitors concurrently, and returns as soon as one reports a leader.</summary>
    private static async Task<ProbeReply[]> ProbeMonitorsAsync(
        MonitorConnection monitorConnection,
        CancellationToken cancellationToken
    )
    {
        List<ProbeReply> replies = [];
        bool hasUntrustedMonitor = false;
        CallOptions call = new(
            deadline: monitorConnection.Time.GetDeadline(ProbeTimeout),
            cancellationToken: cancellationToken
        );
        Task<ProbeReply>[] probes =
        [
            .. monitorConnection.Clients.Select(m => m.ProbeAsync(new ProbeRequest(), call).ResponseAsync),
        ];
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
            else if (
                probe.Exception?.InnerException is RpcException { Status.DebugException: { } cause }
                && cause.GetBaseException() is AuthenticationException
            )
            {
                hasUntrustedMonitor = true;
            }
        }

        cancellationToken.ThrowIfCancellationRequested();
        return replies.Count == 0 && hasUntrustedMonitor
            ? throw new AdminException(
                ErrorCode.CertificateUntrusted,
                "the monitors' certificates were issued by a CA that this host does not trust; if the CA was rotated, "
                    + "rejoin with a token from 'cairn auth token'"
            )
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
    /// Reads the generation of the old certificate. If no monitor is available, the new certificate gets the same
    /// generation.
    /// </summary>
    private static uint ReadGeneration(string tlsDirectory, EntityName entity)
    {
        try
        {
            using X509Certificate2 old = X509CertificateLoader.LoadCertificateFromFile(
                Path.Combine(tlsDirectory, $"{entity}.crt")
            );
            return Credential.TryRead(old, out Credential holder) ? holder.Generation : 0;
        }
        catch (Exception e) when (e is IOException or CryptographicException)
        {
            return 0;
        }
    }
}
