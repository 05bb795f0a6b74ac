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
        OsdState? state = draft.GetOsd(osd);
        if (state is not { Up: true } || HasRestarted(draft, state, change))
        {
            return ChangeResult.Ok($"{osd} is already down or has restarted");
        }

        if (change.Witnesses.Count > 0)
        {
            ImmutableArray<OsdId> witnesses = [.. change.Witnesses.Select(static id => new OsdId(id))];
            state = state with { Hold = new OsdHold(witnesses, IsConfirmed: false) };
        }

        MarkDown(draft, osd, state, change.Cause, change.Reason);
        return ChangeResult.Ok($"marked {osd} down");
    }

    public static void MarkDown(Draft draft, OsdId osd, OsdState state, DownCause cause, string reason)
    {
        draft.SetOsd(osd, state with { Up = false, DownAt = draft.NextEpoch });

        OsdRecord record = draft.GetOsdRecord(osd) with { DownSinceUnixMs = draft.ClockMs };
        if (cause == DownCause.Unresponsive)
        {
            record = ApplyFlapDamping(draft, record);
        }

        draft.SetOsdRecord(osd, record);
        draft.SetChangeReason(osd, reason);
    }

    /// <summary>
    /// Whether the OSD is up in a different incarnation from the one that was reported, or has booted in this entry.
    /// </summary>
    private static bool HasRestarted(Draft draft, OsdState state, OsdMarkDown change) =>
        state.UpFrom.Value != change.UpFrom || state.UpFrom == draft.NextEpoch;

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
        long periodStartMs = draft.ClockMs - (long)draft.Limits.FlapPeriodMs;
        ImmutableArray<long> earlierDowns = record.FlapDownsUnixMs.RemoveAll(atMs => atMs < periodStartMs);
        ImmutableArray<long> downs = earlierDowns.Add(draft.ClockMs);
        return record with { FlapDownsUnixMs = downs, BootDelayedUntilUnixMs = GetBootDelayEndMs(draft, downs.Length) };
    }

    /// <summary>Returns when an OSD that was marked down this often may boot again, or 0 if it need not wait.</summary>
    private static long GetBootDelayEndMs(Draft draft, int downCount)
    {
        const int MaxDoublings = 5;
        Limits limits = draft.Limits;
        int excessDowns = downCount - (int)limits.FlapDownsMax;
        bool isDampingEnabled = limits.FlapDownsMax > 0;
        if (!isDampingEnabled || excessDowns <= 0)
        {
            return 0;
        }

        int doublings = Math.Min(excessDowns - 1, MaxDoublings);
        long delayMs = (long)limits.FlapDelayMs << doublings;
        return draft.ClockMs + delayMs;
    }
}
