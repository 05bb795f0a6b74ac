using System.Collections.Concurrent;
using Cairn.Maps.Auth;
using Cairn.Security;

namespace Cairn.Osd.Shards;

/// <summary>
/// Caches the capabilities of each entity that has sent a request. Its size is bounded by the number of certificates issued.
/// </summary>
internal sealed class ClientCapsCache
{
    private readonly ConcurrentDictionary<Credential, ClientPermissions> _capsByCredential = new();

    public ClientPermissions Get(Credential credential) =>
        _capsByCredential.GetOrAdd(credential, static h => new ClientPermissions(h.Name.ToString(), h.Generation, h.KeyId));
}
