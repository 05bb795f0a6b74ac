using Cairn.Common;
using Cairn.Maps;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Leases;

/// <summary>
/// When the primary may serve reads, and when the next one may begin. A primary holds a lease while every acting replica acknowledged it
/// recently; a replica remembers how long the lease may last; a new primary waits it out unless the holder itself has spoken since.
/// </summary>
/// <remarks>
/// Source: Ceph, <c>readable_until</c> and <c>prior_readable_until_ub</c>. Only durations cross the network, and each OSD measures them on
/// its own monotonic clock. To be safe, the holder counts from sending the request, and the others count from receiving it. Unlike in Ceph,
/// a lease is renewed only while reads arrive. So an idle PG costs nothing, and the lease can be short.
/// </remarks>
/// <param name="areReadsWaiting">Tells whether clients are waiting for the lease.</param>
/// <param name="onReadable">Called when the lease is held and waiting reads can proceed.</param>
internal sealed class ReadLease(PgContext pg, Func<bool> areReadsWaiting, Action onReadable)
{
    // For each replica, when we sent the last request that it acknowledged, on our clock.
    private readonly SortedDictionary<OsdId, long> _acknowledged = [];
    private readonly SortedDictionary<OsdId, long> _bounds = []; // For each holder, when its lease has surely expired, on our clock.
    private long _lastBoundMs; // The latest of all bounds, dismissed or not. After it, none needs checking.
    private long _readableUntilMs;
    private long _requestedAtMs = long.MinValue;
    private bool _isRequested;

    /// <summary>Whether reads are waiting for an overdue acknowledgement.</summary>
    public bool IsLaggy { get; private set; }

    /// <summary>Leases of past primaries have run out: clients may be served.</summary>
    public bool MayServe => _lastBoundMs <= pg.NowMs || !UndismissedBounds().Any(b => b.Value > pg.NowMs);

    public bool IsReadable => IsAlone || pg.NowMs < _readableUntilMs;

    private long DurationMs => pg.Options.ReadLeaseMs;

    private bool IsAlone => pg.Interval.ActingCount == 1;

    /// <summary>A restart loses the record of leases granted to past primaries, so this assumes that each has just got one.</summary>
    public void AssumeWorst()
    {
        foreach (PastInterval interval in pg.Past.Intervals)
        {
            Bound(interval.Primary, DurationMs + (DurationMs / PgTime.DriftDivisor));
        }

        Bound(pg.Interval.Primary, DurationMs + (DurationMs / PgTime.DriftDivisor));
    }

    public void CopyFrom(ReadLease parent)
    {
        foreach (var (holder, untilMs) in parent._bounds)
        {
            _bounds[holder] = untilMs;
        }

        _lastBoundMs = Math.Max(_lastBoundMs, parent._lastBoundMs);
    }

    public void EndInterval()
    {
        _acknowledged.Clear();
        _readableUntilMs = 0;
        _isRequested = false;
        _requestedAtMs = long.MinValue;
        IsLaggy = false;
    }

    public void Inherit(IReadOnlyList<LeaseBound> bounds)
    {
        foreach (LeaseBound bound in bounds)
        {
            Bound(bound.Holder, bound.RemainingMs);
        }
    }

    /// <summary>The leases that may still be running. A new primary must wait them out.</summary>
    public IReadOnlyList<LeaseBound> Bounds()
    {
        var bounds = new List<LeaseBound>();
        foreach (var (holder, untilMs) in UndismissedBounds())
        {
            if (untilMs > pg.NowMs)
            {
                bounds.Add(new LeaseBound(holder, untilMs - pg.NowMs));
            }
        }

        return bounds;
    }

    /// <summary>Schedules a tick for when the past primaries' leases have expired, if they have not yet.</summary>
    public void WaitOut()
    {
        if (!MayServe)
        {
            pg.WakeAt(UndismissedBounds().Max(static b => b.Value));
        }
    }

    /// <summary>Called for each read. Renews the lease once half of it has run out.</summary>
    public void Want()
    {
        if (!_isRequested && !IsAlone && pg.NowMs >= _readableUntilMs - (DurationMs / 2))
        {
            Request();
        }
    }

    public void OnTick()
    {
        bool isOverdue = _isRequested && pg.NowMs - _requestedAtMs >= DurationMs;
        if (areReadsWaiting() && !IsReadable && (isOverdue || !_isRequested))
        {
            IsLaggy = true;
            pg.StatsChanged();
            Request();
        }
        else if (isOverdue)
        {
            IsLaggy = false;
            pg.StatsChanged();
            _isRequested = false;
        }
    }

    public void OnRequest(OsdId from, LeaseRequest message)
    {
        if (from == pg.Interval.Primary)
        {
            Bound(from, DurationMs + (DurationMs / PgTime.DriftDivisor));
            pg.Send(from, new LeaseAck(message.SentAtMs) { Pg = pg.Id, Epoch = pg.Map.Epoch });
        }
    }

    public void OnAck(OsdId from, LeaseAck message)
    {
        if (!pg.IsActive)
        {
            return;
        }

        _acknowledged[from] = Math.Max(message.SentAtMs, _acknowledged.GetValueOrDefault(from, long.MinValue));
        long oldest = long.MaxValue;
        foreach (OsdId osd in pg.Interval.Acting)
        {
            if (osd.IsReal && osd != pg.Whoami)
            {
                oldest = Math.Min(oldest, _acknowledged.GetValueOrDefault(osd, long.MinValue));
            }
        }

        if (oldest == long.MinValue)
        {
            return;
        }

        Invariant.Require(oldest <= pg.NowMs, $"pg {pg.Id} counts its lease from a moment that has been");
        _readableUntilMs = Math.Max(_readableUntilMs, oldest + DurationMs);
        if (oldest >= _requestedAtMs)
        {
            _isRequested = false;
        }

        if (IsReadable)
        {
            if (IsLaggy)
            {
                IsLaggy = false;
                pg.StatsChanged();
            }

            onReadable();
        }
        else if (!_isRequested && areReadsWaiting())
        {
            Request(); // The replicas answered, but too late for the lease to be of use.
        }
    }

    private void Request()
    {
        _isRequested = true;
        _requestedAtMs = pg.NowMs;
        foreach (OsdId osd in pg.Interval.Acting)
        {
            if (osd.IsReal && osd != pg.Whoami)
            {
                pg.Send(osd, new LeaseRequest(pg.NowMs) { Pg = pg.Id, Epoch = pg.Map.Epoch });
            }
        }
    }

    private void Bound(OsdId holder, long remainingMs)
    {
        if (holder.IsReal && holder != pg.Whoami)
        {
            _bounds[holder] = Math.Max(_bounds.GetValueOrDefault(holder), pg.NowMs + remainingMs);
            _lastBoundMs = Math.Max(_lastBoundMs, _bounds[holder]);
        }
    }

    /// <summary>A holder that has reported in this interval has stopped serving the previous one, so its lease no longer counts.</summary>
    private IEnumerable<KeyValuePair<OsdId, long>> UndismissedBounds() =>
        _bounds.Where(b => !(pg.IsPrimary && pg.Peers.Contains(b.Key)));
}
