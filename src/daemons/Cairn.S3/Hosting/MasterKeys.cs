using System.Collections.Concurrent;
using System.Security.Cryptography;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Data;
using Cairn.Control;

namespace Cairn.S3.Hosting;

/// <summary>The keys of SSE-S3. They are secrets in the monitors, so that no OSD has both a key and the data.</summary>
/// <remarks>
/// The catalog names the key for new objects. A gateway stores a new key in the monitors before it names it in the
/// catalog, so a crash in between leaves only a key that nothing uses.
/// </remarks>
internal sealed class MasterKeys(Func<ServiceClient> connect, S3Catalog catalog) : IDisposable
{
    private readonly ConcurrentDictionary<string, byte[]> _keys = new();

    /// <summary>Allows one connection to the monitors at a time, and guards <see cref="_createdName"/>.</summary>
    private readonly SemaphoreSlim _connection = new(1);

    /// <summary>The name of the last key that this gateway has tried to store.</summary>
    private string? _createdName;

    public async Task<byte[]> GetAsync(string name, CancellationToken token)
    {
        if (_keys.TryGetValue(name, out byte[]? key))
        {
            return key;
        }

        return await WithConnectionAsync(secrets => LoadAsync(secrets, name, token), token);
    }

    /// <summary>
    /// Drops the keys that the monitors have lost, because no other gateway could read what is encrypted with them.
    /// </summary>
    public async Task RefreshAsync(SecretAdmin secrets, CancellationToken token)
    {
        string[] cached = [.. _keys.Keys];
        if (cached.Length == 0)
        {
            return;
        }

        IReadOnlyList<string> storedNames = await secrets.ListAsync(token);
        foreach (string lost in cached.Except(storedNames))
        {
            _keys.TryRemove(lost, out _);
        }
    }

    /// <summary>
    /// Returns the name of the key for new objects, and creates one if there is none or it has been lost.
    /// </summary>
    public async Task<string> GetCurrentAsync(S3CatalogView view, CancellationToken token)
    {
        try
        {
            SettingsRecord settings = await view.GetSettingsAsync(token);
            if (_keys.ContainsKey(settings.MasterKey))
            {
                return settings.MasterKey;
            }

            return await WithConnectionAsync(secrets => FindOrCreateAsync(secrets, token), token);
        }
        catch (AdminException e) when (IsRefusalToStore(e))
        {
            throw new S3Exception(
                InvalidRequest,
                $"SSE-S3 is not available, because the monitors refuse to store its key: {e.Message}"
            );
        }
    }

    public void Dispose() => _connection.Dispose();

    private static bool IsRefusalToStore(AdminException e)
    {
        bool isGatewayRejected = e.Reason is ErrorCode.PermissionDenied or ErrorCode.CertificateRejected;
        return !e.IsTransient && !e.IsCancellation && !isGatewayRejected;
    }

    /// <summary>Fetches a key into the cache, unless another request has done that while this one waited.</summary>
    private async Task<byte[]> LoadAsync(SecretAdmin secrets, string name, CancellationToken token)
    {
        if (_keys.TryGetValue(name, out byte[]? cached))
        {
            return cached;
        }

        byte[] key = await secrets.GetAsync(name, token);
        _keys[name] = key;
        return key;
    }

    /// <returns>The name of the current key, which is then in the cache.</returns>
    private async Task<string> FindOrCreateAsync(SecretAdmin secrets, CancellationToken token)
    {
        // The catalog is read before the secrets are listed, because another gateway stores its key before it names it
        // in the catalog.
        S3CatalogView view = await catalog.GetViewAsync();
        SettingsRecord settings = await view.GetSettingsAsync(token);
        string current = settings.MasterKey;
        if (!_keys.ContainsKey(current))
        {
            IReadOnlyList<string> storedNames = await secrets.ListAsync(token);
            if (!storedNames.Contains(current))
            {
                current = await ReplaceAsync(secrets, current, storedNames, token);
            }
        }

        await LoadAsync(secrets, current, token);
        return current;
    }

    /// <summary>
    /// Creates the master key for new objects, when there is none yet or the monitors have lost it. The catalog holds
    /// only the current key's name, which is changed unless another gateway has changed it first.
    /// </summary>
    /// <param name="missingName">The name that the catalog has for the current key, which is not stored.</param>
    /// <param name="storedNames">The names of the secrets that are stored.</param>
    /// <returns>The name of the key that is current afterward.</returns>
    private async Task<string> ReplaceAsync(
        SecretAdmin secrets,
        string missingName,
        IReadOnlyList<string> storedNames,
        CancellationToken token
    )
    {
        // An earlier call may have stored a key and then failed to update the catalog. That key is reused.
        if (_createdName is null || !storedNames.Contains(_createdName))
        {
            // Each gateway uses a name of its own, so none can overwrite a key that is in use.
            _createdName = $"{MasterKeyRules.NamePrefix}{Guid.NewGuid():N}";
            byte[] key = RandomNumberGenerator.GetBytes(MasterKeyRules.KeyBytes);
            await secrets.PutAsync(_createdName, key, token);
        }

        // This is a compare-and-set in the catalog, so if several gateways have created keys, only the first wins.
        SettingsRecord updated = await catalog.ConfigureAsync(
            settings =>
            {
                if (settings.MasterKey == missingName)
                {
                    settings.MasterKey = _createdName;
                }
            },
            token
        );

        // A lockout clears the name in the catalog, and must then get a key that has never been in use.
        if (updated.MasterKey == _createdName)
        {
            _createdName = null;
        }

        return updated.MasterKey;
    }

    /// <summary>Connects to the monitors for one piece of work.</summary>
    private async Task<T> WithConnectionAsync<T>(Func<SecretAdmin, Task<T>> work, CancellationToken token)
    {
        await _connection.WaitAsync(token);
        try
        {
            await using ServiceClient monitors = connect();
            return await work(monitors.Secrets);
        }
        finally
        {
            _connection.Release();
        }
    }
}
