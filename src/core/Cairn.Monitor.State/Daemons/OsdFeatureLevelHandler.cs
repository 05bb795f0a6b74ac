using Cairn.Maps;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Daemons;

/// <summary>Records the feature levels that OSDs report, and raises the level that is required of them.</summary>
internal static class OsdFeatureLevelHandler
{
    public static ChangeResult Apply(Draft draft, OsdFeatureLevel report)
    {
        OsdId osd = new(report.Osd);
        OsdState? state = draft.Map.GetOsd(osd);
        if (state is not { Up: true } || state.UpFrom.Value != report.UpFrom)
        {
            return ChangeResult.Refused(
                ErrorCode.OsdDown,
                $"{osd} is down or has restarted since it sent this request"
            );
        }

        draft.SetOsdRecord(osd, draft.GetOsdRecord(osd) with { FeatureLevel = report.FeatureLevel });
        return ChangeResult.Ok();
    }

    public static ChangeResult Require(Draft draft, uint level)
    {
        if (!OsdFeatureLevelDetector.CanRequire(draft.Map, draft.GetOsdRecord, level))
        {
            return ChangeResult.Refused(ErrorCode.UpgradeRequired, $"not all OSDs support feature level {level}");
        }

        draft.Map = draft.Map with { Revocations = draft.Map.Revocations with { RequiredOsdLevel = level } };
        return ChangeResult.Ok();
    }
}
