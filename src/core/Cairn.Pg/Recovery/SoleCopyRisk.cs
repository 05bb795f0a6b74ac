using Cairn.Objects;
using Cairn.Pg.Intervals;
using Cairn.Pg.Peering;

namespace Cairn.Pg.Recovery;

/// <summary>
/// Decides whether the receivers of a transfer must keep their older copies until it is complete. They must if only one
/// OSD has the newest version, which usually means that the write was interrupted. If that OSD fails during the
/// transfer, the older copies are all that is left of the last acknowledged write.
/// </summary>
/// <remarks>
/// Keeping them rules out deltas of several chunks, and needs space for a second copy. It is therefore not done for a
/// version that two OSDs have, which is as safe as any write that a degraded PG acknowledges, nor in the cases
/// that <see cref="IsExempt"/> lists.
/// </remarks>
internal static class SoleCopyRisk
{
    /// <summary>Whether the primary must keep its copy while it pulls a version from a peer.</summary>
    public static bool AppliesToPull(PgContext pg, ObjectId id, Eversion version) =>
        CountPeersWithCopy(pg, id, version) < 2 && !IsExempt(pg, version);

    /// <summary>Whether the targets must keep their copies while the primary pushes its own.</summary>
    public static bool AppliesToPush(PgContext pg, ObjectId id, SortedSet<PeerId> targets)
    {
        // Backfill sends objects that are not in the target's missing set. Their old copies are never reverted to.
        bool isBackfill = !targets.Any(osd => pg.Peers[osd].Missing!.Contains(id));
        if (isBackfill || !pg.Catalog.TryStat(pg.Id, id, out ObjectStat local))
        {
            return false;
        }

        // The primary has the version itself, so one peer would be the second copy.
        return CountPeersWithCopy(pg, id, local.Version) == 0 && !IsExempt(pg, local.Version);
    }

    private static int CountPeersWithCopy(PgContext pg, ObjectId id, Eversion version)
    {
        int count = 0;
        foreach (Peer peer in pg.Peers.All)
        {
            // An active replica that is not missing the object has every acknowledged write to it, even if the newest
            // version is still in flight.
            Eversion required = peer.State == PeerState.Active ? Eversion.Zero : version;
            if (peer.HasObject(id, required))
            {
                count++;
            }
        }

        return count;
    }

    private static bool IsExempt(PgContext pg, Eversion version)
    {
        // An erasure-coded pool keeps an interrupted write apart from the object, and can roll it back.
        if (!pg.Backend.HasWholeCopies)
        {
            return true;
        }

        // With two replicas and a min_size of 1, a single OSD acknowledges every write during an outage. The copy on
        // the returning replica is then not the last acknowledged version, so recovery may use deltas.
        bool allowsSingleCopies = pg.Pool.Size == 2 && pg.Pool.MinSize == 1;
        return allowsSingleCopies && WasWrittenByOneOsd(pg, version);
    }

    private static bool WasWrittenByOneOsd(PgContext pg, Eversion version)
    {
        PastInterval? interval = pg.PastIntervals.Intervals.FirstOrDefault(past =>
            past.First <= version.Epoch && version.Epoch <= past.Last
        );
        return interval is not null && interval.Acting.Length == 1;
    }
}
