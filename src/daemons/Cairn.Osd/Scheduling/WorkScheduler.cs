namespace Cairn.Osd.Scheduling;

/// <summary>
/// Schedules work with the mClock algorithm. Each class of work has a reservation, a weight and a limit. A class that
/// is below its reservation goes first, and the remaining capacity is divided by weight among the classes below their
/// limit. Limits apply only while clients are busy, so recovery may use the entire disk when it is otherwise idle. Work
/// within a class stays in order.
/// </summary>
/// <remarks>
/// Each class has three tags for its first queued item: the time at which its reservation entitles it to run, the time
/// at which its limit allows it to run, and its position in the order by weight. Each item advances the tags by its
/// cost divided by the reservation, the limit and the weight.
/// <para>
/// This class does no I/O; callers pass in the time, in microseconds of one monotonic clock. Source: Gulati et al.,
/// "mClock: Handling Throughput Variability for Hypervisor IO Scheduling", OSDI 2010; Ceph, "mClock config reference".
/// </para>
/// </remarks>
/// <typeparam name="T">The type of a work item.</typeparam>
internal sealed class WorkScheduler<T>
{
    private const double MicrosecondsPerSecond = 1e6;

    private readonly ClassQueue[] _classes;
    private readonly long _clientIdleTimeoutUs;
    private long _lastClientUs = long.MinValue / 2;

    /// <summary>The highest weight tag of the work that has run so far.</summary>
    private double _virtualTime;
    private int _count;

    /// <param name="shares">The share of each class.</param>
    /// <param name="clientIdleTimeoutUs">How long clients are considered busy after a client operation.</param>
    public WorkScheduler(IReadOnlyDictionary<WorkClass, QosParameters> shares, long clientIdleTimeoutUs)
    {
        _classes = [.. Enum.GetValues<WorkClass>().Select(workClass => new ClassQueue(shares[workClass]))];
        _clientIdleTimeoutUs = clientIdleTimeoutUs;
    }

    /// <summary>The number of queued items in all classes.</summary>
    public int Count => _count;

    public int GetCount(WorkClass workClass) => _classes[(int)workClass].Waiting.Count;

    public IEnumerable<T> GetQueuedItems(WorkClass workClass) =>
        _classes[(int)workClass].Waiting.Select(static item => item.Work);

    /// <summary>Changes the shares. Queued work keeps its position.</summary>
    public void SetShares(IReadOnlyDictionary<WorkClass, QosParameters> shares)
    {
        foreach ((WorkClass workClass, QosParameters share) in shares)
        {
            _classes[(int)workClass].SetShare(share);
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
        double previousReservationTag = queue.ReservationTag;
        queue.UpdateTags(cost, nowUs, _virtualTime);
        if (previousReservationTag > nowUs)
        {
            // The class has already exceeded its reservation, so this work is served by weight and does not count
            // against the reservation.
            queue.ReservationTag = previousReservationTag;
        }

        _virtualTime = Math.Max(_virtualTime, queue.WeightTag);
        RecordClientActivity(workClass, nowUs);
    }

    public void Enqueue(WorkClass workClass, double cost, T work, long nowUs)
    {
        ClassQueue queue = _classes[(int)workClass];
        queue.Waiting.Enqueue(new QueuedItem(work, cost, nowUs));
        _count++;

        // The tags describe the first item of a class. A later item gets its tags when it reaches the front.
        if (queue.Waiting.Count == 1)
        {
            queue.UpdateTags(cost, nowUs, _virtualTime);
        }

        RecordClientActivity(workClass, nowUs);
    }

    /// <summary>Dequeues the next work item, if one may run now.</summary>
    public bool TryDequeue(long nowUs, out T work)
    {
        ClassQueue? queue = SelectByReservation(nowUs);
        if (queue is not null)
        {
            work = DequeueFrom(queue, nowUs);
            return true;
        }

        queue = SelectByWeight(nowUs);
        if (queue is not null)
        {
            queue.RefundReservationOfFirstItem();
            work = DequeueFrom(queue, nowUs);
            return true;
        }

        work = default!;
        return false;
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

        // A queue cannot remove from its middle, so the loop rotates the entire queue once, which preserves the order.
        for (int left = queue.Count; left > 0; left--)
        {
            QueuedItem next = queue.Dequeue();
            if (!isFound && predicate(next.Work))
            {
                isFound = true;
                work = next.Work;
                _count--;
            }
            else
            {
                queue.Enqueue(next);
            }
        }

        return isFound;
    }

    /// <summary>Returns the time at which to retry if nothing may run now, or null if nothing is queued.</summary>
    public long? GetNextEligibleTimeUs(long nowUs)
    {
        double earliestUs = GetEarliestEligibleTimeUs();
        bool isNothingQueued = double.IsPositiveInfinity(earliestUs);
        if (isNothingQueued)
        {
            return null;
        }

        // Rate limits apply only while clients are busy, so work may run sooner if the clients become idle first.
        long clientsIdleAtUs = _lastClientUs + _clientIdleTimeoutUs;
        long retryAtUs = Math.Min((long)Math.Ceiling(earliestUs), clientsIdleAtUs);
        return Math.Max(nowUs, retryAtUs);
    }

    /// <summary>
    /// Returns the class with queued work that is furthest below its reservation, or null.
    /// </summary>
    private ClassQueue? SelectByReservation(long nowUs)
    {
        ClassQueue? best = null;
        foreach (ClassQueue queue in _classes)
        {
            bool isEligible = queue.Waiting.Count > 0 && queue.ReservationTag <= nowUs;
            if (!isEligible)
            {
                continue;
            }

            if (best is null || queue.ReservationTag < best.ReservationTag)
            {
                best = queue;
            }
        }

        return best;
    }

    /// <summary>
    /// Returns the class that is next by weight, among those with queued work that no limit holds back.
    /// </summary>
    private ClassQueue? SelectByWeight(long nowUs)
    {
        bool areClientsBusy = nowUs - _lastClientUs < _clientIdleTimeoutUs;
        ClassQueue? best = null;
        foreach (ClassQueue queue in _classes)
        {
            bool isWithinLimit = !areClientsBusy || queue.LimitTag <= nowUs;
            if (queue.Waiting.Count == 0 || !isWithinLimit)
            {
                continue;
            }

            if (best is null || queue.WeightTag < best.WeightTag)
            {
                best = queue;
            }
        }

        return best;
    }

    /// <summary>
    /// Returns the earliest time at which the reservation or the limit of a class lets its queued work run, or positive
    /// infinity if nothing is queued.
    /// </summary>
    private double GetEarliestEligibleTimeUs()
    {
        double earliestUs = double.PositiveInfinity;
        foreach (ClassQueue queue in _classes)
        {
            if (queue.Waiting.Count > 0)
            {
                double eligibleAtUs = Math.Min(queue.ReservationTag, queue.LimitTag);
                earliestUs = Math.Min(earliestUs, eligibleAtUs);
            }
        }

        return earliestUs;
    }

    /// <summary>
    /// Removes the first item of a queue, and computes the tags of the next, which determine when that one may run.
    /// </summary>
    private T DequeueFrom(ClassQueue queue, long nowUs)
    {
        QueuedItem taken = queue.Waiting.Dequeue();
        _count--;
        _virtualTime = Math.Max(_virtualTime, queue.WeightTag);

        queue.ForgiveExceededLimit(nowUs);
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

        public Queue<QueuedItem> Waiting { get; } = new();

        /// <summary>The fraction of its limit that the class may use.</summary>
        public double LimitShare { get; set; } = 1;

        /// <summary>
        /// The time at which the class's reservation entitles the first queued item to run. It is positive infinity if
        /// the class has no reservation.
        /// </summary>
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

        public void SetShare(QosParameters newShare)
        {
            _share = newShare;

            bool hasReservation = newShare.Reservation > 0;
            if (!hasReservation)
            {
                ReservationTag = double.PositiveInfinity;
            }
            else if (double.IsPositiveInfinity(ReservationTag))
            {
                // The class had no reservation until now, so it has not used any of the new one.
                ReservationTag = double.NegativeInfinity;
            }

            // Without this reset, a previous, lower limit would continue to delay the work that it had postponed.
            LimitTag = double.NegativeInfinity;
        }

        /// <summary>
        /// Advances the tags by the cost of the class's next item. A class that was idle starts from the current time,
        /// with neither credit nor debt.
        /// </summary>
        public void UpdateTags(double cost, long arrivedUs, double virtualTime)
        {
            ReservationTag = Math.Max(arrivedUs, ReservationTag + GetReservationTagIncrement(cost));

            if (_share.Limit > 0)
            {
                double limitIncrement = cost * MicrosecondsPerSecond / (_share.Limit * LimitShare);
                LimitTag = Math.Max(arrivedUs, LimitTag + limitIncrement);
            }
            else
            {
                LimitTag = arrivedUs;
            }

            WeightTag = Math.Max(virtualTime, WeightTag + (cost / _share.Weight));
        }

        /// <summary>
        /// Undoes the first item's advance of the reservation tag. The item runs by weight instead, which does not use
        /// up the reservation.
        /// </summary>
        public void RefundReservationOfFirstItem() => ReservationTag -= GetReservationTagIncrement(Waiting.Peek().Cost);

        /// <summary>
        /// A class may exceed its limit through its reservation or while clients are idle. Its limit tag is then in the
        /// future, where it would delay later items, so it is moved back to the present.
        /// </summary>
        public void ForgiveExceededLimit(long nowUs) => LimitTag = Math.Min(LimitTag, nowUs);

        private double GetReservationTagIncrement(double cost) =>
            _share.Reservation > 0 ? cost * MicrosecondsPerSecond / _share.Reservation : 0;
    }
}
