using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Backfill;
using Cairn.Pg.Intervals;
using Cairn.Pg.Leases;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Peering;
using Cairn.Pg.Scrub;
using Cairn.Pg.Writes;

namespace Cairn.Pg.RecoveryControl;

/// <summary>
/// Marks the PG clean once it has the full number of complete replicas. Only then are past intervals discarded and
/// strays instructed to remove their copies.
/// </summary>
/// <remarks>
/// Source: Ceph, <c>try_mark_clean</c>. If the up set is too small, an OSD that is out fills the gap, and the PG is
/// active+clean+remapped.
/// </remarks>
internal sealed class CleanStateTracker(
    PgContext pg,
    ReadLease lease,
    WriteReplicator writeReplicator,
    BackfillManager backfills,
    Scrubber scrub
)
{
    /// <returns>Whether the PG has just become clean.</returns>
    public bool TryMarkClean()
    {
        // Becoming clean discards the past intervals and their leases, so those leases must have expired first.
        if (pg.IsClean || !IsFullyReplicated() || !lease.CanServe)
        {
            return false;
        }

        if (pg.History.MustRecount && pg.Recount is not { IsDone: true })
        {
            ContinueRecount();
            return false;
        }

        pg.Recount = null;
        pg.IsClean = true;
        pg.History = pg.History with { LastEpochClean = pg.Map.Epoch, LastIntervalClean = pg.Interval.Since };
        pg.PastIntervals = PastIntervals.None;
        scrub.OnClean();
        pg.ShareHistory();
        if (
            pg.Map.PgTemp.ContainsKey(pg.Id.WithoutShard)
            && pg.Interval.Acting.Order().SequenceEqual(pg.Interval.Up.Order())
        )
        {
            pg.RequestPgTemp([]);
        }

        foreach (Peer peer in pg.Peers.All.ToArray())
        {
            RemoveStray(peer.Id);
        }

        pg.MarkStatsDirty();
        return true;
    }

    /// <summary>Instructs an OSD outside the up and acting sets to delete its copy of the PG.</summary>
    public void RemoveStray(PeerId osd)
    {
        if (!pg.Interval.IsMember(osd))
        {
            pg.Send(osd, new PgRemove { Pg = pg.Id, Epoch = pg.Map.Epoch });
            pg.Peers.Remove(osd);
        }
    }

    private void ContinueRecount()
    {
        // A write of this input is not visible in the catalog yet.
        if (
            writeReplicator.LastWriteInput == pg.InputSerial
            || !(pg.Recount ??= new StatsRecount(pg)).Step(writeReplicator.Unapplied)
        )
        {
            pg.WakeAt(pg.NowMs);
            return;
        }

        // Every write carries the counts to the replicas.
        LogEntry entry = new(
            LogEntryKind.Noop,
            new ObjectId(pg.Id.Pool, "", "recount"),
            writeReplicator.NextVersion,
            default,
            default,
            pg.Now.UnixMs
        );
        writeReplicator.DeferCleanUntilCommitted(entry.Version);
        writeReplicator.SubmitInternal(entry, new StoreTransaction(), objectDelta: 0, byteDelta: 0);
    }

    private bool IsFullyReplicated() =>
        writeReplicator.IsAwaitedVersionCommitted
        && pg.Missing.IsEmpty
        && !backfills.IsNeeded
        && pg.Replicas.All(o => pg.Peers[o].Missing is { IsEmpty: true })
        && pg.Interval.ActingCount - pg.Interval.ColocatedShards == pg.Pool.Size;
}
