using Cairn.Maps;
using Cairn.Pg;
using Cairn.Pg.Inputs;
using Cairn.Pg.Reservations;

namespace Cairn.Simulation.Cluster;

/// <summary>Grants and revokes an OSD's reservations for recovery, backfill, scrubbing and PG removal.</summary>
public sealed class SimReservations(SimCluster simCluster, SimOsdProcess process)
{
    private readonly Dictionary<ReservationKind, Reserver> _reservers = new()
    {
        [ReservationKind.Local] = new Reserver(maxSlots: 2),
        // In an erasure-coded pool, an OSD can have two shards of the same PG.
        [ReservationKind.Remote] = new Reserver(maxSlots: simCluster.Options.DataShards > 0 ? 1 : 2),
        [ReservationKind.Scrub] = new Reserver(maxSlots: 1),
        [ReservationKind.Removal] = new Reserver(maxSlots: 1),
    };

    public void Request(PgId pg, ReservationKind kind, int priority)
    {
        IReadOnlyList<ReservationChange> changes = _reservers[kind].Request(pg, priority);
        NotifyPgs(kind, changes);
    }

    public void Release(PgId pg, ReservationKind kind)
    {
        IReadOnlyList<ReservationChange> changes = _reservers[kind].Release(pg);
        NotifyPgs(kind, changes);
    }

    private void NotifyPgs(ReservationKind kind, IReadOnlyList<ReservationChange> changes)
    {
        foreach (ReservationChange change in changes)
        {
            if (change.Granted)
            {
                simCluster.Coverage.Count("path", $"{kind} reservation granted");
                process.Post(change.Pg, new ReservationGranted(kind));
            }
            else
            {
                simCluster.Coverage.Count("path", $"{kind} reservation preempted");
                process.Post(change.Pg, new ReservationRevoked(kind));
            }
        }
    }
}
