using System.Buffers.Text;
using System.Security.Cryptography;
using System.Text.Json.Nodes;
using Cairn.Linux;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Cairn.Store;
using Cairn.Store.Tools;
using Google.Protobuf;

namespace Cairn.Osd.Encryption;

/// <summary>Manages the key that unlocks an OSD's LUKS devices.</summary>
/// <remarks>
/// Each key exists twice: as a secret in the monitors, and sealed for the recovery key in a token of each LUKS header.
/// Both copies are written before the key gets a keyslot, and removed after it has lost it. Whenever the power fails,
/// either the monitors or the recovery key alone can therefore unlock the devices.
/// </remarks>
/// <param name="devices">The data device, and the DB device if there is one.</param>
internal sealed class DiskKeyManager(StoreIdentity owner, IReadOnlyList<LuksDevice> devices, IDiskKeyStore store)
{
    private const string TokenType = "cairn-recovery";
    private const int KeyDigits = 64;

    private string Name => $"osd.{owner.OsdId}";

    /// <summary>Creates the first key, and formats the devices with it, regardless of their contents.</summary>
    public async Task FormatAsync(EncryptionPolicy policy, CancellationToken token)
    {
        Secret key = await CreateKeyAsync(policy, token);
        foreach ((int index, LuksDevice device) in devices.Index())
        {
            string[] labelOptions = LuksLabel.GetFormatOptions(owner, isFast: index > 0);
            await device.FormatAsync(key.Value.Memory, [.. LuksDevice.RandomKeyOptions, .. labelOptions], token);
            await AddTokenAsync(device, key, policy, token);
        }
    }

    /// <summary>Fetches the keys. Any that the monitors have lost, but can unseal, are stored there again.</summary>
    public async Task<Secret[]> FetchKeysAsync(CancellationToken token)
    {
        GetSecretsReply storedReply = await store.GetAsync(sealedKeys: [], token);
        Secret[] stored = [.. storedReply.Secrets];

        List<KeyToken> keyTokens = await ReadTokensAsync(token);
        ByteString[] lost = [.. keyTokens.Where(IsLost).Select(static keyToken => keyToken.Sealed).Distinct()];
        if (lost.Length == 0)
        {
            return stored;
        }

        GetSecretsReply unsealReply = await store.GetAsync(lost, token);
        Secret[] unsealed = [.. unsealReply.Unsealed];
        await StoreKeysAsync(unsealed, token);
        return [.. stored, .. unsealed];

        bool IsLost(KeyToken keyToken) => !stored.Any(key => key.Name == keyToken.Name);
    }

    /// <summary>Reads the keys from the headers, without the monitors.</summary>
    public async Task<Secret[]> UnsealKeysAsync(RecoveryKey recoveryKey, CancellationToken token)
    {
        List<KeyToken> keyTokens = await ReadTokensAsync(token);
        List<Secret> keys = [];
        foreach (KeyToken keyToken in keyTokens)
        {
            Secret? key = recoveryKey.TryUnseal(keyToken.Sealed);
            if (key is not null && !keys.Contains(key))
            {
                keys.Add(key);
            }
        }

        return [.. keys];
    }

    public async Task StoreKeysAsync(IEnumerable<Secret> keys, CancellationToken token)
    {
        foreach (Secret key in keys)
        {
            await store.ApplyAsync(new Command { SecretPut = key }, token);
        }
    }

    /// <summary>Returns a key that unlocks the device.</summary>
    /// <exception cref="OsdStartException">None of them does.</exception>
    public async Task<Secret> FindKeyAsync(LuksDevice device, Secret[] keys, CancellationToken token)
    {
        List<Secret> working = await WhereAsync(keys, key => device.TestAsync(key.Value.Memory, slot: null, token));
        if (working.Count == 0)
        {
            throw new OsdStartException(
                ErrorCode.WrongKey,
                $"no key was found that unlocks {device.Path}; "
                    + $"run 'cairn-osd unlock --id {owner.OsdId} --recovery-key FILE' with the "
                    + $"recovery key that was current when {Name} last ran"
            );
        }

        return working[0];
    }

    /// <summary>
    /// Makes one step of a disk key rotation, toward the policy's epoch (key generation). A rotation stores a new key
    /// in the monitors, switches each disk's encryption header to it, and removes the old keys. The step follows from
    /// the current state, so an interrupted rotation resumes.
    /// </summary>
    /// <returns>True if a change was made, or false if nothing is left to do for this policy.</returns>
    public async Task<bool> AdvanceRotationAsync(EncryptionPolicy policy, CancellationToken token)
    {
        Secret[] keys = await FetchKeysAsync(token);
        if (keys.Any(key => GetEpoch(key) > policy.KeyEpoch))
        {
            return false; // The caller's map is outdated.
        }

        // A rotation in progress is finished first, even if the policy already asks for a later key, because a header
        // has room for only 14 tokens (sealed copies of keys). That is why the step that starts one comes last.
        Secret newestKey = keys.MaxBy(GetEpoch)!;
        bool hasChangedHeader = await AdvanceFirstUnfinishedHeaderAsync(keys, newestKey, policy, token);
        if (hasChangedHeader)
        {
            return true;
        }

        // Every header now has only the newest key, so the monitors no longer need the others.
        Secret? oldKey = Array.Find(keys, key => key.Name != newestKey.Name);
        if (oldKey is not null)
        {
            await RemoveStoredKeyAsync(oldKey, token);
            return true;
        }

        // The previous rotation is complete. Storing a key for the policy's epoch starts the next one.
        if (newestKey.Name != GetKeyName(policy))
        {
            await CreateKeyAsync(policy, token);
            return true;
        }

        return false;
    }

    private async Task RemoveStoredKeyAsync(Secret key, CancellationToken token)
    {
        var removal = new Secret { Owner = Name, Name = key.Name };
        await store.ApplyAsync(new Command { SecretRemove = removal }, token);
    }

    /// <summary>
    /// Makes one change to the first disk encryption header that does not have only the wanted key yet: adds the wanted
    /// key, or removes another one.
    /// </summary>
    /// <returns>False if no header needs a change.</returns>
    private async Task<bool> AdvanceFirstUnfinishedHeaderAsync(
        Secret[] keys,
        Secret wanted,
        EncryptionPolicy policy,
        CancellationToken token
    )
    {
        // FindKeyAsync throws if no key unlocks a device, which stops the rotation before it stores a new key. A new
        // key would make the monitors take an OSD that cannot be unlocked for a healthy one.
        Secret[] workingKeys = await Task.WhenAll(devices.Select(device => FindKeyAsync(device, keys, token)));

        foreach ((LuksDevice device, Secret workingKey) in devices.Zip(workingKeys))
        {
            bool hasChanged = await AdvanceHeaderAsync(device, workingKey, wanted, policy, token);
            if (hasChanged)
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>
    /// Makes the next change to a device's LUKS header. Each key has a keyslot, which lets it unlock the device, and a
    /// token, which holds a sealed copy for recovery. The wanted key gets both before the other keys lose theirs.
    /// </summary>
    /// <param name="workingKey">A key that unlocks the device now, which is needed to add another.</param>
    /// <returns>False if the header already has only the wanted key.</returns>
    private static async Task<bool> AdvanceHeaderAsync(
        LuksDevice device,
        Secret workingKey,
        Secret wanted,
        EncryptionPolicy policy,
        CancellationToken cancellationToken
    )
    {
        (int[] slots, (int Id, JsonNode Json)[] headerTokens) = await device.ReadHeaderAsync(cancellationToken);
        List<KeyToken> keyTokens = ParseTokens(headerTokens);

        // A keyslot does not name its key, so the wanted key is tried on each one.
        List<int> wantedSlots = await WhereAsync(slots, slot =>
            device.TestAsync(wanted.Value.Memory, slot, cancellationToken)
        );

        bool hasWantedToken = keyTokens.Exists(keyToken => keyToken.Name == wanted.Name);
        if (!hasWantedToken)
        {
            await AddTokenAsync(device, wanted, policy, cancellationToken);
            return true;
        }

        if (wantedSlots.Count == 0)
        {
            await device.AddKeyAsync(workingKey.Value.Memory, wanted.Value.Memory, cancellationToken);
            return true;
        }

        int[] oldSlots = [.. slots.Except(wantedSlots)];
        if (oldSlots.Length > 0)
        {
            await device.KillSlotAsync(oldSlots[0], wanted.Value.Memory, cancellationToken);
            return true;
        }

        KeyToken? oldToken = keyTokens.Find(keyToken => keyToken.Name != wanted.Name);
        if (oldToken is not null)
        {
            await device.RemoveTokenAsync(oldToken.Id, cancellationToken);
            return true;
        }

        return false;
    }

    /// <summary>Tests all items concurrently, and returns those that pass, in their original order.</summary>
    private static async Task<List<T>> WhereAsync<T>(T[] items, Func<T, Task<bool>> test)
    {
        bool[] hasPassed = await Task.WhenAll(items.Select(test));
        return [.. items.Where((_, index) => hasPassed[index])];
    }

    /// <summary>Returns the epoch of a key, or null if the secret is not a disk key.</summary>
    private static uint? GetEpoch(Secret key) => DiskKeyName.Parse(key.Name)?.Epoch;

    private string GetKeyName(EncryptionPolicy policy) => $"{new DiskKeyName(owner.OsdUuid, policy.KeyEpoch)}";

    /// <summary>Generates the key of the policy's epoch, and stores it in the monitors.</summary>
    private async Task<Secret> CreateKeyAsync(EncryptionPolicy policy, CancellationToken token)
    {
        Secret key = new()
        {
            Owner = Name,
            Name = GetKeyName(policy),
            Value = ByteString.CopyFromUtf8(RandomNumberGenerator.GetHexString(KeyDigits)),
        };
        await StoreKeysAsync([key], token);
        return key;
    }

    /// <summary>Seals a key for the recovery key, and stores it in a token of the device's header.</summary>
    private static async Task AddTokenAsync(
        LuksDevice device,
        Secret key,
        EncryptionPolicy policy,
        CancellationToken token
    )
    {
        using RecoveryKey recoveryKey = RecoveryKey.FromPublicKey(policy.RecoveryKey)!;
        JsonObject json = new()
        {
            ["type"] = TokenType,
            ["keyslots"] = new JsonArray(),
            ["name"] = key.Name,
            ["sealed"] = recoveryKey.Seal(key).ToBase64(),
        };
        await device.AddTokenAsync(json, token);
    }

    /// <summary>Reads the sealed keys from the headers of all devices.</summary>
    private async Task<List<KeyToken>> ReadTokensAsync(CancellationToken token)
    {
        var headers = await Task.WhenAll(devices.Select(device => device.ReadHeaderAsync(token)));
        return [.. headers.SelectMany(static header => ParseTokens(header.Tokens))];
    }

    /// <summary>
    /// Returns the tokens that contain a sealed key. Tokens of other types, and malformed ones, are skipped.
    /// </summary>
    private static List<KeyToken> ParseTokens((int Id, JsonNode Json)[] tokens)
    {
        List<KeyToken> keyTokens = [];
        foreach ((int id, JsonNode json) in tokens)
        {
            string type = $"{json["type"]}";
            if (type != TokenType)
            {
                continue;
            }

            string sealedKey = $"{json["sealed"]}";
            if (Base64.IsValid(sealedKey))
            {
                string name = $"{json["name"]}";
                keyTokens.Add(new KeyToken(id, name, ByteString.FromBase64(sealedKey)));
            }
        }

        return keyTokens;
    }

    /// <summary>A token in a LUKS header that contains a key sealed for the recovery key.</summary>
    private sealed record KeyToken(int Id, string Name, ByteString Sealed);
}
