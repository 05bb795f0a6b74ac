using Cairn.Maps;
using Cairn.Pg.Effects;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Reservations;

/// <summary>
/// The reservations that a primary must hold before it moves data: a local one on its own OSD, then a remote one on
/// each receiving OSD, in order of OSD id.
/// </summary>
/// <remarks>
/// The acquisition order prevents deadlocks between primaries. The local reservation is taken first, and is released if
/// a replica rejects the request.
/// </remarks>
internal sealed class PrimaryReservation(PgContext pg, Action onGranted, Action onLost)
{
    private readonly SortedSet<PeerId> _toRequest = [];
    private readonly SortedSet<PeerId> _held = [];
    private long _requestedAtMs;
    private int _priority;
    private bool _backfill;
    private bool _isLocalHeld;

    public bool IsWanted { get; private set; }

    public bool IsGranted { get; private set; }

    public void Request(int priority, bool backfill, IEnumerable<PeerId> receivers)
    {
        Release();
        IsWanted = true;
        _priority = priority;
        _backfill = backfill;

        // An OSD's second shard would wait for its first one forever.
        _toRequest.UnionWith(receivers.DistinctBy(static r => r.Osd));
        pg.Effects.Add(new RequestReservation(ReservationKind.Local, priority));
    }

    public void Release()
    {
        if (!IsWanted)
        {
            return;
        }

        foreach (PeerId osd in _held.Concat(_isLocalHeld ? _toRequest.Take(1) : []))
        {
            pg.Send(osd, new ReserveRelease { Pg = pg.Id, Epoch = pg.Map.Epoch });
        }

        Reset();
        pg.Effects.Add(new ReleaseReservation(ReservationKind.Local));
    }

    public void EndInterval()
    {
        // No release is sent, because the receivers see the end of the interval themselves.
        if (IsWanted)
        {
            Reset();
            pg.Effects.Add(new ReleaseReservation(ReservationKind.Local));
        }
    }

    public void OnLocalGranted()
    {
        if (IsWanted && !_isLocalHeld)
        {
            _isLocalHeld = true;
            RequestNext();
        }
    }

    /// <summary>
    /// Called when a local or remote reservation is revoked. All reservations are released, and the owner requests them
    /// again if it still needs them.
    /// </summary>
    public void OnRevoked()
    {
        if (IsWanted)
        {
            Release();
            onLost();
        }
    }

    public void OnRemoteGranted(PeerId from)
    {
        if (IsWanted && _isLocalHeld && _toRequest.Remove(from))
        {
            _held.Add(from);
            RequestNext();
        }
        else if (!_held.Contains(from))
        {
            pg.Send(from, new ReserveRelease { Pg = pg.Id, Epoch = pg.Map.Epoch }); // Our earlier release was lost.
        }
    }

    public void OnTick()
    {
        if (IsWanted && _isLocalHeld && _toRequest.Count > 0 && pg.NowMs - _requestedAtMs >= pg.Options.ResendMs)
        {
            RequestNext();
        }
    }

    private void RequestNext()
    {
        _requestedAtMs = pg.NowMs;
        if (_toRequest.Count > 0)
        {
            pg.Send(_toRequest.Min, new ReserveRequest(_priority, _backfill) { Pg = pg.Id, Epoch = pg.Map.Epoch });
        }
        else if (!IsGranted)
        {
            IsGranted = true;
            onGranted();
        }
    }

    private void Reset()
    {
        _toRequest.Clear();
        _held.Clear();
        IsWanted = false;
        IsGranted = false;
        _isLocalHeld = false;
    }
}
