using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Cairn.Security;
using TrustedCaList = Cairn.Maps.Wire.TrustedCaList;

namespace Cairn.Admin.Auth;

/// <summary>
/// Revokes every join token, and every listed certificate that is not in this client's TLS directory. It ends the lockout of a
/// thief who has had the CA key or a monitor's key. That thief can have forged any detail of the monitors' records, so only
/// the local files decide what is kept.
/// </summary>
internal sealed class OtherKeysRevocation(MonitorConnection monitors)
{
    private const int MaxNamedEntities = 20;

    private string TlsDirectory => monitors.Config.TlsDirectory;

    public async Task<RevokedKeyCounts> RunAsync(bool confirm, CancellationToken cancellationToken)
    {
        monitors.ThrowIfActingForUser("revoke all other keys");
        OsdMap map = await monitors.GetMapAsync(cancellationToken);
        ThrowIfInRotation(map);

        Credential[] own = ReadOwnCredentials();
        List<AuthRevokeOne> others = await FindOthersAsync(map, own, cancellationToken);
        int tokenCount = others.Count(static other => other.HasTokenId);
        RevokedKeyCounts counts = new(Certificates: others.Count - tokenCount, tokenCount, Kept: own.Length);
        if (others.Count > 0 && !confirm)
        {
            throw new AdminException(
                ErrorCode.ConfirmationRequired,
                $"this would revoke the certificates and join tokens of {FormatEntities(others)} that are not in {TlsDirectory}, "
                    + "and lock out all who use them; pass --yes-i-really-mean-it to proceed"
            );
        }

        await RevokeAsync(others, cancellationToken);

        // One revocation can include others, so only the state afterward shows whether all have succeeded.
        map = await monitors.GetMapAsync(cancellationToken);
        ThrowIfAnyIsLeft(await FindOthersAsync(map, own, cancellationToken));
        ThrowIfAnyIsRevoked(map, own);
        return counts;
    }

    private static void ThrowIfInRotation(OsdMap map)
    {
        TrustedCaList? trusted = map.Revocations.TrustedCas;
        if (trusted is null || (trusted.Next.IsEmpty && trusted.Previous.IsEmpty))
        {
            return;
        }

        throw new AdminException(
            ErrorCode.Refused,
            "a CA rotation is in progress, so the old CA key can still create certificates; complete it first"
        );
    }

    private static void ThrowIfAnyIsLeft(List<AuthRevokeOne> others)
    {
        if (others.Count == 0)
        {
            return;
        }

        throw new AdminException(
            ErrorCode.Refused,
            $"certificates or join tokens of {FormatEntities(others)} are still valid; "
                + "follow the advice of each refusal, and run this command again"
        );
    }

    private static X509Certificate2 ReadCertificate(string path)
    {
        try
        {
            return X509CertificateLoader.LoadCertificateFromFile(path);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or CryptographicException)
        {
            throw new AdminException(ErrorCode.IoError, $"nothing was revoked: cannot read {path}: {e.Message}", e);
        }
    }

    private static string FormatEntities(List<AuthRevokeOne> revocations)
    {
        string[] entities = [.. revocations.Select(static revocation => revocation.Entity).Distinct().Order()];
        string names = string.Join(", ", entities.Take(MaxNamedEntities).Select(PrintableText.Sanitize));
        return entities.Length > MaxNamedEntities ? $"{names} and {entities.Length - MaxNamedEntities} more" : names;
    }

    private void ThrowIfAnyIsRevoked(OsdMap map, Credential[] own)
    {
        EntityName[] revoked =
        [
            .. own.Where(key => key.GetRevocationReason(map) is not null).Select(static key => key.Name),
        ];
        if (revoked.Length == 0)
        {
            return;
        }

        throw new AdminException(
            ErrorCode.CertificateRejected,
            $"all other keys are revoked, but so are these in {TlsDirectory}: {string.Join(", ", revoked)}; "
                + "replace them with 'cairn auth issue', or delete their files"
        );
    }

    /// <summary>Reads the certificates in the directory that the cluster's CA has issued.</summary>
    private Credential[] ReadOwnCredentials()
    {
        List<Credential> own = [];
        foreach (string path in Directory.GetFiles(TlsDirectory, "*.crt"))
        {
            using X509Certificate2 certificate = ReadCertificate(path);
            bool isTrusted = monitors.Identity.TrustedCas.IsIssuerOf(certificate, ignoreValidityPeriod: true, out _);
            if (isTrusted && Credential.TryRead(certificate, out Credential credential))
            {
                own.Add(credential);
            }
        }

        return [.. own];
    }

    /// <summary>Returns a revocation for each join token, and for each valid certificate that is not one of these.</summary>
    private async Task<List<AuthRevokeOne>> FindOthersAsync(
        OsdMap map,
        Credential[] own,
        CancellationToken cancellationToken
    )
    {
        List<AuthRevokeOne> others = [];
        foreach (Maps.Wire.JoinTokenEntry token in map.Revocations.JoinTokens)
        {
            others.Add(new AuthRevokeOne { Entity = token.Entity, TokenId = token.GetId() });
        }

        HashSet<(string Entity, ulong KeyId)> kept = [.. own.Select(static key => ($"{key.Name}", key.KeyId))];
        ListCertificatesReply listing = await monitors.CallAsync(
            static (monitor, call) => monitor.ListCertificatesAsync(new ListCertificatesRequest(), call),
            cancellationToken
        );
        foreach (CertificateRecord record in listing.Certificates)
        {
            // No token yields a certificate without a key ID, and such a record cannot be revoked.
            bool isRevoked = map.Revocations.IsRevoked(record.Entity, record.Generation, record.KeyId);
            if (record.KeyId == 0 || isRevoked || kept.Contains((record.Entity, record.KeyId)))
            {
                continue;
            }

            // The latest possible time of theft revokes only this key. Its forged descendants may include the kept ones.
            AuthRevokeOne revocation = new()
            {
                Entity = record.Entity,
                KeyId = record.KeyId,
                StolenSinceUnixMs = long.MaxValue,
                Confirm = true,
            };
            others.Add(revocation);
        }

        return others;
    }

    /// <summary>Submits all revocations, even if some are refused.</summary>
    private async Task RevokeAsync(List<AuthRevokeOne> revocations, CancellationToken cancellationToken)
    {
        foreach (AuthRevokeOne revocation in revocations)
        {
            CommandResult result = await monitors.SubmitAsync(
                new Command { AuthRevokeOne = revocation },
                cancellationToken
            );

            // A token is not found if it has expired, or if an earlier revocation has included it.
            if (result.Status is not (CommandStatus.Ok or CommandStatus.NotFound))
            {
                monitors.Notify(PrintableText.Sanitize(result.Message));
            }
        }
    }
}
