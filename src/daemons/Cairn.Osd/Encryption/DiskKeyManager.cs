using System.Security.Cryptography;
using System.Text.Json.Nodes;
using Cairn.Linux;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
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
            await device.FormatAsync(
                key.Value.Memory,
                [.. LuksDevice.RandomKeyOptions, .. LuksLabel.GetFormatOptions(owner, index > 0)],
                token
            );
            await AddTokenAsync(device, key, policy, token);
        }
    }

    /// <summary>Fetches the keys. Any that the monitors have lost, but can unseal, are stored there again.</summary>
    public async Task<Secret[]> FetchKeysAsync(CancellationToken token)
    {
        Secret[] stored = [.. (await store.GetAsync([], token)).Secrets];
        ByteString[] lost =
        [
            .. (await ReadTokensAsync(token))
                .Where(t => !stored.Any(key => key.Name == t.Name))
                .Select(static t => t.Sealed)
                .Distinct(),
        ];
        Secret[] unsealed = lost is [] ? [] : [.. (await store.GetAsync(lost, token)).Unsealed];
        await StoreKeysAsync(unsealed, token);
        return [.. stored, .. unsealed];
    }

    /// <summary>Reads the keys from the headers, without the monitors.</summary>
    public async Task<Secret[]> UnsealKeysAsync(RecoveryKey recoveryKey, CancellationToken token) =>
        [.. (await ReadTokensAsync(token)).Select(t => recoveryKey.TryUnseal(t.Sealed)).OfType<Secret>().Distinct()];

    public async Task StoreKeysAsync(IEnumerable<Secret> keys, CancellationToken token)
    {
        foreach (Secret key in keys)
        {
            await store.ApplyAsync(new Command { SecretPut = key }, token);
        }
    }

    /// <summary>Returns a key that unlocks the device.</summary>
    /// <exception cref="OsdStartException">None of them does.</exception>
    public async Task<Secret> FindKeyAsync(LuksDevice device, Secret[] keys, CancellationToken token) =>
        await WhereAsync(keys, key => device.TestAsync(key.Value.Memory, null, token)) is [var found, ..]
            ? found
            : throw new OsdStartException(
                ErrorCode.WrongKey,
                $"no key was found that unlocks {device.Path}; run 'cairn-osd unlock --id {owner.OsdId} --recovery-key FILE' with the "
                    + $"recovery key that was current when {Name} last ran"
            );

    /// <summary>
    /// Makes one change toward the state in which the key of the policy's epoch is the only one. The next change
    /// follows from the headers and the monitors alone, so an interrupted rotation resumes.
    /// </summary>
    /// <returns>False if nothing is left to do for this policy.</returns>
    public async Task<bool> AdvanceRotationAsync(EncryptionPolicy policy, CancellationToken token)
    {
        Secret[] keys = await FetchKeysAsync(token);
        if (keys.Any(k => DiskKeyName.Parse(k.Name)?.Epoch > policy.KeyEpoch))
        {
            return false; // The caller's map is outdated.
        }

        // This fails before a new key is stored, which would make the monitors take an OSD that cannot be unlocked for
        // a healthy one.
        Secret[] working = await Task.WhenAll(devices.Select(device => FindKeyAsync(device, keys, token)));

        // A rotation is finished before the next one starts, because a header has room for only 14 tokens.
        Secret wanted = keys.MaxBy(static k => DiskKeyName.Parse(k.Name)?.Epoch)!;
        foreach ((LuksDevice device, Secret existing) in devices.Zip(working))
        {
            if (await ChooseStepAsync(device, existing, wanted, policy, token) is { } step)
            {
                await step();
                return true;
            }
        }

        if (Array.Find(keys, k => k.Name != wanted.Name) is { } old)
        {
            await store.ApplyAsync(
                new Command
                {
                    SecretRemove = new Secret { Owner = Name, Name = old.Name },
                },
                token
            );
            return true;
        }

        bool isOutdated = wanted.Name != GetKeyName(policy);
        await (isOutdated ? CreateKeyAsync(policy, token) : Task.CompletedTask);
        return isOutdated;
    }

    /// <returns>The next change to the device's header, or null if it has only the wanted key.</returns>
    private static async Task<Func<Task>?> ChooseStepAsync(
        LuksDevice device,
        Secret existing,
        Secret wanted,
        EncryptionPolicy policy,
        CancellationToken token
    )
    {
        (int[] slots, (int, JsonNode)[] json) = await device.ReadHeaderAsync(token);
        KeyToken[] tokens = ParseTokens(json);
        List<int> own = await WhereAsync(slots, slot => device.TestAsync(wanted.Value.Memory, slot, token));
        return !tokens.Any(t => t.Name == wanted.Name) ? () => AddTokenAsync(device, wanted, policy, token)
            : own is [] ? () => device.AddKeyAsync(existing.Value.Memory, wanted.Value.Memory, token)
            : slots.Except(own).ToArray() is [var other, ..]
                ? () => device.KillSlotAsync(other, wanted.Value.Memory, token)
            : Array.Find(tokens, t => t.Name != wanted.Name) is { } old ? () => device.RemoveTokenAsync(old.Id, token)
            : null;
    }

    private static async Task<List<T>> WhereAsync<T>(T[] items, Func<T, Task<bool>> test) =>
        [
            .. items
                .Zip(await Task.WhenAll(items.Select(test)))
                .Where(static pair => pair.Second)
                .Select(static pair => pair.First),
        ];

    private string GetKeyName(EncryptionPolicy policy) => $"{new DiskKeyName(owner.OsdUuid, policy.KeyEpoch)}";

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

    private async Task<IEnumerable<KeyToken>> ReadTokensAsync(CancellationToken token) =>
        (await Task.WhenAll(devices.Select(device => device.ReadHeaderAsync(token)))).SelectMany(static header =>
            ParseTokens(header.Tokens)
        );

    private static KeyToken[] ParseTokens((int Id, JsonNode Json)[] tokens) =>
        [
            .. from token in tokens
            where $"{token.Json["type"]}" == TokenType && System.Buffers.Text.Base64.IsValid($"{token.Json["sealed"]}")
            select new KeyToken(token.Id, $"{token.Json["name"]}", ByteString.FromBase64($"{token.Json["sealed"]}")),
        ];

    private sealed record KeyToken(int Id, string Name, ByteString Sealed);
}
