using Cairn.Common;
using Cairn.Maps;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Leases;

/// <summary>
/// Determines when the primary may serve reads, and when the next primary may start serving. A primary holds a lease
/// while every acting replica has acknowledged it recently. A replica records how long the lease may last, and a new
/// primary waits for it to expire unless the holder has reported to it since.
/// </summary>
/// <remarks>
/// Source: Ceph, <c>readable_until</c> and <c>prior_readable_until_ub</c>. Only durations are sent over the network,
/// and each OSD measures them on its own monotonic clock. To be safe, the holder counts from sending the request, and
/// the others count from receiving it. Unlike in Ceph, a lease is renewed only while reads arrive, so an idle PG costs
/// nothing and the lease can be short.
/// </remarks>
/// <param name="areReadsWaiting">Returns whether clients are waiting for the lease.</param>
/// <param name="onReadable">Called when the lease is held and waiting reads can proceed.</param>
internal sealed class ReadLease(PgContext pg, Func<bool> areReadsWaiting, Action onReadable)
{
    // For each replica, when we sent the last request that it acknowledged, on our clock.
    private readonly SortedDictionary<PeerId, long> _acknowledged = [];

    // For each holder, the upper bound on its lease's expiry, on our clock.
    private readonly SortedDictionary<PeerId, long> _bounds = [];

    // The latest of all bounds, including those that no longer apply. After that time, none needs checking.
    private long _lastBoundMs;
    private long _readableUntilMs;
    private long _requestedAtMs = long.MinValue;
    private bool _isRequested;

    /// <summary>Whether reads are waiting for an overdue acknowledgement.</summary>
    public bool IsLaggy { get; private set; }

    /// <summary>Whether the leases of past primaries have expired, so that clients may be served.</summary>
    public bool CanServe => _lastBoundMs <= pg.NowMs || !GetEffectiveBounds().Any(b => b.Value > pg.NowMs);

    public bool IsReadable => IsSoleMember || pg.NowMs < _readableUntilMs;

    private long DurationMs => pg.Options.ReadLeaseMs;

    private bool IsSoleMember => pg.Interval.ActingCount == 1;

    /// <summary>
    /// Assumes that every past primary has just been granted a lease, because the record of leases is lost in a
    /// restart.
    /// </summary>
    public void AssumePriorLeases()
    {
        foreach (PastInterval interval in pg.PastIntervals.Intervals)
        {
            ExtendBound(interval.Primary, DurationMs + (DurationMs / PgTime.DriftDivisor));
        }

        ExtendBound(pg.Interval.Primary, DurationMs + (DurationMs / PgTime.DriftDivisor));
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

    public void MergeBounds(IReadOnlyList<LeaseBound> bounds)
    {
        foreach (LeaseBound bound in bounds)
        {
            ExtendBound(bound.Holder, bound.RemainingMs);
        }
    }

    /// <summary>Returns the leases that may still be valid. A new primary must wait for them to expire.</summary>
    public IReadOnlyList<LeaseBound> GetUnexpiredBounds()
    {
        var bounds = new List<LeaseBound>();
        foreach (var (holder, untilMs) in GetEffectiveBounds())
        {
            if (untilMs > pg.NowMs)
            {
                bounds.Add(new LeaseBound(holder.Osd, untilMs - pg.NowMs));
            }
        }

        return bounds;
    }

    /// <summary>Schedules a tick for when the past primaries' leases have expired, if they have not yet.</summary>
    public void ScheduleExpiryWakeup()
    {
        if (!CanServe)
        {
            pg.WakeAt(GetEffectiveBounds().Max(static b => b.Value));
        }
    }

    /// <summary>Called for each read. Renews the lease once half of it has elapsed.</summary>
    public void RenewIfNeeded()
    {
        if (!_isRequested && !IsSoleMember && pg.NowMs >= _readableUntilMs - (DurationMs / 2))
        {
            SendLeaseRequests();
        }
    }

    public void OnTick()
    {
        bool isOverdue = _isRequested && pg.NowMs - _requestedAtMs >= DurationMs;
        if (areReadsWaiting() && !IsReadable && (isOverdue || !_isRequested))
        {
            IsLaggy = true;
            pg.MarkStatsDirty();
            SendLeaseRequests();
        }
        else if (isOverdue)
        {
            IsLaggy = false;
            pg.MarkStatsDirty();
            _isRequested = false;
        }
    }

    public void OnRequest(PeerId from, LeaseRequest message)
    {
        if (from == pg.Interval.Primary)
        {
            ExtendBound(from, DurationMs + (DurationMs / PgTime.DriftDivisor));
            pg.Send(from, new LeaseAck(message.SentAtMs) { Pg = pg.Id, Epoch = pg.Map.Epoch });
        }
    }

    public void OnAck(PeerId from, LeaseAck message)
    {
        if (!pg.IsActive)
        {
            return;
        }

        _acknowledged[from] = Math.Max(message.SentAtMs, _acknowledged.GetValueOrDefault(from, long.MinValue));
        long oldest = long.MaxValue;
        foreach (PeerId osd in pg.Interval.Acting)
        {
            if (osd.IsValid && osd != pg.Whoami)
            {
                oldest = Math.Min(oldest, _acknowledged.GetValueOrDefault(osd, long.MinValue));
            }
        }

        if (oldest == long.MinValue)
        {
            return;
        }

        Invariant.Require(oldest <= pg.NowMs, $"the read lease of pg {pg.Id} must not start in the future");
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
                pg.MarkStatsDirty();
            }

            onReadable();
        }
        else if (!_isRequested && areReadsWaiting())
        {
            SendLeaseRequests(); // The replicas replied, but too late for the lease to be useful.
        }
    }

    private void SendLeaseRequests()
    {
        _isRequested = true;
        _requestedAtMs = pg.NowMs;
        foreach (PeerId osd in pg.Interval.Acting)
        {
            if (osd.IsValid && osd != pg.Whoami)
            {
                pg.Send(osd, new LeaseRequest(pg.NowMs) { Pg = pg.Id, Epoch = pg.Map.Epoch });
            }
        }
    }

    private void ExtendBound(PeerId holder, long remainingMs)
    {
        if (holder.IsValid && holder != pg.Whoami)
        {
            _bounds[holder] = Math.Max(_bounds.GetValueOrDefault(holder), pg.NowMs + remainingMs);
            _lastBoundMs = Math.Max(_lastBoundMs, _bounds[holder]);
        }
    }

    /// <summary>
    /// Returns the bounds that still apply. A holder that has reported in this interval has stopped serving the
    /// previous one, so its lease is ignored.
    /// </summary>
    private IEnumerable<KeyValuePair<PeerId, long>> GetEffectiveBounds() =>
        _bounds.Where(b => !(pg.IsPrimary && pg.Peers.Contains(b.Key)));
}
