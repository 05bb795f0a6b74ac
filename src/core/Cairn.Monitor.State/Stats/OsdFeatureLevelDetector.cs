using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Stats;

/// <summary>Finds OSDs whose feature level differs from the recorded one, as it may after a monitor recovery.</summary>
public static class OsdFeatureLevelDetector
{
    public static ImmutableArray<OsdFeatureLevel> FindChanges(MonitorState state, OsdMap map, ClusterStats stats) =>
        [
            .. stats
                .Osds.Where(o =>
                    map.GetOsd(new OsdId(o.Osd)) is { Up: true } osd
                    && osd.UpFrom.Value == o.UpFrom
                    && state.GetOsdRecord(new OsdId(o.Osd)).FeatureLevel != o.FeatureLevel
                )
                .Select(static o => new OsdFeatureLevel
                {
                    Osd = o.Osd,
                    UpFrom = o.UpFrom,
                    FeatureLevel = o.FeatureLevel,
                }),
        ];

    /// <summary>
    /// Returns the change that enables the features of the data path, once the last daemon has been upgraded.
    /// </summary>
    public static Change? FindRequiredLevel(MonitorState state, OsdMap map) =>
        state.ActiveFeatureLevel > map.RequiredOsdLevel && CanRequire(map, state.GetOsdRecord, state.ActiveFeatureLevel)
            ? new Change { RequireOsdLevel = state.ActiveFeatureLevel }
            : null;

    /// <summary>An OSD that has never booted has no data, and does not count.</summary>
    internal static bool CanRequire(OsdMap map, Func<OsdId, OsdRecord> getRecord, uint level) =>
        map.Revocations.RequiredOsdLevel < level
        && Enumerable
            .Range(0, map.Osds.Length)
            .Where(id => map.Osds[id] is { Destroyed: false } osd && osd.UpFrom >= osd.CreatedIn)
            .Select(id => getRecord(new OsdId(id)).FeatureLevel)
            .DefaultIfEmpty()
            .Min() >= level;
}
