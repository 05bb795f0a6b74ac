using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Daemons;

/// <summary>Marks an OSD down, after its peers or the OSD itself have reported it.</summary>
internal static class DownHandler
{
    public static ChangeResult Apply(Draft draft, OsdMarkDown change)
    {
        OsdId osd = new(change.Osd);
        if (draft.OsdOf(osd) is not { Up: true } state || state.UpFrom.Value != change.UpFrom || state.UpFrom == draft.Next)
        {
            return ChangeResult.Ok($"{osd} is down already, or of a later incarnation");
        }

        MarkDown(draft, osd, state, change.Cause, change.Reason);
        return ChangeResult.Ok($"{osd} marked down");
    }

    public static void MarkDown(Draft draft, OsdId osd, OsdState state, DownCause cause, string reason)
    {
        draft.SetOsd(osd, state with { Up = false, DownAt = draft.Next });
        OsdRecord record = draft.RecordOf(osd) with { DownSinceUnixMs = draft.ClockMs };
        draft.SetRecord(osd, cause == DownCause.Unresponsive ? Damp(draft, record) : record);
        draft.Explain(osd, reason);
    }

    /// <summary>
    /// Each time an OSD stops answering within the period beyond the allowed number doubles the time that its next boot has to wait.
    /// </summary>
    /// <remarks>
    /// Each flap makes every PG on the OSD peer again. Crashes and stops don't count, since a process that restarts reports that itself.
    /// The idea is from Ceph's <c>osd_max_markdown_count</c> and its laggy estimates.
    /// </remarks>
    private static OsdRecord Damp(Draft draft, OsdRecord record)
    {
        const int DoublingsMax = 5;
        Limits limits = draft.Limits;
        long oldest = draft.ClockMs - (long)limits.FlapPeriodMs;
        ImmutableArray<long> downs = record.FlapDownsUnixMs.RemoveAll(at => at < oldest).Add(draft.ClockMs);
        int excess = downs.Length - (int)limits.FlapDownsMax;
        return record with
        {
            FlapDownsUnixMs = downs,
            HoldUntilUnixMs = limits.FlapDownsMax > 0 && excess > 0
                ? draft.ClockMs + ((long)limits.FlapHoldMs << Math.Min(excess - 1, DoublingsMax))
                : 0,
        };
    }
}
