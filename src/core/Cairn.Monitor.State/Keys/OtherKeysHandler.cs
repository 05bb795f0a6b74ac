using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using TrustedCaList = Cairn.Maps.Wire.TrustedCaList;

namespace Cairn.Monitor.State.Keys;

/// <summary>
/// Revokes every join token, and every listed certificate except the ones that the command names. This ends the lockout of a
/// thief who has had the CA key or a monitor's key.
/// </summary>
/// <remarks>
/// That thief can have forged any record and filled any list. The revocation is therefore one log entry that no limit
/// refuses. It follows no lineage, revokes by generation instead of by key, and replaces all records with the command's.
/// </remarks>
internal static class OtherKeysHandler
{
    private const int MaxNamedEntities = 20;

    public static ChangeResult Revoke(Draft draft, AuthRevokeOthers command, Sender? sender)
    {
        ChangeResult? refusal = CheckSender(sender);
        refusal ??= CheckNoRotation(draft.Map);
        refusal ??= ValidateKeptKeys(draft.Map, command);
        refusal ??= CheckMonitorsAreKept(draft.Map, command);
        if (refusal is not null)
        {
            return refusal;
        }

        Dictionary<string, ulong> kept = command.Kept.ToDictionary(static key => key.Entity, static key => key.KeyId);
        SortedSet<string> holders = FindHoldersOfOtherKeys(draft, kept);
        RevocationList revocations = draft.Map.Revocations;
        IEnumerable<string> invited = revocations.JoinTokens.Select(static token => token.Entity);
        string[] affected = [.. holders.Union(invited).Order(StringComparer.Ordinal)];
        string names = NameList.Abbreviate(affected, MaxNamedEntities);
        if (affected.Length > 0 && !command.Confirm)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"this would revoke the certificates and join tokens of {names} that are not in the TLS directory, "
                    + "and lock out all who use them; pass --yes-i-really-mean-it to proceed"
            );
        }

        RevokeAllBut(draft, holders, kept);
        if (command.Confirm)
        {
            draft.Certificates = CertificateRegistry.Restore(command.Kept.Select(RemoveLineage));
        }

        string outcome =
            affected.Length == 0 ? "found no other keys" : $"revoked the other certificates and join tokens of {names}";
        return ChangeResult.Ok($"kept {kept.Count} certificate(s), and {outcome}");
    }

    /// <summary>A kept key is exempt from earlier revocations, so the sender must be able to sign for any key anyway.</summary>
    private static ChangeResult? CheckSender(Sender? sender)
    {
        if (CertificateHandler.HasCaKey(sender))
        {
            return null;
        }

        return ChangeResult.Refused(ErrorCode.Refused, "only a host that has the CA key can revoke all other keys");
    }

    private static ChangeResult? CheckNoRotation(OsdMap map)
    {
        TrustedCaList? trusted = map.Revocations.TrustedCas;
        if (trusted is null || (trusted.Next.IsEmpty && trusted.Previous.IsEmpty))
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.Refused,
            "a CA rotation is in progress, so the old CA key can still create certificates; complete it first"
        );
    }

    private static ChangeResult? ValidateKeptKeys(OsdMap map, AuthRevokeOthers command)
    {
        HashSet<string> entities = [];
        List<string> revoked = [];
        foreach (CertificateRecord key in command.Kept)
        {
            ChangeResult? refusal = KeyRevocationHandler.ValidateEntityName(key.Entity);
            refusal ??= CertificateHandler.CheckRecordSize(key);
            if (refusal is not null)
            {
                return refusal;
            }

            if (key.KeyId == 0)
            {
                return ChangeResult.Invalid($"the certificate of {key.Entity} is a temporary one; delete its file");
            }

            if (map.Revocations.GetRevocationMessage(key.Entity, key.Generation, key.KeyId, map.Epoch) is not null)
            {
                revoked.Add(key.Entity);
            }
            else if (!entities.Add(key.Entity))
            {
                return ChangeResult.Invalid($"only one key of {key.Entity} can be kept; delete the others' files");
            }
        }

        if (revoked.Count == 0)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.CertificateRejected,
            $"the TLS directory has revoked certificates of {NameList.Abbreviate(revoked, MaxNamedEntities)}; "
                + "replace them with 'cairn auth issue', or delete their files, and then repeat this command"
        );
    }

    /// <summary>Refuses a directory without the monitors' keys, which is most likely the wrong one.</summary>
    private static ChangeResult? CheckMonitorsAreKept(OsdMap map, AuthRevokeOthers command)
    {
        string[] members = [.. map.Monitors.Members.Select(static member => $"mon.{member.Name}")];
        string[] missing = [.. members.Except(command.Kept.Select(static key => key.Entity))];
        if (missing.Length == 0)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.QuorumAtRisk,
            $"the quorum could be lost, because the TLS directory has no certificates of {string.Join(", ", missing)}; "
                + "add those of your monitors to it, and remove any other monitor with 'cairn mon rm NAME'"
        );
    }

    private static SortedSet<string> FindHoldersOfOtherKeys(Draft draft, Dictionary<string, ulong> kept)
    {
        RevocationList revocations = draft.Map.Revocations;
        SortedSet<string> holders = new(StringComparer.Ordinal);
        foreach (CertificateRecord record in draft.Certificates.All)
        {
            if (!IsKept(kept, record.Entity, record.KeyId) && !CertificateRegistry.IsRevoked(record, revocations))
            {
                holders.Add(record.Entity);
            }
        }

        // A spared key can lack a record, because a recovery of the monitors restores only the map.
        foreach ((string entity, ulong keyId) in revocations.SparedKeys)
        {
            if (!IsKept(kept, entity, keyId))
            {
                holders.Add(entity);
            }
        }

        return holders;
    }

    private static bool IsKept(Dictionary<string, ulong> kept, string entity, ulong keyId) =>
        kept.TryGetValue(entity, out ulong keptId) && keptId == keyId;

    /// <summary>Revokes all join tokens, and all certificates of the holders except for their kept keys.</summary>
    private static void RevokeAllBut(Draft draft, SortedSet<string> holders, Dictionary<string, ulong> kept)
    {
        RevocationList revocations = draft.Map.Revocations;
        if (holders.Count == 0 && revocations.JoinTokens.IsEmpty)
        {
            return;
        }

        var generations = revocations.Generations.ToBuilder();
        var sparedKeys = revocations.SparedKeys.ToBuilder();
        foreach (string entity in holders)
        {
            generations[entity] = KeyRevocationHandler.GetGenerationAfterRevocation(draft.Map, entity);
            if (kept.TryGetValue(entity, out ulong keyId))
            {
                sparedKeys[entity] = keyId;
            }
            else
            {
                sparedKeys.Remove(entity);
                KeyRevocationHandler.MarkDownIfOsd(draft, entity);
            }
        }

        // The new generations cover the keys of these entities that were revoked individually.
        revocations = revocations with
        {
            Generations = generations.ToImmutable(),
            SparedKeys = sparedKeys.ToImmutable(),
            Keys = revocations.Keys.Except(revocations.Keys.Where(key => holders.Contains(key.Entity))),
            JoinTokens = [],
        };
        draft.Map = draft.Map with { Revocations = revocations };
    }

    /// <summary>The holder of the CA key vouches for a kept key, so no later revocation of another key may include it.</summary>
    private static CertificateRecord RemoveLineage(CertificateRecord kept)
    {
        CertificateRecord record = new(kept);
        record.Lineage.Clear();
        return record;
    }
}
