using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Backfill;
using Cairn.Pg.Intervals;
using Cairn.Pg.Leases;
using Cairn.Pg.Messages;
using Cairn.Pg.Peering;
using Cairn.Pg.Scrub;
using Cairn.Pg.Writes;

namespace Cairn.Pg.Healing;

/// <summary>
/// Whether the PG is clean: as many OSDs as it wants copies have all of it. Only then the past is forgotten, and strays are told to go.
/// </summary>
/// <remarks>
/// Source: Ceph, <c>try_mark_clean</c>. If the up set is too small, an OSD that is out makes up the number, and the PG is
/// active+clean+remapped.
/// </remarks>
internal sealed class Cleanliness(PgContext pg, ReadLease lease, Replication replication, BackfillTasks backfills, Scrubber scrub)
{
    /// <returns>Whether the PG has just become clean.</returns>
    public bool TryMarkClean()
    {
        // Becoming clean forgets the past intervals, and their leases with them. So those leases must have expired first.
        if (pg.IsClean || !IsWhole() || !lease.MayServe)
        {
            return false;
        }

        if (pg.History.MustRecount)
        {
            if (replication.SubmittedIn == pg.InputSerial)
            {
                pg.WakeAt(pg.NowMs); // The catalog doesn't show that write yet.
                return false;
            }

            pg.Recount();
        }

        pg.IsClean = true;
        pg.History = pg.History with { LastEpochClean = pg.Map.Epoch, LastIntervalClean = pg.Interval.Since };
        pg.Past = PastIntervals.None;
        scrub.OnClean();
        pg.ShareHistory();
        if (pg.Map.PgTemp.ContainsKey(pg.Id) && pg.Interval.Acting.Order().SequenceEqual(pg.Interval.Up.Order()))
        {
            pg.RequestPgTemp([]);
        }

        foreach (Peer peer in pg.Peers.All.ToArray())
        {
            RemoveStray(peer.Osd);
        }

        pg.StatsChanged();
        return true;
    }

    /// <summary>Tells a copy outside the up and acting sets to delete itself.</summary>
    public void RemoveStray(OsdId osd)
    {
        if (!pg.Interval.IsMember(osd))
        {
            pg.Send(osd, new PgRemove { Pg = pg.Id, Epoch = pg.Map.Epoch });
            pg.Peers.Forget(osd);
        }
    }

    private bool IsWhole() =>
        replication.AreAwaitedCommitted
        && pg.Missing.IsEmpty && !backfills.AreNeeded
        && pg.Replicas.All(o => pg.Peers[o].Missing is { IsEmpty: true })
        && pg.Interval.ActingCount == pg.Pool.Size;
}
