using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Daemons;

/// <summary>Marks an OSD down after its peers, or the OSD itself, have reported it.</summary>
internal static class OsdDownHandler
{
    public static ChangeResult Apply(Draft draft, OsdMarkDown change)
    {
        OsdId osd = new(change.Osd);
        if (
            draft.GetOsd(osd) is not { Up: true } state
            || state.UpFrom.Value != change.UpFrom
            || state.UpFrom == draft.NextEpoch
        )
        {
            return ChangeResult.Ok($"{osd} is already down or has restarted");
        }

        MarkDown(draft, osd, state, change.Cause, change.Reason);
        return ChangeResult.Ok($"marked {osd} down");
    }

    public static void MarkDown(Draft draft, OsdId osd, OsdState state, DownCause cause, string reason)
    {
        draft.SetOsd(osd, state with { Up = false, DownAt = draft.NextEpoch });
        OsdRecord record = draft.GetOsdRecord(osd) with { DownSinceUnixMs = draft.ClockMs };
        draft.SetOsdRecord(osd, cause == DownCause.Unresponsive ? ApplyFlapDamping(draft, record) : record);
        draft.SetChangeReason(osd, reason);
    }

    /// <summary>
    /// Delays the next boot of an OSD that has become unresponsive more often than allowed within the period. Each
    /// further occurrence doubles the delay.
    /// </summary>
    /// <remarks>
    /// Each flap makes every PG on the OSD peer again. Crashes and clean stops are not counted, because a restarting
    /// process reports that itself. Based on Ceph's <c>osd_max_markdown_count</c> and its laggy estimates.
    /// </remarks>
    private static OsdRecord ApplyFlapDamping(Draft draft, OsdRecord record)
    {
        const int MaxDoublings = 5;
        Limits limits = draft.Limits;
        long oldest = draft.ClockMs - (long)limits.FlapPeriodMs;
        ImmutableArray<long> downs = record.FlapDownsUnixMs.RemoveAll(at => at < oldest).Add(draft.ClockMs);
        int excess = downs.Length - (int)limits.FlapDownsMax;
        return record with
        {
            FlapDownsUnixMs = downs,
            BootDelayedUntilUnixMs =
                limits.FlapDownsMax > 0 && excess > 0
                    ? draft.ClockMs + ((long)limits.FlapDelayMs << Math.Min(excess - 1, MaxDoublings))
                    : 0,
        };
    }
}
