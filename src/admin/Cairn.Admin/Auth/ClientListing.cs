using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Cairn.Security;
using CertificateRecord = Cairn.Maps.Commands.CertificateRecord;
using KeyUse = Cairn.Maps.Wire.KeyUse;
using TrustedCaList = Cairn.Maps.Wire.TrustedCaList;

namespace Cairn.Admin.Auth;

/// <summary>
/// Lists clients. This combines the capabilities and join tokens in the OSD map with the certificates that the monitors
/// know of.
/// </summary>
internal static class ClientListing
{
    /// <summary>Lists the clients, and all other entities that have a certificate or a token, by name.</summary>
    /// <param name="entity">The entity whose certificates are needed, or empty for all.</param>
    public static async Task<IReadOnlyList<ClientInfo>> ListAsync(
        MonitorConnection monitors,
        string entity,
        CancellationToken cancellationToken
    )
    {
        OsdMap map = await monitors.GetMapAsync(cancellationToken);
        ListCertificatesReply reply = await ListCertificatesAsync(monitors, entity, cancellationToken);
        ILookup<string, JoinTokenInfo> tokens = await GetTokensByEntityAsync(monitors, map, cancellationToken);
        ILookup<string, CertificateInfo> certificates = GetCertificatesByEntity(map, reply);

        string[] names =
        [
            ClientCaps.Administrator,
            .. map.Auth.Keys,
            .. tokens.Select(static g => g.Key),
            .. certificates.Select(static g => g.Key),
        ];
        List<ClientInfo> clients = [];
        foreach (string name in names.Distinct().Order(StringComparer.Ordinal))
        {
            ClientCaps caps = ClientCaps.Get(map, name);
            ClientInfo client = new(name, caps.Mon, caps.Osd, [.. certificates[name]], [.. tokens[name]])
            {
                Reference = ResourceIdentity.Resolve(map, ResourceKind.Entity, name),
            };
            clients.Add(client);
        }

        return clients;
    }

    /// <summary>Asks the monitors for certificates. The reply is empty if this client may not list them.</summary>
    private static async Task<ListCertificatesReply> ListCertificatesAsync(
        MonitorConnection monitors,
        string entity,
        CancellationToken cancellationToken
    )
    {
        try
        {
            return await monitors.CallAsync(
                (monitor, call) => monitor.ListCertificatesAsync(new() { Entity = entity }, call),
                cancellationToken
            );
        }
        catch (AdminException e) when (e.Reason == ErrorCode.PermissionDenied)
        {
            monitors.Notify($"certificates are not listed: {e.Message}");
            return new ListCertificatesReply();
        }
    }

    /// <summary>
    /// Groups the unused join tokens by entity, with their expiry times converted to this host's wall clock.
    /// </summary>
    private static async Task<ILookup<string, JoinTokenInfo>> GetTokensByEntityAsync(
        MonitorConnection monitors,
        OsdMap map,
        CancellationToken cancellationToken
    )
    {
        // Tokens expire by the cluster clock, which lags behind the wall clock by the time in which no monitor was
        // running.
        long clockLagMs = 0;
        if (!map.Revocations.JoinTokens.IsEmpty)
        {
            long wallClockMs = monitors.Time.GetUtcNow().ToUnixTimeMilliseconds();
            MonStatReply monStat = await monitors.GetMonStatAsync(cancellationToken);
            clockLagMs = wallClockMs - monStat.ClockMs;
        }

        return map.Revocations.JoinTokens.ToLookup(
            static t => t.Entity,
            t => new JoinTokenInfo(CredentialIds.Format(t.GetId()), t.CreatedBy, t.UntilMs + clockLagMs)
        );
    }

    private static ILookup<string, CertificateInfo> GetCertificatesByEntity(OsdMap map, ListCertificatesReply reply)
    {
        ulong[] caKeyIds = GetTrustedCaKeyIds(map);
        return reply.Certificates.ToLookup(
            static c => c.Entity,
            c => new CertificateInfo(
                CredentialIds.Format(c.KeyId),
                c.IssuedUnixMs,
                c.ExpiresUnixMs,
                c.Address,
                Revoked: map.Revocations.IsRevoked(c.Entity, c.Generation, c.KeyId),
                GetTrust(c, map, caKeyIds)
            )
            {
                Lineage = [.. c.Lineage.Select(ToInfo)],
            }
        );
    }

    private static KeyUseInfo ToInfo(KeyUse use)
    {
        string? id = use.KeyId == 0 ? null : CredentialIds.Format(use.KeyId);
        return new KeyUseInfo(use.Entity, id, use.UnixMs);
    }

    /// <summary>Returns the key IDs of the CAs that the map lists. The current CA is the first.</summary>
    private static ulong[] GetTrustedCaKeyIds(OsdMap map)
    {
        if (map.Revocations.TrustedCas is null)
        {
            return [];
        }

        TrustedCas trusted = TrustedCas.From(map.Revocations.TrustedCas);
        return [.. trusted.All.Select(static ca => Credential.GetKeyId(ca.PublicKey))];
    }

    private static CertificateTrust GetTrust(CertificateRecord certificate, OsdMap map, ulong[] caKeyIds)
    {
        TrustedCaList? trusted = map.Revocations.TrustedCas;
        if (trusted is null || certificate.IssuerKeyId == 0)
        {
            return CertificateTrust.Current;
        }

        if (!caKeyIds.Contains(certificate.IssuerKeyId))
        {
            return CertificateTrust.Untrusted;
        }

        if (certificate.IssuerKeyId != caKeyIds[0])
        {
            return CertificateTrust.NeedsRenewal;
        }

        // Daemons learn of a new CA from the map, without a renewal.
        bool isClient = certificate.Entity.StartsWith("client.", StringComparison.Ordinal);
        bool mayNotTrustNextCa = isClient && !trusted.Next.IsEmpty && certificate.TrustedCasVersion < trusted.Version;
        return mayNotTrustNextCa ? CertificateTrust.NeedsRenewal : CertificateTrust.Current;
    }
}
