using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Namespaces;

namespace Cairn.Monitor.State.Keys;

/// <summary>Records the certificates that are issued, and revokes single certificates and join tokens.</summary>
internal static class CertificateHandler
{
    /// <summary>Every full map carries these entries.</summary>
    private const int MaxRevokedKeys = 10_000;

    public static ChangeResult Issue(Draft draft, AuthIssue command)
    {
        string entity = command.Certificate?.Entity ?? "";
        ChangeResult? refusal = KeyRevocationHandler.ValidateEntityName(entity)
            ?? CheckRoom(draft, entity, command.KeepExisting)
            ?? (command.KeepExisting ? null : KeyRevocationHandler.ValidateRevocation(draft, entity, command.Confirm));
        return refusal
            ?? ChangeResult.Ok($"issued a certificate for {entity}") with
            {
                Generation = Register(draft, entity, command.KeepExisting, command.Certificate),
            };
    }

    /// <summary>Revokes the entity's other certificates unless they are kept, and records the new one.</summary>
    /// <returns>The generation of the new certificate.</returns>
    public static uint Register(Draft draft, string entity, bool keepsExisting, CertificateRecord? certificate)
    {
        uint generation = keepsExisting
            ? draft.Map.GetNextCertGeneration(entity)
            : KeyRevocationHandler.RevokeCertificates(draft, entity);
        if (certificate is not null)
        {
            draft.Certificates = draft.Certificates.With(
                new CertificateRecord(certificate) { Entity = entity, Generation = generation },
                draft.Map.Revocations
            );
        }

        return generation;
    }

    public static ChangeResult Renew(Draft draft, AuthRenew command)
    {
        CertificateRecord record = command.Certificate ?? new CertificateRecord();
        ChangeResult? refusal = KeyRevocationHandler.ValidateEntityName(record.Entity)
            ?? (
                draft.Certificates.Find(record.Entity, record.KeyId) is null
                    ? CheckRoom(draft, record.Entity, keepsExisting: true)
                    : null
            );
        draft.Certificates = refusal is null
            ? draft.Certificates.With(record, draft.Map.Revocations)
            : draft.Certificates;
        return refusal ?? ChangeResult.Ok($"renewed a certificate for {record.Entity}");
    }

    public static ChangeResult RevokeOne(Draft draft, AuthRevokeOne command) =>
        KeyRevocationHandler.ValidateEntityName(command.Entity)
        ?? (command.HasTokenId ? RevokeToken(draft, command.Entity, command.TokenId) : RevokeKey(draft, command));

    /// <summary>Returns the refusal if the monitors cannot list another certificate for the entity, or null.</summary>
    public static ChangeResult? CheckRoom(Draft draft, string entity, bool keepsExisting) =>
        draft.Certificates.HasRoom(entity, keepsExisting, draft.Map.Revocations)
            ? null
            : ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"cannot issue a certificate for {entity}: too many exist; revoke unused ones or remove clients (see 'cairn auth ls')"
            );

    private static ChangeResult RevokeToken(Draft draft, string entity, ulong id)
    {
        RevocationList list = draft.Map.Revocations;
        if (list.JoinTokens.FirstOrDefault(t => t.Entity == entity && t.GetId() == id) is not { } token)
        {
            return ChangeResult.NotFound(
                ErrorCode.NotFound,
                $"{entity} has no unused join token {CredentialIds.Format(id)}; see 'cairn auth get {entity}'"
            );
        }

        draft.Map = draft.Map with { Revocations = list with { JoinTokens = list.JoinTokens.Remove(token) } };
        return ChangeResult.Ok($"revoked join token {CredentialIds.Format(id)} for {entity}");
    }

    private static ChangeResult RevokeKey(Draft draft, AuthRevokeOne command)
    {
        (string entity, string id, RevocationList list) = (
            command.Entity,
            CredentialIds.Format(command.KeyId),
            draft.Map.Revocations
        );
        CertificateRecord? known = draft.Certificates.Find(entity, command.KeyId);
        if (list.IsRevoked(entity, known?.Generation ?? uint.MaxValue, command.KeyId))
        {
            return ChangeResult.Ok($"certificate {id} for {entity} is already revoked");
        }

        ChangeResult? refusal =
            command.KeyId == 0 ? ChangeResult.Invalid("specify the ID of a certificate or a join token")
            : known is null && !command.Confirm
                ? ChangeResult.NotFound(
                    ErrorCode.NotFound,
                    $"the monitors know of no certificate {id} for {entity}; see 'cairn auth get {entity}'. If it was issued without the "
                        + "monitors, pass --yes-i-really-mean-it"
                )
            : list.Keys.Count >= MaxRevokedKeys
                ? ChangeResult.Refused(
                    ErrorCode.LimitExceeded,
                    $"the limit of {MaxRevokedKeys} individually revoked certificates has been reached; revoking all certificates of an "
                        + "entity frees its entries"
                )
            : KeyRevocationHandler.ValidateRevocation(draft, entity, command.Confirm);
        if (refusal is not null)
        {
            return refusal;
        }

        // The holder of this certificate may have created any of the entity's tokens.
        draft.Map = draft.Map with
        {
            Revocations = list with
            {
                Keys = list.Keys.Add((entity, command.KeyId)),
                JoinTokens = list.JoinTokens.RemoveAll(t => t.CreatedBy == entity || t.Via == entity),
            },
        };
        return ChangeResult.Ok($"revoked certificate {id} for {entity}");
    }
}
