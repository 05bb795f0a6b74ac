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

    /// <summary>Returns the name of the key for new objects, and creates the first one.</summary>
    public async Task<string> GetCurrentAsync(S3CatalogView view, CancellationToken token)
    {
        if ((await view.GetSettingsAsync(token)).MasterKey is [_, ..] current)
        {
            return current;
        }

        await _creation.WaitAsync(token);
        try
        {
            // Each gateway uses a name of its own, so none can overwrite a key that is in use. The catalog decides which one wins.
            if (_created is null)
            {
                string name = $"sse-s3/{Guid.NewGuid():N}";
                await secrets.PutAsync(name, RandomNumberGenerator.GetBytes(32), token);
                _created = name;
            }

            return (await catalog.ConfigureAsync(
                settings => settings.MasterKey = settings.MasterKey is [_, ..] won ? won : _created, token)).MasterKey;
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
}
