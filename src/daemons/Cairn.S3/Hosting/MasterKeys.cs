using System.Collections.Concurrent;
using System.Security.Cryptography;
using Cairn.Admin;
using Cairn.Admin.Encryption;
using Cairn.Buckets.Catalog;
using Cairn.Common;

namespace Cairn.S3.Hosting;

/// <summary>The keys of SSE-S3. They are secrets in the monitors, so that no OSD has both a key and the data.</summary>
internal sealed class MasterKeys(Func<CairnAdmin> connect, S3Catalog catalog) : IDisposable
{
    private readonly ConcurrentDictionary<string, byte[]> _keys = new();
    private readonly SemaphoreSlim _connection = new(1);
    private string? _created;

    public async Task<byte[]> GetAsync(string name, CancellationToken token) =>
        _keys.GetValueOrDefault(name)
        ?? await RunAsync(
            async secrets => _keys.GetValueOrDefault(name) ?? (_keys[name] = await secrets.GetAsync(name, token)),
            token
        );

    /// <summary>
    /// Drops the keys that the monitors have lost, because no other gateway could read what is encrypted with them.
    /// </summary>
    public async Task RefreshAsync(SecretAdmin secrets, CancellationToken token)
    {
        string[] cached = [.. _keys.Keys];
        foreach (string lost in cached.Length == 0 ? [] : cached.Except(await secrets.ListAsync(token)))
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
            return (await view.GetSettingsAsync(token)).MasterKey is var name && _keys.ContainsKey(name)
                ? name
                : await RunAsync(secrets => FindOrCreateAsync(secrets, token), token);
        }
        catch (AdminException e)
            when (!e.IsTransient
                && !e.IsCancellation
                && e.Reason is not (ErrorCode.PermissionDenied or ErrorCode.CertificateRejected)
            )
        {
            throw new S3Exception(
                InvalidRequest,
                $"SSE-S3 is not available, because the monitors refuse to store its key: {e.Message}"
            );
        }
    }

    public void Dispose() => _connection.Dispose();

    private async Task<string> FindOrCreateAsync(SecretAdmin secrets, CancellationToken token)
    {
        // In this order, because another gateway stores its key before it names it in the catalog.
        string current = (await (await catalog.GetViewAsync()).GetSettingsAsync(token)).MasterKey;
        IReadOnlyList<string> stored = _keys.ContainsKey(current) ? [current] : await secrets.ListAsync(token);
        if (!stored.Contains(current))
        {
            // Each gateway uses a name of its own, so none can overwrite a key that is in use. The catalog decides
            // which one wins.
            if (_created is null || !stored.Contains(_created))
            {
                await secrets.PutAsync(
                    _created = $"sse-s3/{Guid.NewGuid():N}",
                    RandomNumberGenerator.GetBytes(32),
                    token
                );
            }

            current = (
                await catalog.ConfigureAsync(s => s.MasterKey = s.MasterKey == current ? _created : s.MasterKey, token)
            ).MasterKey;
        }

        _keys[current] = _keys.GetValueOrDefault(current) ?? await secrets.GetAsync(current, token);
        return current;
    }

    private async Task<T> RunAsync<T>(Func<SecretAdmin, Task<T>> work, CancellationToken token)
    {
        await _connection.WaitAsync(token);
        try
        {
            await using CairnAdmin admin = connect();
            return await work(admin.Secrets);
        }
        finally
        {
            _connection.Release();
        }
    }
}
