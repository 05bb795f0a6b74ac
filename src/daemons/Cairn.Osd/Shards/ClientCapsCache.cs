using System.Collections.Concurrent;
using Cairn.Maps.Auth;
using Cairn.Security;

namespace Cairn.Osd.Shards;

/// <summary>
/// Caches the capabilities of each entity that has sent a request. Its size is bounded by the number of certificates
/// and clients.
/// </summary>
internal sealed class ClientCapsCache
{
    private readonly ConcurrentDictionary<Credential, ClientPermissions> _capsByCredential = new();

    public ClientPermissions Get(Credential credential) =>
        _capsByCredential.GetOrAdd(credential, static h => new ClientPermissions(
            $"{h.User ?? h.Name}",
            h.Generation,
            h.KeyId,
            h.User is null ? null : $"{h.Name}"
        ));
}
