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

    public ClientPermissions Get(Credential credential) => _capsByCredential.GetOrAdd(credential, CreatePermissions);

    private static ClientPermissions CreatePermissions(Credential credential)
    {
        // A credential with a user belongs to a gateway that acts on behalf of that user.
        string entity = $"{credential.User ?? credential.Name}";
        string? gateway = credential.User is null ? null : $"{credential.Name}";
        return new ClientPermissions(entity, credential.Generation, credential.KeyId, gateway);
    }
}
