using Cairn.Maps;
using Cairn.Pg;
using Cairn.Pg.Inputs;
using Cairn.Pg.Reservations;

namespace Cairn.Simulation.Cluster;

/// <summary>The reservations of an OSD.</summary>
public sealed class SimReservations(SimCluster simCluster, SimOsdProcess process)
{
    private readonly Dictionary<ReservationKind, Reserver> _reservers = new()
    {
        [ReservationKind.Local] = new Reserver(maxSlots: 2),
        // An OSD can have two shards.
        [ReservationKind.Remote] = new Reserver(maxSlots: simCluster.Options.DataShards > 0 ? 1 : 2),
        [ReservationKind.Scrub] = new Reserver(maxSlots: 1),
        [ReservationKind.Removal] = new Reserver(maxSlots: 1),
    };

    public void Request(PgId pg, ReservationKind side, int priority) =>
        Notify(side, _reservers[side].Request(pg, priority));

    public void Release(PgId pg, ReservationKind side) => Notify(side, _reservers[side].Release(pg));

    private void Notify(ReservationKind side, IReadOnlyList<ReservationChange> changes)
    {
        foreach (ReservationChange change in changes)
        {
            simCluster.Coverage.Count("path", $"{side} reservation {(change.Granted ? "granted" : "preempted")}");
            process.Post(change.Pg, change.Granted ? new ReservationGranted(side) : new ReservationRevoked(side));
        }
    }
}
