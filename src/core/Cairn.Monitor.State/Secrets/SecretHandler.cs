using System.Text.RegularExpressions;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Keys;

namespace Cairn.Monitor.State.Secrets;

/// <summary>Stores and removes secrets. No result may contain a value, because results are cached and logged.</summary>
public static partial class SecretHandler
{
    /// <summary>A sealed secret must fit into one block of RSA-4096.</summary>
    private const int MaxValueBytes = 256;

    /// <summary>
    /// An OSD has two keys during a rotation, and can gain two more each time the monitors are restored.
    /// </summary>
    private const int MaxPerOsd = 32;

    private const int MaxPerClient = 10_000;

    /// <summary>A backup seals every secret, at about 10,000 per second.</summary>
    private const int MaxOfAllClients = 30_000;

    /// <summary>
    /// Whether the secret's owner exists, and in the case of an OSD, whether the secret is a key for its present disk.
    /// </summary>
    public static bool HasOwner(OsdMap map, Secret secret) =>
        KeyRevocationHandler.ParseOsdEntity(secret.Owner) is { } osd
            ? map.GetOsd(osd) is { Destroyed: false } state && DiskKeyName.Parse(secret.Name)?.Osd == state.Uuid
            : ClientCaps.Exists(map, secret.Owner);

    internal static ChangeResult Put(Draft draft, Secret secret)
    {
        OsdId? osd = KeyRevocationHandler.ParseOsdEntity(secret.Owner);
        Secret? existing = draft.Secrets.Of(secret.Owner).GetValueOrDefault(secret.Name);
        ChangeResult? refusal = EncryptionHandler.RequireRecoveryKey(draft)
            ?? (
                !NamePattern().IsMatch(secret.Name)
                    ? ChangeResult.Invalid(
                        ErrorCode.InvalidName,
                        "the name of a secret must be 1 to 100 letters, digits and characters from ._/-"
                    )
                : secret.Value.Length is 0 or > MaxValueBytes
                    ? ChangeResult.Invalid($"a secret must have 1 to {MaxValueBytes} bytes, not {secret.Value.Length}")
                : !HasOwner(draft.Map, secret)
                    ? ChangeResult.NotFound(
                        ErrorCode.NotFound,
                        $"{secret.Owner} does not exist, or cannot own the secret '{secret.Name}'"
                    )
                : osd is not null && existing is not null && existing.Value != secret.Value
                    ? ChangeResult.Exists($"{secret.Owner} already has another key named '{secret.Name}'")
                : existing is null && IsFull(draft.Secrets, secret.Owner, isOsd: osd is not null)
                    ? ChangeResult.Refused(
                        ErrorCode.LimitExceeded,
                        $"cannot store a secret for {secret.Owner}: too many exist"
                    )
                : null
            );
        if (refusal is not null)
        {
            return refusal;
        }

        draft.Secrets = draft.Secrets.With(secret);
        if (osd is { Value: var id } && !draft.Map.Encryption.EncryptedOsds.Contains(id))
        {
            draft.Map = draft.Map.WithEncryption(e =>
                e.EncryptedOsds.Insert(e.EncryptedOsds.Count(other => other < id), id)
            );
        }
        else if (osd is null && existing?.Value != secret.Value)
        {
            draft.Map = draft.Map.WithEncryption(e =>
            {
                e.SecretOwners.TryAdd(secret.Owner, draft.NextEpoch.Value);
                e.SecretUpdates[secret.Owner] = draft.NextEpoch.Value;
            });
        }

        return ChangeResult.Ok($"stored the secret '{secret.Name}'");
    }

    internal static ChangeResult Remove(Draft draft, Secret secret)
    {
        if (!draft.Secrets.Of(secret.Owner).ContainsKey(secret.Name))
        {
            return ChangeResult.NotFound(ErrorCode.NotFound, $"{secret.Owner} has no such secret");
        }

        draft.Secrets = draft.Secrets.Without(secret.Owner, secret.Name);
        ForgetRecoveryKeysIfUnneeded(draft);
        return ChangeResult.Ok($"removed the secret '{secret.Name}'");
    }

    /// <summary>Destroys the secrets of an entity that leaves the cluster.</summary>
    internal static void RemoveAll(Draft draft, string owner)
    {
        draft.Secrets = draft.Secrets.Without(owner);
        draft.Map = draft
            .Map.WithEncryption(e => e.SecretOwners.Remove(owner))
            .WithEncryption(e => e.SecretUpdates.Remove(owner));
        if (KeyRevocationHandler.ParseOsdEntity(owner) is { } osd)
        {
            draft.Map = draft.Map.WithEncryption(e => e.EncryptedOsds.Remove(osd.Value));
            ForgetRecoveryKeysIfUnneeded(draft);
        }
    }

    private static void ForgetRecoveryKeysIfUnneeded(Draft draft)
    {
        if (!draft.Secrets.Of(SecretStore.Monitors).IsEmpty && !draft.Secrets.GetOsdsWithOldKeys(draft.Map).Any())
        {
            draft.Secrets = draft.Secrets.Without(SecretStore.Monitors);
        }
    }

    private static bool IsFull(SecretStore secrets, string owner, bool isOsd) =>
        isOsd
            ? secrets.Of(owner).Count >= MaxPerOsd
            : secrets.Of(owner).Count >= MaxPerClient || secrets.CountClientSecrets() >= MaxOfAllClients;

    [GeneratedRegex(@"^[A-Za-z0-9._/-]{1,100}\z")]
    private static partial Regex NamePattern();
}
