using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Peering;

/// <summary>
/// The state of a non-primary until the primary activates it. It notifies the primary and replies to its queries.
/// </summary>
internal class Stray(PgCore pg) : PeeringState(pg)
{
    /// <summary>
    /// The time between notifies, as a multiple of <see cref="PgOptions.ResendMs"/>. It is long, because a repeated
    /// notify only matters if a message was lost, or if the PG was not clean yet.
    /// </summary>
    private const int ResendsPerNotify = 5;

    private long _notifyAtMs;

    public override void Enter() => Notify();

    public override void OnActMap() => Notify();

    public override void OnTick()
    {
        if (Pg.NowMs >= _notifyAtMs)
        {
            Notify();
        }
    }

    /// <summary>Answers the primary's query for this replica's info, or for its log and missing set.</summary>
    public override void OnQuery(PeerId from, PgQuery message)
    {
        if (from != Pg.Interval.Primary)
        {
            return;
        }

        if (message.Kind == QueryKind.Info)
        {
            Notify();
            return;
        }

        PgInfo info = Pg.BuildInfo();
        LogSegment log = Pg.Log.GetSegmentAfter(message.Since);
        var reply = new PgLogReply(info, log, [.. Pg.Missing.Items])
        {
            Pg = Pg.Id,
            Epoch = Pg.Map.Epoch,
            Pending = Pg.Backend.PendingVersions,
        };
        Pg.Send(from, reply);
    }

    /// <summary>Adopts the primary's log and history. The activation is acknowledged once they are durable.</summary>
    public override void OnActivate(PeerId from, PgActivate message)
    {
        if (from != Pg.Interval.Primary || !Pg.Interval.IsMember(Pg.Whoami))
        {
            return;
        }

        var transaction = new StoreTransaction();
        if (message.StartsBackfill)
        {
            // All objects will be copied to this replica (backfill), so its log is replaced instead of merged, and its
            // totals of objects and bytes restart at zero instead of being copied from the primary.
            Pg.ResetForBackfill(message.Log);
            PgStorage.AddLogRewrite(transaction, Pg.Log, Pg.Missing);
        }
        else
        {
            Pg.MergeLog(message.Log, transaction);
            Pg.CopyAuthoritativeStats(message.Info);
        }

        Pg.MergeHistory(message.Info.History, message.PastIntervals);
        Pg.SetLastEpochStarted(message.Info.LastEpochStarted, message.Info.LastIntervalStarted);

        // The bounds say how long earlier primaries may still serve reads, which this OSD needs if it becomes primary.
        Pg.Lease.MergeBounds(message.Leases);

        var active = new ReplicaActive(Pg, message.Started);
        Pg.TransitionTo(active);
        Pg.Save(transaction, active.OnDurable);
    }

    public override void OnRemove(PeerId from, PgRemove message)
    {
        if (from == Pg.Interval.Primary && !Pg.Interval.IsMember(Pg.Whoami))
        {
            Pg.RemoveSelf("the PG is clean and no longer needs this replica");
        }
    }

    /// <summary>Sends this replica's info to the primary, and schedules the next notify.</summary>
    protected void Notify()
    {
        _notifyAtMs = Pg.NowMs + (ResendsPerNotify * Pg.Options.ResendMs);

        PeerId primary = Pg.Interval.Primary;
        if (!primary.IsValid || primary == Pg.Whoami)
        {
            return;
        }

        var notify = new PgNotify(Pg.BuildInfo(), Pg.PastIntervals, Pg.Lease.GetUnexpiredBounds())
        {
            Pg = Pg.Id,
            Epoch = Pg.Map.Epoch,
        };
        Pg.Send(primary, notify);
    }
}
