using Cairn.Maps;

namespace Cairn.Client.Objecter;

/// <summary>Decides whether an operation is resent. The decision depends only on the arguments.</summary>
/// <remarks>
/// Within an interval a primary keeps the operations that it has received, so resending would only cost time. In a new
/// interval the old primary drops them, and the new one does not have them.
/// </remarks>
internal static class ResendPolicy
{
    /// <summary>Decides whether to resend an operation after a new map has arrived.</summary>
    /// <remarks>An interval is a period in which the same OSDs serve the operation's placement group (PG).</remarks>
    /// <param name="before">Its target in the previous map, or null if it had none.</param>
    /// <param name="now">Its target in the new map.</param>
    /// <param name="isGap">
    /// Whether maps between the two were skipped, so that the PG may have gone through intervals that neither shows.
    /// </param>
    /// <param name="epoch">The epoch of the new map.</param>
    public static bool ShouldResend(PendingOp op, PgTarget? before, PgTarget now, bool isGap, Epoch epoch)
    {
        // No OSD has queued the operation, and the new map may allow one to serve it.
        if (op.State is OpState.WaitingForMap or OpState.Held)
        {
            return true;
        }

        // The operation has no OSD, or its OSD has gone down or restarted.
        if (op.Session is null || op.Session.IsRetired)
        {
            return true;
        }

        // A primary drops its queued operations when the PG enters a new interval.
        bool mayBeNewInterval = isGap || before is null || !now.IsSameIntervalAs(before);
        if (mayBeNewInterval)
        {
            return true;
        }

        // Within an interval, only an operation that is or may be dropped is resent, and only with a newer map.
        bool mayBeDropped = CanResendDroppedOp(op, epoch) || IsReadBehindResentOp(op, epoch);
        return mayBeDropped && epoch > op.SentEpoch;
    }

    /// <summary>
    /// Whether a read depends on a write, and the operation before it has just been resent with this map. The OSD may
    /// have dropped the read as well, and a new write could overtake it before the client has learned that.
    /// </summary>
    private static bool IsReadBehindResentOp(PendingOp op, Epoch epoch)
    {
        if (op.IsWrite || op.WaitsForClients || op.Predecessor == 0)
        {
            return false;
        }

        PendingOp? earlier = op.Previous;
        while (earlier is { WaitsForClients: true })
        {
            earlier = earlier.Previous;
        }

        return earlier is not null && earlier.SentEpoch == epoch;
    }

    /// <summary>Whether an OSD dropped the operation, and we have since caught up with that OSD's map.</summary>
    public static bool CanResendDroppedOp(PendingOp op, Epoch epoch) =>
        op.State == OpState.Dropped && epoch >= op.DroppedEpoch;
}
