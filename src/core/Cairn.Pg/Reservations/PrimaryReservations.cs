using Cairn.Maps;
using Cairn.Pg.Effects;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Reservations;

/// <summary>
/// What a primary must hold before it moves data: a place on its own OSD, then one on each that receives, in order of ids.
/// </summary>
/// <remarks>
/// The order of acquisition keeps two primaries from waiting for each other. The local slot is taken first, and is released if a replica
/// refuses.
/// </remarks>
internal sealed class PrimaryReservations(PgContext pg, Action onGranted, Action onLost)
{
    private readonly SortedSet<OsdId> _toAsk = [];
    private readonly SortedSet<OsdId> _held = [];
    private long _askedAtMs;
    private int _priority;
    private bool _backfill;
    private bool _isLocalHeld;

    public bool IsWanted { get; private set; }

    public bool IsGranted { get; private set; }

    public void Request(int priority, bool backfill, IEnumerable<OsdId> receivers)
    {
        Release();
        IsWanted = true;
        _priority = priority;
        _backfill = backfill;
        _toAsk.UnionWith(receivers);
        pg.Effects.Add(new RequestReservation(ReservationSide.Local, priority));
    }

    public void Release()
    {
        if (!IsWanted)
        {
            return;
        }

        foreach (OsdId osd in _held.Concat(_isLocalHeld ? _toAsk.Take(1) : []))
        {
            pg.Send(osd, new ReserveRelease { Pg = pg.Id, Epoch = pg.Map.Epoch });
        }

        Forget();
        pg.Effects.Add(new ReleaseReservation(ReservationSide.Local));
    }

    public void EndInterval()
    {
        // No release is sent, because the receivers see the end of the interval themselves.
        if (IsWanted)
        {
            Forget();
            pg.Effects.Add(new ReleaseReservation(ReservationSide.Local));
        }
    }

    public void OnLocalGranted()
    {
        if (IsWanted && !_isLocalHeld)
        {
            _isLocalHeld = true;
            AskNext();
        }
    }

    /// <summary>
    /// Called when a local or remote slot is revoked. All slots are released, and the owner asks again if it still needs them.
    /// </summary>
    public void OnLost()
    {
        if (IsWanted)
        {
            Release();
            onLost();
        }
    }

    public void OnRemoteGranted(OsdId from)
    {
        if (IsWanted && _isLocalHeld && _toAsk.Remove(from))
        {
            _held.Add(from);
            AskNext();
        }
        else if (!_held.Contains(from))
        {
            pg.Send(from, new ReserveRelease { Pg = pg.Id, Epoch = pg.Map.Epoch }); // Our earlier release was lost.
        }
    }

    public void OnTick()
    {
        if (IsWanted && _isLocalHeld && _toAsk.Count > 0 && pg.NowMs - _askedAtMs >= pg.Options.ResendMs)
        {
            AskNext();
        }
    }

    private void AskNext()
    {
        _askedAtMs = pg.NowMs;
        if (_toAsk.Count > 0)
        {
            pg.Send(_toAsk.Min, new ReserveRequest(_priority, _backfill) { Pg = pg.Id, Epoch = pg.Map.Epoch });
        }
        else if (!IsGranted)
        {
            IsGranted = true;
            onGranted();
        }
    }

    private void Forget()
    {
        _toAsk.Clear();
        _held.Clear();
        IsWanted = false;
        IsGranted = false;
        _isLocalHeld = false;
    }
}
