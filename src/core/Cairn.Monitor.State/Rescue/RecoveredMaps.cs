using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.History;

namespace Cairn.Monitor.State.Rescue;

/// <summary>The newest map that an OSD has, preceded by some of its ancestors.</summary>
/// <param name="Source">The source of the maps, such as "osd.3", for messages.</param>
/// <param name="Maps">One or more maps with consecutive epochs, in ascending order.</param>
public sealed record RecoveredMaps(string Source, ImmutableArray<OsdMap> Maps)
{
    public OsdMap Oldest => Maps[0];

    public OsdMap Newest => Maps[^1];

    /// <summary>Whether the newest map is the given map or descends from it.</summary>
    /// <returns>
    /// Also true if this cannot be determined because the given map is older than all known ancestors.
    /// </returns>
    public bool DescendsFrom(MapVersion map)
    {
        if (map.Epoch < Oldest.Epoch)
        {
            ulong digest = FindAncestorDigest(map.Epoch);
            return digest == 0 || digest == map.Digest;
        }

        if (map.Epoch > Newest.Epoch)
        {
            return false;
        }

        int index = (int)(map.Epoch.Value - Oldest.Epoch.Value);
        return Maps[index].Digest == map.Digest;
    }

    /// <summary>Returns the digest that the oldest map records for an earlier epoch, or 0 if it has none.</summary>
    private ulong FindAncestorDigest(Epoch epoch)
    {
        if (epoch.Next == Oldest.Epoch)
        {
            return Oldest.Parent;
        }

        return epoch == Oldest.MilestoneEpoch ? Oldest.Milestone : 0;
    }
}
