using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Stats;

/// <summary>Finds OSDs whose feature level differs from the recorded one, as it may after a monitor recovery.</summary>
public static class OsdFeatureLevelDetector
{
    public static ImmutableArray<OsdFeatureLevel> FindChanges(MonitorState state, OsdMap map, ClusterStats stats)
    {
        var changes = ImmutableArray.CreateBuilder<OsdFeatureLevel>();
        foreach (OsdStat stat in stats.Osds)
        {
            OsdId osd = new(stat.Osd);
            OsdState? osdState = map.GetOsd(osd);
            bool isFromCurrentIncarnation = osdState is { Up: true } && osdState.UpFrom.Value == stat.UpFrom;
            if (isFromCurrentIncarnation && state.GetOsdRecord(osd).FeatureLevel != stat.FeatureLevel)
            {
                changes.Add(
                    new OsdFeatureLevel
                    {
                        Osd = stat.Osd,
                        UpFrom = stat.UpFrom,
                        FeatureLevel = stat.FeatureLevel,
                    }
                );
            }
        }

        return changes.ToImmutable();
    }

    /// <summary>
    /// Returns the change that enables the features of the data path, once the last daemon has been upgraded.
    /// </summary>
    public static Change? FindRequiredLevel(MonitorState state, OsdMap map)
    {
        uint level = state.ActiveFeatureLevel;
        if (level > map.RequiredOsdLevel && CanRequire(map, state.GetOsdRecord, level))
        {
            return new Change { RequireOsdLevel = level };
        }

        return null;
    }

    /// <summary>
    /// Whether the level is higher than the required one, and all OSDs support it. An OSD that has never booted has no
    /// data, and does not count. If no OSD counts, the result is false.
    /// </summary>
    internal static bool CanRequire(OsdMap map, Func<OsdId, OsdRecord> getRecord, uint level)
    {
        if (level <= map.Revocations.RequiredOsdLevel)
        {
            return false;
        }

        List<OsdId> booted = FindBootedOsds(map);
        return booted.Count > 0 && booted.TrueForAll(osd => getRecord(osd).FeatureLevel >= level);
    }

    /// <summary>Returns the OSDs that have been up since they were created, and have not been destroyed.</summary>
    private static List<OsdId> FindBootedOsds(OsdMap map)
    {
        List<OsdId> booted = [];
        for (int id = 0; id < map.Osds.Length; id++)
        {
            OsdState? osd = map.Osds[id];
            if (osd is { Destroyed: false } && osd.UpFrom >= osd.CreatedIn)
            {
                booted.Add(new OsdId(id));
            }
        }

        return booted;
    }
}
