using System.Collections.Concurrent;
using Cairn.Maps.Auth;
using Cairn.Security;

namespace Cairn.Osd.Shards;

/// <summary>
/// The rights of each entity that has sent something, found once for all of its requests. There can't be more of them than certificates
/// were issued.
/// </summary>
internal sealed class ClientDirectory
{
    private readonly ConcurrentDictionary<Credential, ClientRights> _rights = new();

    public ClientRights Of(Credential holder) => _rights.GetOrAdd(holder, static h => new ClientRights(h.Name.ToString(), h.Generation));
}
