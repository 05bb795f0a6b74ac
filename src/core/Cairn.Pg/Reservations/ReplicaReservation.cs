using Cairn.Maps;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;
using Cairn.Pg.Peering;

namespace Cairn.Pg.Reservations;

/// <summary>The remote reservation that a recovery or backfill target holds on its OSD for the primary.</summary>
internal sealed class ReplicaReservation(PgContext pg)
{
    /// <summary>Whether the OSD's reserver has a request from this PG, either waiting or granted.</summary>
    private bool _isRequested;
    private bool _isBackfill;
    private bool _isHeld;
    private long _grantedAtMs;

    /// <summary>
    /// Handles the primary's request for a reservation. A new request is queued at the OSD's reserver, or rejected if
    /// the store is too full.
    /// </summary>
    public void OnRequest(PeerId from, ReserveRequest message)
    {
        if (from != pg.Interval.Primary || pg.State is not ReplicaActive)
        {
            return;
        }

        // The primary repeats its request until it receives the grant.
        if (_isHeld)
        {
            Grant();
            return;
        }

        // An earlier request is still waiting at the reserver.
        if (_isRequested)
        {
            return;
        }

        _isBackfill = message.Backfill;
        if (IsTooFull)
        {
            Reject();
            return;
        }

        _isRequested = true;
        pg.Effects.Add(new RequestReservation(ReservationKind.Remote, message.Priority));
    }

    public void OnRelease(PeerId from)
    {
        if (from == pg.Interval.Primary)
        {
            Release();
        }
    }

    public void OnGranted()
    {
        if (_isRequested)
        {
            _isHeld = true;
            Grant();
        }
    }

    public void OnRevoked()
    {
        if (_isRequested)
        {
            // The revocation may be of an earlier grant. The reserver then still has the present request, which must be
            // released.
            Release();
            pg.Send(pg.Interval.Primary, new ReserveRelease { Pg = pg.Id, Epoch = pg.Map.Epoch });
        }
    }

    /// <summary>Releases the reservation if the store has become too full.</summary>
    public void OnFullnessChanged()
    {
        if (_isRequested && IsTooFull)
        {
            Release();
            Reject();
        }
    }

    /// <summary>Repeats the grant. If the primary's release was lost, this makes it send another.</summary>
    public void OnTick()
    {
        if (_isHeld && pg.NowMs - _grantedAtMs >= pg.Options.ResendMs)
        {
            Grant();
        }
    }

    public void EndInterval() => Release();

    /// <summary>Releases the grant, or withdraws the request, at the OSD's reserver.</summary>
    private void Release()
    {
        if (_isRequested)
        {
            _isRequested = false;
            _isHeld = false;
            pg.Effects.Add(new ReleaseReservation(ReservationKind.Remote));
        }
    }

    private bool IsTooFull => pg.Fullness >= (_isBackfill ? StoreFullness.BackfillFull : StoreFullness.Full);

    private void Reject() => pg.Send(pg.Interval.Primary, new ReserveReject { Pg = pg.Id, Epoch = pg.Map.Epoch });

    private void Grant()
    {
        _grantedAtMs = pg.NowMs;
        pg.Send(pg.Interval.Primary, new ReserveGrant { Pg = pg.Id, Epoch = pg.Map.Epoch });
    }
}
