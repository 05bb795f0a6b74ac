using System.Collections.Concurrent;
using System.Security.Cryptography;
using Cairn.Admin;
using Cairn.Admin.Encryption;
using Cairn.Buckets.Catalog;

namespace Cairn.S3.Hosting;

/// <summary>The keys of SSE-S3. They are secrets in the monitors, so that no OSD has both a key and the data.</summary>
internal sealed class MasterKeys(SecretAdmin secrets, S3Catalog catalog) : IDisposable
{
    private readonly ConcurrentDictionary<string, byte[]> _keys = new();
    private readonly SemaphoreSlim _creation = new(1);
    private string? _created;

    public async Task<byte[]> GetAsync(string name, CancellationToken token) =>
        _keys.TryGetValue(name, out byte[]? key) ? key : _keys[name] = await secrets.GetAsync(name, token);

    /// <summary>Drops the keys that the monitors have lost, because no other gateway could read what is encrypted with them.</summary>
    public async Task RefreshAsync(CancellationToken token)
    {
        string[] cached = [.. _keys.Keys];
        foreach (string lost in cached.Length == 0 ? [] : cached.Except(await secrets.ListAsync(token)))
        {
            _keys.TryRemove(lost, out _);
        }
    }

    /// <summary>Returns the name of the key for new objects, and creates one if there is none or it has been lost.</summary>
    public async Task<string> GetCurrentAsync(S3CatalogView view, CancellationToken token)
    {
        string current = (await view.GetSettingsAsync(token)).MasterKey;
        if (_keys.ContainsKey(current))
        {
            return current;
        }

        await _creation.WaitAsync(token);
        try
        {
            if ((await secrets.ListAsync(token)).Contains(current))
            {
                return current;
            }

            SettingsRecord latest = await (await catalog.GetViewAsync()).GetSettingsAsync(token);
            return latest.MasterKey != current && latest.MasterKey != "" ? latest.MasterKey : await ReplaceAsync(latest.MasterKey, token);
        }
        catch (AdminException e) when (!e.IsTransient && !e.IsCancellation)
        {
            throw new S3Exception(InvalidRequest, $"SSE-S3 is not available, because the monitors refuse to store its key: {e.Message}");
        }
        finally
        {
            _creation.Release();
        }
    }

    public void Dispose() => _creation.Dispose();

    private async Task<string> ReplaceAsync(string old, CancellationToken token)
    {
        // Each gateway uses a name of its own, so none can overwrite a key that is in use. The catalog decides which one wins.
        if (_created is null || !(await secrets.ListAsync(token)).Contains(_created))
        {
            await secrets.PutAsync(_created = $"sse-s3/{Guid.NewGuid():N}", RandomNumberGenerator.GetBytes(32), token);
        }

        return (await catalog.ConfigureAsync(s => s.MasterKey = s.MasterKey == old ? _created : s.MasterKey, token)).MasterKey;
    }
}
