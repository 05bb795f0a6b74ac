using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Wire;
using JoinTokenEntry = Cairn.Maps.Wire.JoinTokenEntry;
using KeyUse = Cairn.Maps.Wire.KeyUse;

namespace Cairn.Monitor.State.Keys;

/// <summary>Records the certificates that are issued, and revokes single certificates and join tokens.</summary>
internal static class CertificateHandler
{
    /// <summary>The number of individually revoked certificates is limited because every full map lists them.</summary>
    private const int MaxRevokedKeys = 10_000;

    /// <summary>A genuine record is far smaller. Forged ones must not make the list too large to be read.</summary>
    private const int MaxRecordBytes = 1024;

    /// <summary>Records a certificate that the sender signs with the CA key.</summary>
    public static ChangeResult Issue(Draft draft, AuthIssue command, Sender? sender)
    {
        string entity = command.Certificate?.Entity ?? "";
        long? stolenSince = command.HasStolenSinceUnixMs ? command.StolenSinceUnixMs : null;
        bool leadsToRevocation = !command.KeepExisting || command.PreparesRevocation;

        ChangeResult? refusal = KeyRevocationHandler.ValidateEntityName(entity);
        refusal ??= CheckRecordSize(command.Certificate);
        refusal ??= CheckHasCaKey(sender);
        refusal ??= Lineage.CheckLength(draft, sender);
        refusal ??= CheckRoom(draft, entity, keepsExisting: !leadsToRevocation);
        if (leadsToRevocation)
        {
            refusal ??= ValidateReplacement(draft, entity, stolenSince, command.Confirm);
        }

        if (refusal is not null)
        {
            return refusal;
        }

        DerivedCredentials derived = FindRevokedByReplacement(draft, entity, command.KeepExisting ? null : stolenSince);
        List<KeyUse> lineage = Lineage.Create(draft, sender);
        uint generation = Register(draft, entity, command.KeepExisting, command.Certificate, lineage);
        string alsoRevoked = derived.Revoke();
        return ChangeResult.Ok($"issued a certificate for {entity}{alsoRevoked}") with { Generation = generation };
    }

    /// <summary>
    /// Refuses a sender without the CA key. It could sign nothing, but could register the keys of others as its own.
    /// </summary>
    private static ChangeResult? CheckHasCaKey(Sender? sender)
    {
        if (HasCaKey(sender))
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.Refused,
            "only a host that has the CA key can register a certificate; use a join token instead"
        );
    }

    /// <summary>Only the CA key signs a certificate without a key ID. Release 0.1 did not record the certificate.</summary>
    public static bool HasCaKey(Sender? sender) => sender?.Certificate is null || sender.Certificate.KeyId == 0;

    /// <summary>Checks that a new certificate can revoke the other certificates of its entity.</summary>
    /// <param name="stolenSinceUnixMs">When those were stolen, or null if they were not.</param>
    /// <returns>The refusal, or null.</returns>
    public static ChangeResult? ValidateReplacement(
        Draft draft,
        string entity,
        long? stolenSinceUnixMs,
        bool isConfirmed
    )
    {
        ChangeResult? refusal = KeyRevocationHandler.ValidateRevocation(draft, entity, isConfirmed);
        DerivedCredentials derived = FindRevokedByReplacement(draft, entity, stolenSinceUnixMs);
        return derived.Check(new StolenKeys(entity, KeyId: null, stolenSinceUnixMs), isConfirmed, refusal);
    }

    /// <summary>
    /// Finds what is revoked together with the replaced keys of an entity. Unless they have been stolen, that is
    /// nothing: a routine replacement of the administrator's key must not lock out every host.
    /// </summary>
    public static DerivedCredentials FindRevokedByReplacement(Draft draft, string entity, long? stolenSinceUnixMs)
    {
        if (stolenSinceUnixMs is null)
        {
            return DerivedCredentials.None(draft);
        }

        return DerivedCredentials.Find(draft, new StolenKeys(entity, KeyId: null, stolenSinceUnixMs));
    }

    /// <summary>Revokes the entity's other certificates unless they are kept, and records the new one.</summary>
    /// <param name="certificate">The record by which the new certificate is listed, or null to list nothing.</param>
    /// <returns>The generation of the new certificate. A revocation invalidates the lower generations.</returns>
    public static uint Register(
        Draft draft,
        string entity,
        bool keepsExisting,
        CertificateRecord? certificate,
        List<KeyUse> lineage
    )
    {
        // Callers allow a full list only in preparation for a revocation, so that the thief of a key cannot block it by
        // filling the list. A certificate that is not listed would have no lineage, so another one has to make room.
        if (!draft.Certificates.HasRoom(entity, keepsExisting, draft.Map.Revocations))
        {
            RevokeNewestCertificate(draft, entity);
        }

        uint generation;
        if (keepsExisting)
        {
            generation = draft.Map.GetNextCertGeneration(entity);
        }
        else
        {
            generation = KeyRevocationHandler.RevokeCertificates(draft, entity);

            // Since release 0.2, earlier certificates for the new certificate's key are exempt from the revocation. ID
            // 0 exempts none.
            SpareKey(draft, entity, certificate?.KeyId ?? 0);
        }

        if (certificate is not null)
        {
            CertificateRecord record = new(certificate) { Entity = entity, Generation = generation };
            record.Lineage.Clear();
            record.Lineage.AddRange(lineage);
            draft.Certificates = draft.Certificates.With(record, draft.Map.Revocations);
        }

        return generation;
    }

    private static void RevokeNewestCertificate(Draft draft, string entity)
    {
        RevocationList revocations = draft.Map.Revocations;
        IEnumerable<CertificateRecord> records = draft.Certificates.Of(entity);
        CertificateRecord? newest = records.LastOrDefault(record =>
            !CertificateRegistry.IsRevoked(record, revocations)
        );
        if (newest is null)
        {
            return;
        }

        // The sender has confirmed that all of the entity's certificates are about to be revoked.
        if (revocations.Keys.Count >= MaxRevokedKeys)
        {
            KeyRevocationHandler.RevokeCertificates(draft, entity);
            return;
        }

        KeyRevocationHandler.RevokeKey(draft, newest);
    }

    /// <summary>
    /// Exempts the key of a new certificate from the revocation that it has caused. Its holder may have stored an
    /// earlier certificate for that key, and be unable to store the new one. Release 0.1 made no such exception.
    /// </summary>
    private static void SpareKey(Draft draft, string entity, ulong keyId)
    {
        if (keyId == 0 || draft.FeatureLevel < FeatureLevel.Release02)
        {
            return;
        }

        RevocationList revocations = draft.Map.Revocations;
        revocations = revocations with { SparedKeys = revocations.SparedKeys.SetItem(entity, keyId) };
        draft.Map = draft.Map with { Revocations = revocations };
    }

    /// <summary>Records a renewed certificate. The monitors may not have known the original.</summary>
    public static ChangeResult Renew(Draft draft, AuthRenew command)
    {
        CertificateRecord record = command.Certificate ?? new CertificateRecord();
        ChangeResult? refusal = KeyRevocationHandler.ValidateEntityName(record.Entity);
        refusal ??= CheckRecordSize(record);
        if (refusal is not null)
        {
            return refusal;
        }

        // A certificate with a known key replaces its earlier record, so it needs no room.
        CertificateRecord? known = draft.Certificates.Find(record.Entity, record.KeyId);
        refusal = known is null ? CheckRoom(draft, record.Entity, keepsExisting: true) : null;
        if (refusal is not null)
        {
            return refusal;
        }

        CertificateRecord renewed = draft.IsFromRelease01 ? record : KeepOrigin(record, known);
        draft.Certificates = draft.Certificates.With(renewed, draft.Map.Revocations);
        return ChangeResult.Ok($"renewed a certificate for {record.Entity}");
    }

    /// <summary>
    /// Returns a renewed record with the known lineage. It also keeps a newer generation, because the key's valid
    /// certificate would otherwise look revoked, and escape a later revocation.
    /// </summary>
    private static CertificateRecord KeepOrigin(CertificateRecord renewed, CertificateRecord? known)
    {
        CertificateRecord record = new(renewed);
        record.Lineage.Clear();
        if (known is not null)
        {
            record.Generation = Math.Max(renewed.Generation, known.Generation);
            record.Lineage.AddRange(known.Lineage);
        }

        return record;
    }

    public static ChangeResult RevokeOne(Draft draft, AuthRevokeOne command)
    {
        ChangeResult? refusal = KeyRevocationHandler.ValidateEntityName(command.Entity);
        if (refusal is not null)
        {
            return refusal;
        }

        return command.HasTokenId ? RevokeToken(draft, command.Entity, command.TokenId) : RevokeKey(draft, command);
    }

    /// <summary>Returns the refusal if the record of a certificate is too large to be listed, or null.</summary>
    public static ChangeResult? CheckRecordSize(CertificateRecord? record)
    {
        if (record is null || record.CalculateSize() <= MaxRecordBytes)
        {
            return null;
        }

        return ChangeResult.Invalid($"the record of a certificate must not be larger than {MaxRecordBytes} bytes");
    }

    /// <summary>Returns the refusal if the monitors cannot list another certificate for the entity, or null.</summary>
    public static ChangeResult? CheckRoom(Draft draft, string entity, bool keepsExisting)
    {
        if (draft.Certificates.HasRoom(entity, keepsExisting, draft.Map.Revocations))
        {
            return null;
        }

        // The first keys of the administrator and of the daemons may not be listed, and a thief must not prevent their
        // replacement by filling the list.
        bool isEssential = KeyRevocationHandler.IsAdministratorOrDaemon(draft.Map, entity);
        if (isEssential && !keepsExisting && !draft.IsFromRelease01)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.LimitExceeded,
            $"cannot issue a certificate for {entity}: too many exist; "
                + "revoke unused ones or remove clients (see 'cairn auth ls')"
        );
    }

    private static ChangeResult RevokeToken(Draft draft, string entity, ulong id)
    {
        RevocationList revocations = draft.Map.Revocations;

        // The creator of a token chooses its hash, so a thief can give several tokens the same ID.
        bool IsNamed(JoinTokenEntry token) => token.Entity == entity && token.GetId() == id;
        if (!revocations.JoinTokens.Any(IsNamed))
        {
            return ChangeResult.NotFound(
                ErrorCode.NotFound,
                $"{entity} has no unused join token {CredentialIds.Format(id)}; see 'cairn auth get {entity}'"
            );
        }

        revocations = revocations with { JoinTokens = revocations.JoinTokens.RemoveAll(IsNamed) };
        draft.Map = draft.Map with { Revocations = revocations };
        return ChangeResult.Ok($"revoked join token {CredentialIds.Format(id)} for {entity}");
    }

    /// <summary>
    /// Revokes one certificate of an entity by its key ID, and those that were obtained with it. A certificate that the
    /// monitors do not know needs a confirmation.
    /// </summary>
    private static ChangeResult RevokeKey(Draft draft, AuthRevokeOne command)
    {
        string entity = command.Entity;
        string id = CredentialIds.Format(command.KeyId);
        RevocationList revocations = draft.Map.Revocations;
        CertificateRecord? known = draft.Certificates.Find(entity, command.KeyId);

        // A certificate is revoked if its generation is too old or its key is listed. The maximum generation is never
        // too old, so only the key decides for an unknown certificate.
        uint generation = known?.Generation ?? uint.MaxValue;
        bool isRevoked = revocations.IsRevoked(entity, generation, command.KeyId);
        if (command.KeyId == 0 && !isRevoked)
        {
            return ChangeResult.Invalid("specify the ID of a certificate or a join token");
        }

        ChangeResult? refusal = isRevoked ? null : CheckCanRevokeKey(draft, command, isKnown: known is not null);

        // A key that has been replaced may still have obtained others.
        long? since = command.HasStolenSinceUnixMs ? command.StolenSinceUnixMs : null;
        StolenKeys stolen = new(entity, command.KeyId, since);
        DerivedCredentials derived = DerivedCredentials.Find(draft, stolen);
        refusal = derived.Check(stolen, command.Confirm, refusal);
        if (refusal is not null)
        {
            return refusal;
        }

        if (!isRevoked)
        {
            StoreRevokedKey(draft, entity, command.KeyId);
        }

        string alsoRevoked = derived.Revoke();
        string outcome = isRevoked
            ? $"certificate {id} for {entity} is already revoked"
            : $"revoked certificate {id} for {entity}";
        return ChangeResult.Ok(outcome + alsoRevoked);
    }

    /// <summary>Returns the refusal if a certificate that is still valid cannot be revoked, or null.</summary>
    private static ChangeResult? CheckCanRevokeKey(Draft draft, AuthRevokeOne command, bool isKnown)
    {
        string entity = command.Entity;
        if (!isKnown && !command.Confirm)
        {
            return ChangeResult.NotFound(
                ErrorCode.NotFound,
                $"the monitors know of no certificate {CredentialIds.Format(command.KeyId)} for {entity}; "
                    + $"see 'cairn auth get {entity}'. "
                    + "If it was issued without the monitors, pass --yes-i-really-mean-it"
            );
        }

        // The same confirmation also permits revoking a certificate of an entity that is in use.
        ChangeResult? refusal = CheckRevokedKeyLimit(draft.Map.Revocations);
        return refusal ?? KeyRevocationHandler.ValidateRevocation(draft, entity, command.Confirm);
    }

    /// <summary>Returns the refusal if another certificate cannot be revoked individually, or null.</summary>
    private static ChangeResult? CheckRevokedKeyLimit(RevocationList revocations)
    {
        if (revocations.Keys.Count < MaxRevokedKeys)
        {
            return null;
        }

        // That entity may have no listed certificate, so nothing else would show it.
        string largest = revocations.Keys.CountBy(static key => key.Entity).MaxBy(static count => count.Value).Key;
        return ChangeResult.Refused(
            ErrorCode.LimitExceeded,
            $"the limit of {MaxRevokedKeys} individually revoked certificates has been reached; "
                + $"revoking all certificates of an entity frees its entries, and {largest} has the most"
        );
    }

    private static void StoreRevokedKey(Draft draft, string entity, ulong keyId)
    {
        RevocationList revocations = draft.Map.Revocations;

        // The holder of this certificate may have created any of the entity's tokens, so they are revoked too.
        revocations = revocations with
        {
            Keys = revocations.Keys.Add((entity, keyId)),
            JoinTokens = revocations.JoinTokens.RemoveAll(token => token.CreatedBy == entity || token.Via == entity),
        };
        draft.Map = draft.Map with { Revocations = revocations };
    }
}
