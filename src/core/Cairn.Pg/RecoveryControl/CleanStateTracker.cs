using Cairn.Common;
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

        bool isRecounted = pg.Recount is { IsDone: true };
        if (pg.History.MustRecount && !isRecounted)
        {
            ContinueRecount();
            return false;
        }

        MarkClean();
        return true;
    }

    /// <summary>Instructs an OSD outside the up and acting sets to delete its copy of the PG.</summary>
    public void RemoveStray(PeerId osd)
    {
        Invariant.Require(pg.IsClean, $"pg {pg.Id} must be clean before its copy on {osd} is removed");

        if (!pg.Interval.IsMember(osd))
        {
            pg.Send(osd, new PgRemove { Pg = pg.Id, Epoch = pg.Map.Epoch });
            pg.Peers.Remove(osd);
        }
    }

    /// <summary>
    /// Records that the PG is clean (fully replicated), and discards what only an unclean PG needs: the record of its
    /// earlier members, a redundant <c>pg_temp</c> (a temporary choice of OSDs), and the copies on former members.
    /// </summary>
    private void MarkClean()
    {
        pg.Recount = null;
        pg.IsClean = true;
        pg.History = pg.History with { LastEpochClean = pg.Map.Epoch, LastIntervalClean = pg.Interval.Since };
        pg.PastIntervals = PastIntervals.None;
        scrub.OnClean();
        pg.ShareHistory();

        if (HasRedundantPgTemp())
        {
            // An empty list asks the monitors to remove the pg_temp.
            pg.RequestPgTemp([]);
        }

        // RemoveStray skips the peers that are members of the PG.
        foreach (Peer peer in pg.Peers.All.ToArray())
        {
            RemoveStray(peer.Id);
        }

        pg.MarkStatsDirty();
    }

    /// <summary>
    /// Whether the PG has a <c>pg_temp</c> although its acting set has the same members as its up set.
    /// </summary>
    private bool HasRedundantPgTemp()
    {
        if (!pg.Map.PgTemp.ContainsKey(pg.Id.WithoutShard))
        {
            return false;
        }

        return pg.Interval.Acting.Order().SequenceEqual(pg.Interval.Up.Order());
    }

    /// <summary>
    /// Counts the next batch of objects. After the last one, it sends the new counts to the replicas.
    /// </summary>
    private void ContinueRecount()
    {
        // The catalog does not show a write that was made during this input, so the count continues in the next one.
        bool hasWrittenInThisInput = writeReplicator.LastWriteInput == pg.InputSerial;
        if (hasWrittenInThisInput)
        {
            pg.WakeAt(pg.NowMs);
            return;
        }

        pg.Recount ??= new StatsRecount(pg);
        bool isDone = pg.Recount.Step(writeReplicator.Unapplied);
        if (!isDone)
        {
            pg.WakeAt(pg.NowMs);
            return;
        }

        ReplicateCounts();
    }

    /// <summary>
    /// Sends the PG's counts to the replicas, and keeps the PG from becoming clean until they have stored them. Every
    /// write carries the counts, so one that changes nothing is enough.
    /// </summary>
    private void ReplicateCounts()
    {
        var placeholder = new ObjectId(pg.Id.Pool, "", "recount");
        var entry = new LogEntry(
            LogEntryKind.Noop,
            placeholder,
            writeReplicator.NextVersion,
            PriorVersion: default,
            Request: default,
            pg.Now.UnixMs
        );
        writeReplicator.DeferCleanUntilCommitted(entry.Version);
        writeReplicator.SubmitInternal(entry, new StoreTransaction(), objectDelta: 0, byteDelta: 0);
    }

    private bool IsFullyReplicated()
    {
        if (!writeReplicator.IsAwaitedVersionCommitted || !pg.Missing.IsEmpty || backfills.IsNeeded)
        {
            return false;
        }

        if (pg.Damage.RepairCount > 0)
        {
            return false;
        }

        bool areReplicasComplete = pg.Replicas.All(osd => pg.Peers[osd].Missing is { IsEmpty: true });
        int independentCopies = pg.Interval.ActingCount - pg.Interval.ColocatedShards;
        return areReplicasComplete && independentCopies == pg.Pool.Size;
    }
}
