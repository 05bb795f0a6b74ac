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
    /// <summary>The receivers that have not granted a reservation yet. Only the first has been asked.</summary>
    private readonly SortedSet<PeerId> _toRequest = [];

    /// <summary>The receivers that have granted a reservation.</summary>
    private readonly SortedSet<PeerId> _held = [];
    private long _requestedAtMs;
    private int _priority;
    private bool _isBackfill;
    private bool _isLocalHeld;

    /// <summary>Whether the reservations are being acquired or are held.</summary>
    public bool IsWanted { get; private set; }

    /// <summary>Whether the local reservation and all remote ones are held.</summary>
    public bool IsGranted { get; private set; }

    private bool IsWaitingForRemoteGrant => IsWanted && _isLocalHeld && _toRequest.Count > 0;

    /// <summary>Releases any earlier reservations, and starts acquiring new ones.</summary>
    public void Request(int priority, bool isBackfill, IEnumerable<PeerId> receivers)
    {
        Release();
        IsWanted = true;
        _priority = priority;
        _isBackfill = isBackfill;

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

        foreach (PeerId osd in _held)
        {
            SendRelease(osd);
        }

        if (IsWaitingForRemoteGrant)
        {
            SendRelease(_toRequest.Min);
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
        if (IsWaitingForRemoteGrant && _toRequest.Contains(from))
        {
            _toRequest.Remove(from);
            _held.Add(from);
            RequestNext();
            return;
        }

        if (!_held.Contains(from))
        {
            // The receiver still holds a reservation that is no longer wanted, so the earlier release was lost.
            SendRelease(from);
        }
    }

    public void OnTick()
    {
        if (IsWaitingForRemoteGrant && pg.NowMs - _requestedAtMs >= pg.Options.ResendMs)
        {
            RequestNext();
        }
    }

    private void SendRelease(PeerId osd) => pg.Send(osd, new ReserveRelease { Pg = pg.Id, Epoch = pg.Map.Epoch });

    /// <summary>Asks the next receiver for a reservation, or notifies the owner if all have granted one.</summary>
    private void RequestNext()
    {
        _requestedAtMs = pg.NowMs;
        if (_toRequest.Count > 0)
        {
            pg.Send(_toRequest.Min, new ReserveRequest(_priority, _isBackfill) { Pg = pg.Id, Epoch = pg.Map.Epoch });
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
