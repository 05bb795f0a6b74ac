namespace Cairn.Osd.Scheduling;

/// <summary>
/// Schedules work with the mClock algorithm. Each class of work has a reservation, a weight and a limit. A class that
/// is below its reservation goes first, and the remaining capacity is divided by weight among the classes below their
/// limit. Limits apply only while clients are busy, so recovery may use the entire disk when it is otherwise idle. Work
/// within a class stays in order.
/// </summary>
/// <remarks>
/// This class does no I/O; callers pass in the time, in microseconds of one monotonic clock. Source: Gulati et al.,
/// "mClock: Handling Throughput Variability for Hypervisor IO Scheduling", OSDI 2010; Ceph, "mClock config reference".
/// </remarks>
/// <typeparam name="T">The type of a work item.</typeparam>
internal sealed class WorkScheduler<T>
{
    private readonly ClassQueue[] _classes;
    private readonly long _clientIdleTimeoutUs;
    private long _lastClientUs = long.MinValue / 2;
    private double _virtualTime;
    private int _count;

    /// <param name="shares">The share of each class.</param>
    /// <param name="clientIdleTimeoutUs">How long clients are considered busy after a client operation.</param>
    public WorkScheduler(IReadOnlyDictionary<WorkClass, QosParameters> shares, long clientIdleTimeoutUs)
    {
        _classes = [.. Enum.GetValues<WorkClass>().Select(c => new ClassQueue(shares[c]))];
        _clientIdleTimeoutUs = clientIdleTimeoutUs;
    }

    /// <summary>The number of queued items in all classes.</summary>
    public int Count => _count;

    public int GetCount(WorkClass workClass) => _classes[(int)workClass].Waiting.Count;

    public IEnumerable<T> GetQueuedItems(WorkClass workClass) =>
        _classes[(int)workClass].Waiting.Select(static w => w.Work);

    /// <summary>Changes the shares. Queued work keeps its position.</summary>
    public void SetShares(IReadOnlyDictionary<WorkClass, QosParameters> shares)
    {
        foreach ((WorkClass workClass, QosParameters share) in shares)
        {
            _classes[(int)workClass].Share = share;
        }
    }

    /// <summary>Sets the fraction of its limit that a class may use.</summary>
    public void SetLimitFactor(WorkClass workClass, double share) => _classes[(int)workClass].LimitShare = share;

    /// <summary>
    /// Charges a class for work that bypassed the queue, because the class had nothing queued and the store had
    /// capacity. Such work still consumes the class's share.
    /// </summary>
    public void Charge(WorkClass workClass, double cost, long nowUs)
    {
        ClassQueue queue = _classes[(int)workClass];
        double reservation = queue.ReservationTag;
        queue.UpdateTags(cost, nowUs, _virtualTime);
        if (reservation > nowUs)
        {
            // The class has already exceeded its reservation, so this work is served by weight and does not count
            // against the reservation.
            queue.ReservationTag = reservation;
        }

        _virtualTime = Math.Max(_virtualTime, queue.WeightTag);
        RecordClientActivity(workClass, nowUs);
    }

    public void Enqueue(WorkClass workClass, double cost, T work, long nowUs)
    {
        ClassQueue queue = _classes[(int)workClass];
        queue.Waiting.Enqueue(new QueuedItem(work, cost, nowUs));
        _count++;
        if (queue.Waiting.Count == 1)
        {
            queue.UpdateTags(cost, nowUs, _virtualTime);
        }

        RecordClientActivity(workClass, nowUs);
    }

    /// <summary>Dequeues the next work item, if one may run now.</summary>
    public bool TryDequeue(long nowUs, out T work)
    {
        bool byReservation = true;
        ClassQueue? next = SelectByReservation(nowUs);
        if (next is null)
        {
            byReservation = false;
            next = SelectByWeight(nowUs);
        }

        if (next is null)
        {
            work = default!;
            return false;
        }

        work = DequeueFrom(next, byReservation, nowUs);
        return true;
    }

    /// <summary>
    /// Removes the first matching item of a class ahead of all other work, because a client is waiting for it. The
    /// class is not charged.
    /// </summary>
    public bool TryRemove(WorkClass workClass, Predicate<T> predicate, out T work)
    {
        Queue<QueuedItem> queue = _classes[(int)workClass].Waiting;
        bool isFound = false;
        work = default!;
        for (int left = queue.Count; left > 0; left--)
        {
            QueuedItem next = queue.Dequeue();
            if (!isFound && predicate(next.Work))
            {
                (isFound, work) = (true, next.Work);
                _count--;
            }
            else
            {
                queue.Enqueue(next); // Rotate the entire queue once, to preserve the order.
            }
        }

        return isFound;
    }

    /// <summary>Returns the time at which to retry if nothing may run now, or null if nothing is queued.</summary>
    public long? GetNextEligibleTimeUs(long nowUs)
    {
        double earliest = double.PositiveInfinity;
        foreach (ClassQueue queue in _classes)
        {
            if (queue.Waiting.Count > 0)
            {
                earliest = Math.Min(earliest, Math.Min(queue.ReservationTag, queue.LimitTag));
            }
        }

        if (double.IsPositiveInfinity(earliest))
        {
            return null;
        }

        return Math.Max(nowUs, Math.Min((long)Math.Ceiling(earliest), _lastClientUs + _clientIdleTimeoutUs));
    }

    private ClassQueue? SelectByReservation(long nowUs)
    {
        ClassQueue? best = null;
        foreach (ClassQueue queue in _classes)
        {
            if (
                queue.Waiting.Count > 0
                && queue.ReservationTag <= nowUs
                && (best is null || queue.ReservationTag < best.ReservationTag)
            )
            {
                best = queue;
            }
        }

        return best;
    }

    private ClassQueue? SelectByWeight(long nowUs)
    {
        bool limited = nowUs - _lastClientUs < _clientIdleTimeoutUs;
        ClassQueue? best = null;
        foreach (ClassQueue queue in _classes)
        {
            if (
                queue.Waiting.Count > 0
                && (!limited || queue.LimitTag <= nowUs)
                && (best is null || queue.WeightTag < best.WeightTag)
            )
            {
                best = queue;
            }
        }

        return best;
    }

    private T DequeueFrom(ClassQueue queue, bool byReservation, long nowUs)
    {
        QueuedItem taken = queue.Waiting.Dequeue();
        _count--;
        _virtualTime = Math.Max(_virtualTime, queue.WeightTag);
        if (!byReservation)
        {
            // Work served by weight does not count toward the reservation.
            queue.ReservationTag -= queue.GetReservationTagIncrement(taken.Cost);
        }

        // A class may exceed its limit through its reservation or while clients are idle. It is not penalized for that
        // later.
        queue.LimitTag = Math.Min(queue.LimitTag, nowUs);
        if (queue.Waiting.TryPeek(out QueuedItem head))
        {
            queue.UpdateTags(head.Cost, head.ArrivedUs, _virtualTime);
        }

        return taken.Work;
    }

    private void RecordClientActivity(WorkClass workClass, long nowUs)
    {
        if (workClass == WorkClass.Client)
        {
            _lastClientUs = nowUs;
        }
    }

    private readonly record struct QueuedItem(T Work, double Cost, long ArrivedUs);

    private sealed class ClassQueue(QosParameters share)
    {
        private QosParameters _share = share;

        public QosParameters Share
        {
            set
            {
                _share = value;
                ReservationTag =
                    value.Reservation > 0 && double.IsPositiveInfinity(ReservationTag) ? double.NegativeInfinity
                    : value.Reservation > 0 ? ReservationTag
                    : double.PositiveInfinity;
                // Otherwise a previous, lower limit would continue to delay the work that it had postponed.
                LimitTag = double.NegativeInfinity;
            }
        }

        public Queue<QueuedItem> Waiting { get; } = new();

        public double LimitShare { get; set; } = 1;

        /// <summary>The time at which the class's reservation entitles the first queued item to run.</summary>
        public double ReservationTag { get; set; } =
            share.Reservation > 0 ? double.NegativeInfinity : double.PositiveInfinity;

        /// <summary>
        /// The earliest time at which the limit allows the first queued item to run while clients are busy.
        /// </summary>
        public double LimitTag { get; set; } = double.NegativeInfinity;

        /// <summary>
        /// The class's position in virtual time: the lowest comes next when capacity is divided by weight.
        /// </summary>
        public double WeightTag { get; private set; }

        // An idle class starts from the current time, with neither credit nor debt.
        public void UpdateTags(double cost, long arrivedUs, double virtualTime)
        {
            ReservationTag = Math.Max(arrivedUs, ReservationTag + GetReservationTagIncrement(cost));
            LimitTag =
                _share.Limit > 0
                    ? Math.Max(arrivedUs, LimitTag + (cost * 1e6 / (_share.Limit * LimitShare)))
                    : arrivedUs;
            WeightTag = Math.Max(virtualTime, WeightTag + (cost / _share.Weight));
        }

        public double GetReservationTagIncrement(double cost) =>
            _share.Reservation > 0 ? cost * 1e6 / _share.Reservation : 0;
    }
}
