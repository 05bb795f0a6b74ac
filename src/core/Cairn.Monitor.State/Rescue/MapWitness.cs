using Cairn.Maps;

namespace Cairn.Monitor.State.Rescue;

/// <summary>A source of a monitor recovery, with its newest map.</summary>
/// <param name="Name">The name of an OSD, such as "osd.3", or the path of a file.</param>
/// <param name="Map">Witnesses with the same map should share one instance, which is then examined only once.</param>
/// <param name="Key">The key with which a running OSD has authenticated, or null for a store or a file.</param>
public sealed record MapWitness(string Name, OsdMap Map, (uint Generation, ulong KeyId)? Key = null)
{
    public bool IsRevokedBy(OsdMap map) =>
        Key is { } key && map.Revocations.GetRevocationMessage(Name, key.Generation, key.KeyId, map.Epoch) is not null;
}
