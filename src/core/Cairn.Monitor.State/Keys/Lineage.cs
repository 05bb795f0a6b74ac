using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using JoinTokenEntry = Cairn.Maps.Wire.JoinTokenEntry;
using KeyUse = Cairn.Maps.Wire.KeyUse;

namespace Cairn.Monitor.State.Keys;

/// <summary>
/// Builds the lineage of a new credential: the keys that have asked for it, preceded by the lineage of those keys.
/// </summary>
/// <remarks>
/// The whole list is copied, so it does not depend on other records. A thief therefore hides nothing by removing the
/// client through which a key was obtained.
/// </remarks>
internal static class Lineage
{
    /// <summary>
    /// Each replacement of a key by itself adds an entry. Beyond this length, the keys of an entity share one entry.
    /// </summary>
    private const int MaxLength = 32;

    /// <summary>Checks that the lineage of a credential that a sender obtains would not be too long.</summary>
    /// <returns>The refusal, or null.</returns>
    public static ChangeResult? CheckLength(Draft draft, Sender? sender)
    {
        if (sender is null)
        {
            return null;
        }

        List<KeyUse> keys = GetKeys(draft, sender);
        List<KeyUse> lineage = Extend(GetInherited(draft, keys), keys, draft.StampUnixMs);
        if (lineage.Count > MaxLength)
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"the key of {sender.Entity} was obtained through more than {MaxLength} other entities, "
                    + "and cannot obtain further keys; run the command on a host that has the CA key"
            );
        }

        return null;
    }

    /// <summary>
    /// Checks the keys that a command has passed through. It was authorized before it was committed, and a revocation
    /// may have been committed in between.
    /// </summary>
    /// <returns>The refusal, or null.</returns>
    public static ChangeResult? CheckNotRevoked(Draft draft, Sender? sender)
    {
        if (sender is null || draft.IsFromRelease01)
        {
            return null;
        }

        string? revoked = FindRevokedKey(draft.Map.Revocations, sender);
        if (revoked is null)
        {
            return null;
        }

        return ChangeResult.Refused(ErrorCode.CertificateRejected, $"the certificate of {revoked} has been revoked");
    }

    /// <summary>
    /// Returns the lineage of the certificate for a token. It includes the monitor that redeems the token, because that
    /// needs only the token's hash, which is in the map.
    /// </summary>
    public static List<KeyUse> CreateForToken(Draft draft, JoinTokenEntry token, Sender? redeemer)
    {
        List<KeyUse> redeemerKeys = GetKeys(draft, redeemer);
        List<KeyUse> inherited = [.. GetInherited(draft, redeemerKeys), .. token.Lineage];
        return Extend(inherited, [.. redeemerKeys, .. token.CreatorKeys], draft.StampUnixMs);
    }

    /// <summary>Returns the lineage of a certificate that the sender of a command obtains now.</summary>
    public static List<KeyUse> Create(Draft draft, Sender? sender)
    {
        List<KeyUse> keys = GetKeys(draft, sender);
        return Extend(GetInherited(draft, keys), keys, draft.StampUnixMs);
    }

    /// <summary>Returns the keys that a command has passed through, without times. The caller's is the last.</summary>
    public static List<KeyUse> GetKeys(Draft draft, Sender? sender)
    {
        if (sender is null || draft.IsFromRelease01)
        {
            return [];
        }

        // The leader believes what a monitor says about the caller, so the holder of that key could have lied.
        List<KeyUse> keys = [];
        if (sender.Forwarder is not null)
        {
            keys.Add(new KeyUse { Entity = sender.Forwarder.Entity, KeyId = sender.Forwarder.KeyId });
        }

        // Only the CA key signs a certificate without a key ID. Every lineage begins with that key, so it is omitted.
        SenderCertificate?[] certificates = [sender.LoginKey, sender.Certificate];
        foreach (SenderCertificate? certificate in certificates)
        {
            if (certificate is not null && certificate.KeyId != 0)
            {
                keys.Add(new KeyUse { Entity = certificate.Entity, KeyId = certificate.KeyId });
            }
        }

        if (sender.Via.Length > 0)
        {
            keys.Add(new KeyUse { Entity = sender.Entity, IsGatewayUser = true });
        }

        return keys;
    }

    /// <summary>Returns the combined lineage of keys. A key that the monitors do not know has none.</summary>
    public static List<KeyUse> GetInherited(Draft draft, List<KeyUse> keys)
    {
        List<KeyUse> inherited = [];
        foreach (KeyUse key in keys)
        {
            CertificateRecord? record = draft.Certificates.Find(key.Entity, key.KeyId);
            if (record is not null)
            {
                inherited.AddRange(record.Lineage);
            }
        }

        return KeepLatestUses(inherited);
    }

    /// <summary>Appends the keys that obtain a certificate at a given time to what they have inherited.</summary>
    public static List<KeyUse> Extend(IEnumerable<KeyUse> inherited, IEnumerable<KeyUse> keys, long unixMs)
    {
        IEnumerable<KeyUse> uses = keys.Select(key => new KeyUse(key) { UnixMs = unixMs });
        List<KeyUse> lineage = KeepLatestUses([.. inherited, .. uses]);
        if (lineage.Count <= MaxLength)
        {
            return lineage;
        }

        // An entry without a key ID stands for all keys of its entity, so a revocation still finds it.
        IEnumerable<KeyUse> withoutKeyIds = lineage.Select(static use => new KeyUse(use) { KeyId = 0 });
        return KeepLatestUses([.. withoutKeyIds]);
    }

    /// <summary>Merges the uses of each key into one, at the position of the last and with the latest time.</summary>
    private static List<KeyUse> KeepLatestUses(List<KeyUse> uses)
    {
        List<KeyUse> merged = [];
        foreach (KeyUse use in uses)
        {
            long unixMs = use.UnixMs;
            int earlier = merged.FindIndex(other => IsSameKey(other, use));
            if (earlier >= 0)
            {
                unixMs = Math.Max(unixMs, merged[earlier].UnixMs);
                merged.RemoveAt(earlier);
            }

            merged.Add(new KeyUse(use) { UnixMs = unixMs });
        }

        return merged;
    }

    private static bool IsSameKey(KeyUse a, KeyUse b) =>
        a.Entity == b.Entity && a.KeyId == b.KeyId && a.IsGatewayUser == b.IsGatewayUser;

    /// <returns>The entity whose certificate the command has passed through and is revoked, or null.</returns>
    private static string? FindRevokedKey(RevocationList revocations, Sender sender)
    {
        SenderCertificate?[] certificates = [sender.Certificate, sender.Forwarder, sender.LoginKey];
        foreach (SenderCertificate certificate in certificates.OfType<SenderCertificate>())
        {
            if (revocations.IsRevoked(certificate.Entity, certificate.Generation, certificate.KeyId))
            {
                return certificate.Entity;
            }
        }

        return null;
    }
}
