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
    private const long Never = long.MinValue;

    /// <summary>
    /// For each replica, the time at which the last request that it has acknowledged was sent from here.
    /// </summary>
    private readonly SortedDictionary<PeerId, long> _acknowledged = [];

    /// <summary>For each other holder, the upper bound on its lease's expiry, on the local clock.</summary>
    private readonly SortedDictionary<PeerId, long> _bounds = [];

    /// <summary>
    /// The latest of all bounds, including those that no longer apply. After that time, none needs checking.
    /// </summary>
    private long _lastBoundMs;

    private long _readableUntilMs;
    private long _requestedAtMs = Never;

    /// <summary>Whether a request to renew the lease is waiting for acknowledgements.</summary>
    private bool _isRenewalPending;

    /// <summary>Whether reads are waiting for an overdue acknowledgement.</summary>
    public bool IsLaggy { get; private set; }

    /// <summary>Whether the leases of past primaries have expired, so that clients may be served.</summary>
    public bool CanServe => _lastBoundMs <= pg.NowMs || !GetEffectiveBounds().Any(b => b.Value > pg.NowMs);

    /// <summary>Whether this primary holds the lease. A primary without replicas does not need one.</summary>
    public bool IsReadable => IsSoleMember || pg.NowMs < _readableUntilMs;

    private long DurationMs => pg.Options.ReadLeaseMs;

    /// <summary>
    /// The longest time that another OSD's lease can last on the local clock, allowing for clock drift.
    /// </summary>
    private long PaddedDurationMs => DurationMs + (DurationMs / PgTime.DriftDivisor);

    private bool IsSoleMember => pg.Interval.ActingCount == 1;

    /// <summary>
    /// Assumes that every past primary has just been granted a lease, because the record of leases is lost in a
    /// restart.
    /// </summary>
    public void AssumePriorLeases()
    {
        foreach (PastInterval interval in pg.PastIntervals.Intervals)
        {
            ExtendBound(interval.Primary, PaddedDurationMs);
        }

        ExtendBound(pg.Interval.Primary, PaddedDurationMs);
    }

    /// <summary>Makes the child of a split wait for the same leases as its parent.</summary>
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
        _isRenewalPending = false;
        _requestedAtMs = Never;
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
        if (_isRenewalPending || IsSoleMember)
        {
            return;
        }

        long renewAtMs = _readableUntilMs - (DurationMs / 2);
        if (pg.NowMs >= renewAtMs)
        {
            SendLeaseRequests();
        }
    }

    /// <summary>
    /// Requests the lease again if reads are still waiting for it, and otherwise gives up an overdue request.
    /// </summary>
    public void OnTick()
    {
        bool isOverdue = _isRenewalPending && pg.NowMs - _requestedAtMs >= DurationMs;
        bool areReadsBlocked = areReadsWaiting() && !IsReadable;
        if (areReadsBlocked && (isOverdue || !_isRenewalPending))
        {
            IsLaggy = true;
            pg.MarkStatsDirty();
            SendLeaseRequests();
        }
        else if (isOverdue)
        {
            IsLaggy = false;
            pg.MarkStatsDirty();
            _isRenewalPending = false;
        }
    }

    /// <summary>Grants a lease to the primary. This runs on a replica.</summary>
    public void OnRequest(PeerId from, LeaseRequest message)
    {
        if (from == pg.Interval.Primary)
        {
            ExtendBound(from, PaddedDurationMs);
            pg.Send(from, new LeaseAck(message.SentAtMs) { Pg = pg.Id, Epoch = pg.Map.Epoch });
        }
    }

    /// <summary>Extends the lease as far as all acting replicas have now acknowledged it.</summary>
    public void OnAck(PeerId from, LeaseAck message)
    {
        if (!pg.IsActive)
        {
            return;
        }

        // An acknowledgement repeats the time at which its request was sent. The latest one of each replica is kept.
        long previousMs = _acknowledged.GetValueOrDefault(from, Never);
        _acknowledged[from] = Math.Max(message.SentAtMs, previousMs);

        // The lease starts at the oldest of these per-replica times, because every replica has acknowledged a request
        // that is at least that recent. Until each replica has acknowledged one, there is no lease.
        long leaseStartMs = GetOldestAcknowledgedRequestMs();
        if (leaseStartMs == Never)
        {
            return;
        }

        ExtendLease(leaseStartMs);
    }

    /// <summary>Extends the lease and resumes reads, or requests it again if it has already expired.</summary>
    /// <param name="leaseStartMs">When the newest request that all replicas have acknowledged was sent.</param>
    private void ExtendLease(long leaseStartMs)
    {
        Invariant.Require(leaseStartMs <= pg.NowMs, $"the read lease of pg {pg.Id} must not start in the future");
        _readableUntilMs = Math.Max(_readableUntilMs, leaseStartMs + DurationMs);

        bool isLatestRequestAcknowledged = leaseStartMs >= _requestedAtMs;
        if (isLatestRequestAcknowledged)
        {
            _isRenewalPending = false;
        }

        // IsReadable compares the clock with _readableUntilMs, so it already reflects the extension above.
        if (IsReadable)
        {
            ClearLaggy();
            onReadable();
        }
        else if (!_isRenewalPending && areReadsWaiting())
        {
            SendLeaseRequests(); // The replicas replied, but too late for the lease to be useful.
        }
    }

    private void ClearLaggy()
    {
        if (IsLaggy)
        {
            IsLaggy = false;
            pg.MarkStatsDirty();
        }
    }

    /// <returns><see cref="Never"/> if an acting replica has not acknowledged any request.</returns>
    private long GetOldestAcknowledgedRequestMs()
    {
        long oldestMs = long.MaxValue;
        foreach (PeerId osd in pg.Interval.Acting)
        {
            if (IsOtherOsd(osd))
            {
                oldestMs = Math.Min(oldestMs, _acknowledged.GetValueOrDefault(osd, Never));
            }
        }

        return oldestMs;
    }

    private void SendLeaseRequests()
    {
        _isRenewalPending = true;
        _requestedAtMs = pg.NowMs;
        foreach (PeerId osd in pg.Interval.Acting)
        {
            if (IsOtherOsd(osd))
            {
                pg.Send(osd, new LeaseRequest(pg.NowMs) { Pg = pg.Id, Epoch = pg.Map.Epoch });
            }
        }
    }

    private void ExtendBound(PeerId holder, long remainingMs)
    {
        if (!IsOtherOsd(holder))
        {
            return;
        }

        long boundMs = Math.Max(_bounds.GetValueOrDefault(holder), pg.NowMs + remainingMs);
        _bounds[holder] = boundMs;
        _lastBoundMs = Math.Max(_lastBoundMs, boundMs);
    }

    private bool IsOtherOsd(PeerId osd) => osd.IsValid && osd != pg.Whoami;

    /// <summary>
    /// Returns the bounds that still apply. A holder that has reported in this interval has stopped serving the
    /// previous one, so its lease is ignored.
    /// </summary>
    private IEnumerable<KeyValuePair<PeerId, long>> GetEffectiveBounds() =>
        _bounds.Where(bound => !HasReported(bound.Key));

    private bool HasReported(PeerId holder) => pg.IsPrimary && pg.Peers.Contains(holder);
}
