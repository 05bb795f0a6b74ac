using Cairn.Maps;
using Cairn.Maps.History;
using Google.Protobuf;

namespace Cairn.Monitor.State.Rescue;

/// <summary>A source of a monitor recovery.</summary>
/// <param name="Name">The name of an OSD, such as "osd.3", or the path of a file.</param>
/// <param name="Map">Its newest map.</param>
/// <param name="Hashes">The <see cref="MapHashes"/> of that map and of the earlier ones that it has.</param>
/// <param name="Key">The key with which a running OSD has authenticated, or null for a store or a file.</param>
public sealed record MapWitness(
    string Name,
    OsdMap Map,
    IReadOnlyList<ByteString> Hashes,
    (uint Generation, ulong KeyId)? Key = null
)
{
    public bool IsRevokedBy(OsdMap map) =>
        Key is { } key && map.Revocations.GetRevocationMessage(Name, key.Generation, key.KeyId, map.Epoch) is not null;

    /// <summary>Counts the maps that two sources have in common, from their newest back to the first difference.</summary>
    public int CountCommonMaps(MapWitness other)
    {
        if (Map.Version != other.Map.Version)
        {
            return 0;
        }

        return Hashes.Zip(other.Hashes).TakeWhile(static pair => pair.First == pair.Second).Count();
    }
}
