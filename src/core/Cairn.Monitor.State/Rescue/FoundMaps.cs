using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.History;

namespace Cairn.Monitor.State.Rescue;

/// <summary>The newest map that an OSD has, after some of those that led to it.</summary>
/// <param name="Where">"osd.3", for messages.</param>
/// <param name="Maps">There is at least one, and their epochs ascend without gaps.</param>
public sealed record FoundMaps(string Where, ImmutableArray<OsdMap> Maps)
{
    public OsdMap Oldest => Maps[0];

    public OsdMap Newest => Maps[^1];

    /// <summary>Whether the newest map descends from another, or is that one.</summary>
    /// <returns>Also true if there is no way to tell, because the other map is older than all that is known of these.</returns>
    public bool Include(MapPoint map)
    {
        if (map.Epoch >= Oldest.Epoch)
        {
            return map.Epoch <= Newest.Epoch && Maps[(int)(map.Epoch.Value - Oldest.Epoch.Value)].Digest == map.Digest;
        }

        ulong known = map.Epoch.Next == Oldest.Epoch ? Oldest.Parent : map.Epoch == Oldest.MilestoneEpoch ? Oldest.Milestone : 0;
        return known == 0 || known == map.Digest;
    }
}
