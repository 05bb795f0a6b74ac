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
    internal const int MaxPerClient = 10_000;

    /// <summary>A backup seals every secret, at about 10,000 per second.</summary>
    internal const int MaxOfAllClients = 30_000;

    /// <summary>A sealed secret must fit into one block of RSA-4096.</summary>
    private const int MaxValueBytes = 256;

    /// <summary>
    /// An OSD has two keys during a rotation, and can gain two more each time the monitors are restored.
    /// </summary>
    private const int MaxPerOsd = 32;

    /// <summary>
    /// Whether the secret's owner exists, and in the case of an OSD, whether the secret is a key for its present disk.
    /// </summary>
    public static bool HasOwner(OsdMap map, Secret secret)
    {
        if (ServiceKeyOwner.Find(secret.Owner) is not null)
        {
            return true;
        }

        if (KeyRevocationHandler.ParseOsdEntity(secret.Owner) is not { } osd)
        {
            return ClientCaps.Exists(map, secret.Owner);
        }

        OsdState? state = map.GetOsd(osd);
        if (state is null || state.Destroyed)
        {
            return false;
        }

        return DiskKeyName.Parse(secret.Name)?.Osd == state.Uuid;
    }

    /// <summary>
    /// Stores a secret of an OSD or a client. A client can overwrite its secrets, but an OSD cannot overwrite a disk
    /// key.
    /// </summary>
    internal static ChangeResult Put(Draft draft, Secret secret)
    {
        OsdId? owningOsd = KeyRevocationHandler.ParseOsdEntity(secret.Owner);
        Secret? existing = draft.Secrets.Of(secret.Owner).GetValueOrDefault(secret.Name);

        // Without a recovery key, the secret could not be backed up, so it is refused.
        ChangeResult? refusal = EncryptionHandler.RequireRecoveryKey(draft) ?? Validate(draft.Map, secret);
        if (refusal is not null)
        {
            return refusal;
        }

        refusal = CheckOverwriteAndLimit(draft, secret, existing, isOsd: owningOsd is not null);
        if (refusal is not null)
        {
            return refusal;
        }

        draft.Secrets = draft.Secrets.With(secret);

        // The secret stays out of the map. The map records only that an OSD is encrypted, or when another owner's
        // secrets last changed, which a monitor recovery compares with its backup.
        if (owningOsd is { } osd)
        {
            RecordEncryptedOsd(draft, osd);
        }
        else if (existing?.Value != secret.Value)
        {
            RecordUpdate(draft, secret.Owner);
        }

        return ChangeResult.Ok($"stored the secret '{secret.Name}'");
    }

    /// <summary>Returns the refusal if the secret would overwrite an OSD's key or exceed the limit, or null.</summary>
    private static ChangeResult? CheckOverwriteAndLimit(Draft draft, Secret secret, Secret? existing, bool isOsd)
    {
        if (isOsd && existing is not null && existing.Value != secret.Value)
        {
            return ChangeResult.Exists($"{secret.Owner} already has another key named '{secret.Name}'");
        }

        if (existing is null && IsFull(draft.Secrets, secret.Owner, isOsd))
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"cannot store a secret for {secret.Owner}: too many exist"
            );
        }

        return null;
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
        draft.Map = draft.Map.WithEncryption(policy => policy.SecretOwners.Remove(owner));
        draft.Map = draft.Map.WithEncryption(policy => policy.SecretUpdates.Remove(owner));
        if (KeyRevocationHandler.ParseOsdEntity(owner) is { } osd)
        {
            draft.Map = draft.Map.WithEncryption(policy => policy.EncryptedOsds.Remove(osd.Value));
            ForgetRecoveryKeysIfUnneeded(draft);
        }
    }

    /// <summary>Returns the refusal if a secret's name, size or owner is invalid, or null.</summary>
    private static ChangeResult? Validate(OsdMap map, Secret secret)
    {
        if (!NamePattern().IsMatch(secret.Name))
        {
            return ChangeResult.Invalid(
                ErrorCode.InvalidName,
                "the name of a secret must be 1 to 100 letters, digits and characters from ._/-"
            );
        }

        if (secret.Value.Length is 0 or > MaxValueBytes)
        {
            return ChangeResult.Invalid($"a secret must have 1 to {MaxValueBytes} bytes, not {secret.Value.Length}");
        }

        if (!HasOwner(map, secret))
        {
            return ChangeResult.NotFound(
                ErrorCode.NotFound,
                $"{secret.Owner} does not exist, or cannot own the secret '{secret.Name}'"
            );
        }

        return null;
    }

    /// <summary>Adds an OSD to the map's sorted list of encrypted OSDs, unless it is already listed.</summary>
    private static void RecordEncryptedOsd(Draft draft, OsdId osd)
    {
        if (draft.Map.Encryption.EncryptedOsds.Contains(osd.Value))
        {
            return;
        }

        int position = draft.Map.Encryption.EncryptedOsds.Count(other => other < osd.Value);
        draft.Map = draft.Map.WithEncryption(policy => policy.EncryptedOsds.Insert(position, osd.Value));
    }

    /// <summary>
    /// Records in the map when a client or a service stored its first and its latest secret. A monitor recovery
    /// compares these epochs with those in its backup.
    /// </summary>
    internal static void RecordUpdate(Draft draft, string owner)
    {
        uint epoch = draft.NextEpoch.Value;
        draft.Map = draft.Map.WithEncryption(policy =>
        {
            policy.SecretOwners.TryAdd(owner, epoch);
            policy.SecretUpdates[owner] = epoch;
        });
    }

    /// <summary>Drops the recovery keys that the monitors hold, once all OSDs have new disk keys.</summary>
    private static void ForgetRecoveryKeysIfUnneeded(Draft draft)
    {
        bool hasRecoveryKeys = !draft.Secrets.Of(SecretStore.Monitors).IsEmpty;
        if (hasRecoveryKeys && !draft.Secrets.GetOsdsWithOldKeys(draft.Map).Any())
        {
            draft.Secrets = draft.Secrets.Without(SecretStore.Monitors);
        }
    }

    private static bool IsFull(SecretStore secrets, string owner, bool isOsd)
    {
        int owned = secrets.Of(owner).Count;
        if (isOsd)
        {
            return owned >= MaxPerOsd;
        }

        return owned >= MaxPerClient || secrets.CountClientSecrets() >= MaxOfAllClients;
    }

    [GeneratedRegex(@"^[A-Za-z0-9._/-]{1,100}\z")]
    private static partial Regex NamePattern();
}
