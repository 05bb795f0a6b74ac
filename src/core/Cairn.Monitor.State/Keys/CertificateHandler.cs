using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Namespaces;
using JoinTokenEntry = Cairn.Maps.Wire.JoinTokenEntry;

namespace Cairn.Monitor.State.Keys;

/// <summary>Records the certificates that are issued, and revokes single certificates and join tokens.</summary>
internal static class CertificateHandler
{
    /// <summary>The number of individually revoked certificates is limited because every full map lists them.</summary>
    private const int MaxRevokedKeys = 10_000;

    public static ChangeResult Issue(Draft draft, AuthIssue command)
    {
        string entity = command.Certificate?.Entity ?? "";
        ChangeResult? refusal = KeyRevocationHandler.ValidateEntityName(entity);
        bool leadsToRevocation = !command.KeepExisting || command.PreparesRevocation;
        refusal ??= CheckRoom(draft, entity, keepsExisting: !leadsToRevocation);
        if (leadsToRevocation)
        {
            refusal ??= KeyRevocationHandler.ValidateRevocation(draft, entity, command.Confirm);
        }

        if (refusal is not null)
        {
            return refusal;
        }

        uint generation = Register(draft, entity, command.KeepExisting, command.Certificate);
        return ChangeResult.Ok($"issued a certificate for {entity}") with { Generation = generation };
    }

    /// <summary>Revokes the entity's other certificates unless they are kept, and records the new one.</summary>
    /// <param name="certificate">The record by which the new certificate is listed, or null to list nothing.</param>
    /// <returns>The generation of the new certificate. A revocation invalidates the lower generations.</returns>
    public static uint Register(Draft draft, string entity, bool keepsExisting, CertificateRecord? certificate)
    {
        // If the list is full, the certificate is issued without being listed. Callers allow that only in preparation
        // for a revocation, so that the thief of a key cannot block its revocation by filling the list.
        bool canList = draft.Certificates.HasRoom(entity, keepsExisting, draft.Map.Revocations);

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

        if (certificate is not null && canList)
        {
            CertificateRecord record = new(certificate) { Entity = entity, Generation = generation };
            draft.Certificates = draft.Certificates.With(record, draft.Map.Revocations);
        }

        return generation;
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
        if (refusal is not null)
        {
            return refusal;
        }

        // A certificate with a known key replaces its earlier record, so it needs no room.
        bool isNewKey = draft.Certificates.Find(record.Entity, record.KeyId) is null;
        refusal = isNewKey ? CheckRoom(draft, record.Entity, keepsExisting: true) : null;
        if (refusal is not null)
        {
            return refusal;
        }

        draft.Certificates = draft.Certificates.With(record, draft.Map.Revocations);
        return ChangeResult.Ok($"renewed a certificate for {record.Entity}");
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

    /// <summary>Returns the refusal if the monitors cannot list another certificate for the entity, or null.</summary>
    public static ChangeResult? CheckRoom(Draft draft, string entity, bool keepsExisting)
    {
        if (draft.Certificates.HasRoom(entity, keepsExisting, draft.Map.Revocations))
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
        JoinTokenEntry? token = revocations.JoinTokens.FirstOrDefault(t => t.Entity == entity && t.GetId() == id);
        if (token is null)
        {
            return ChangeResult.NotFound(
                ErrorCode.NotFound,
                $"{entity} has no unused join token {CredentialIds.Format(id)}; see 'cairn auth get {entity}'"
            );
        }

        revocations = revocations with { JoinTokens = revocations.JoinTokens.Remove(token) };
        draft.Map = draft.Map with { Revocations = revocations };
        return ChangeResult.Ok($"revoked join token {CredentialIds.Format(id)} for {entity}");
    }

    /// <summary>
    /// Revokes one certificate of an entity by its key ID. A certificate that the monitors do not know needs a
    /// confirmation.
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
        if (revocations.IsRevoked(entity, generation, command.KeyId))
        {
            return ChangeResult.Ok($"certificate {id} for {entity} is already revoked");
        }

        if (command.KeyId == 0)
        {
            return ChangeResult.Invalid("specify the ID of a certificate or a join token");
        }

        if (known is null && !command.Confirm)
        {
            return ChangeResult.NotFound(
                ErrorCode.NotFound,
                $"the monitors know of no certificate {id} for {entity}; see 'cairn auth get {entity}'. "
                    + "If it was issued without the monitors, pass --yes-i-really-mean-it"
            );
        }

        // The same confirmation also permits revoking a certificate of an entity that is in use.
        ChangeResult? refusal = CheckRevokedKeyLimit(revocations);
        refusal ??= KeyRevocationHandler.ValidateRevocation(draft, entity, command.Confirm);
        if (refusal is not null)
        {
            return refusal;
        }

        StoreRevokedKey(draft, entity, command.KeyId);
        return ChangeResult.Ok($"revoked certificate {id} for {entity}");
    }

    /// <summary>Returns the refusal if another certificate cannot be revoked individually, or null.</summary>
    private static ChangeResult? CheckRevokedKeyLimit(RevocationList revocations)
    {
        if (revocations.Keys.Count < MaxRevokedKeys)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.LimitExceeded,
            $"the limit of {MaxRevokedKeys} individually revoked certificates has been reached; "
                + "revoking all certificates of an entity frees its entries"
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
