using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Stats;

/// <summary>
/// Finds OSDs whose feature level differs from the recorded one, because they booted while the cluster was at an older level.
/// </summary>
public static class OsdFeatureLevelDetector
{
    public static ImmutableArray<OsdFeatureLevel> FindChanges(MonitorState state, OsdMap map, ClusterStats stats) =>
        state.ActiveFeatureLevel < FeatureGates.LinearHistory
        ? []
        : [.. stats.Osds
            .Where(o => map.GetOsd(new OsdId(o.Osd)) is { Up: true } osd && osd.UpFrom.Value == o.UpFrom
                && state.GetOsdRecord(new OsdId(o.Osd)).FeatureLevel != o.FeatureLevel)
            .Select(static o => new OsdFeatureLevel { Osd = o.Osd, UpFrom = o.UpFrom, FeatureLevel = o.FeatureLevel })];
}
