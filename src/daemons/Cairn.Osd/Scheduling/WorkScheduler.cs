namespace Cairn.Osd.Scheduling;

/// <summary>
/// Decides whose work is next, by the mClock algorithm. Each class of work has a reservation, a weight and a limit. A class that has got
/// less than its reservation comes first. The remaining capacity is divided by weight among the classes below their limit. Limits hold only
/// while clients are busy, so that recovery may use the whole disk when nobody else does. Work of one class stays in order.
/// </summary>
/// <remarks>
/// This type is pure: it is told the time, in microseconds of one monotonic clock. Source: Gulati et al., "mClock: Handling Throughput
/// Variability for Hypervisor IO Scheduling", OSDI 2010; Ceph, "mClock config reference".
/// </remarks>
/// <typeparam name="T">What stands for a piece of work.</typeparam>
internal sealed class WorkScheduler<T>
{
    private readonly ClassQueue[] _classes;
    private readonly long _clientsBusyForUs;
    private long _lastClientUs = long.MinValue / 2;
    private double _virtualTime;
    private int _count;

    /// <param name="shares">The share of each class.</param>
    /// <param name="clientsBusyForUs">For how long after a client's operation clients count as busy.</param>
    public WorkScheduler(IReadOnlyDictionary<WorkClass, WorkShare> shares, long clientsBusyForUs)
    {
        _classes = [.. Enum.GetValues<WorkClass>().Select(c => new ClassQueue(shares[c]))];
        _clientsBusyForUs = clientsBusyForUs;
    }

    /// <summary>How much work waits, of all classes.</summary>
    public int Count => _count;

    public int CountOf(WorkClass of) => _classes[(int)of].Waiting.Count;

    public IEnumerable<T> WaitingOf(WorkClass of) => _classes[(int)of].Waiting.Select(static w => w.Work);

    /// <summary>Changes the shares. Waiting work keeps its place.</summary>
    public void Share(IReadOnlyDictionary<WorkClass, WorkShare> shares)
    {
        foreach ((WorkClass of, WorkShare share) in shares)
        {
            _classes[(int)of].Share = share;
        }
    }

    /// <summary>From now on the class may use this share of its limit.</summary>
    public void Pace(WorkClass of, double share) => _classes[(int)of].LimitShare = share;

    /// <summary>
    /// Charges work that did not have to wait, since nothing of its class was waiting and the store had room. It uses up its class's share
    /// all the same.
    /// </summary>
    public void Charge(WorkClass of, double cost, long nowUs)
    {
        ClassQueue queue = _classes[(int)of];
        double reservation = queue.ReservationTag;
        queue.SetTags(cost, nowUs, _virtualTime);
        if (reservation > nowUs)
        {
            // The class has got more than its reservation already. So it gets this work by weight, which costs no reservation.
            queue.ReservationTag = reservation;
        }

        _virtualTime = Math.Max(_virtualTime, queue.WeightTag);
        NoteClient(of, nowUs);
    }

    public void Enqueue(WorkClass of, double cost, T work, long nowUs)
    {
        ClassQueue queue = _classes[(int)of];
        queue.Waiting.Enqueue(new Waiting(work, cost, nowUs));
        _count++;
        if (queue.Waiting.Count == 1)
        {
            queue.SetTags(cost, nowUs, _virtualTime);
        }

        NoteClient(of, nowUs);
    }

    /// <summary>Takes the next work out, if any may be done now.</summary>
    public bool TryDequeue(long nowUs, out T work)
    {
        bool byReservation = true;
        ClassQueue? next = BehindReservation(nowUs);
        if (next is null)
        {
            byReservation = false;
            next = ByWeight(nowUs);
        }

        if (next is null)
        {
            work = default!;
            return false;
        }

        work = Take(next, byReservation, nowUs);
        return true;
    }

    /// <summary>
    /// Takes out the first work of a class that fits, ahead of everything else, because a client waits for it. It costs the class nothing
    /// of its share.
    /// </summary>
    public bool TryTake(WorkClass of, Predicate<T> fits, out T work)
    {
        Queue<Waiting> waiting = _classes[(int)of].Waiting;
        bool isFound = false;
        work = default!;
        for (int left = waiting.Count; left > 0; left--)
        {
            Waiting next = waiting.Dequeue();
            if (!isFound && fits(next.Work))
            {
                (isFound, work) = (true, next.Work);
                _count--;
            }
            else
            {
                waiting.Enqueue(next); // Everything goes round once, so that the order stays.
            }
        }

        return isFound;
    }

    /// <summary>When to ask again, if nothing may be done now. Null if nothing waits.</summary>
    public long? NextAtUs(long nowUs)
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

        return Math.Max(nowUs, Math.Min((long)Math.Ceiling(earliest), _lastClientUs + _clientsBusyForUs));
    }

    private ClassQueue? BehindReservation(long nowUs)
    {
        ClassQueue? best = null;
        foreach (ClassQueue queue in _classes)
        {
            if (queue.Waiting.Count > 0 && queue.ReservationTag <= nowUs && (best is null || queue.ReservationTag < best.ReservationTag))
            {
                best = queue;
            }
        }

        return best;
    }

    private ClassQueue? ByWeight(long nowUs)
    {
        bool limited = nowUs - _lastClientUs < _clientsBusyForUs;
        ClassQueue? best = null;
        foreach (ClassQueue queue in _classes)
        {
            if (queue.Waiting.Count > 0 && (!limited || queue.LimitTag <= nowUs) && (best is null || queue.WeightTag < best.WeightTag))
            {
                best = queue;
            }
        }

        return best;
    }

    private T Take(ClassQueue queue, bool byReservation, long nowUs)
    {
        Waiting taken = queue.Waiting.Dequeue();
        _count--;
        _virtualTime = Math.Max(_virtualTime, queue.WeightTag);
        if (!byReservation)
        {
            // What a class gets by weight does not count towards its reservation.
            queue.ReservationTag -= queue.ReservationSpacing(taken.Cost);
        }

        // A class may exceed its limit, by its reservation or while no client is busy. It need not pay for that later.
        queue.LimitTag = Math.Min(queue.LimitTag, nowUs);
        if (queue.Waiting.TryPeek(out Waiting head))
        {
            queue.SetTags(head.Cost, head.ArrivedUs, _virtualTime);
        }

        return taken.Work;
    }

    private void NoteClient(WorkClass of, long nowUs)
    {
        if (of == WorkClass.Client)
        {
            _lastClientUs = nowUs;
        }
    }

    private readonly record struct Waiting(T Work, double Cost, long ArrivedUs);

    private sealed class ClassQueue(WorkShare share)
    {
        private WorkShare _share = share;

        public WorkShare Share
        {
            set
            {
                _share = value;
                ReservationTag = value.Reservation > 0 && double.IsPositiveInfinity(ReservationTag) ? double.NegativeInfinity
                    : value.Reservation > 0 ? ReservationTag
                    : double.PositiveInfinity;
                // Otherwise a previous, lower limit would go on delaying the work that it had postponed.
                LimitTag = double.NegativeInfinity;
            }
        }

        public Queue<Waiting> Waiting { get; } = new();

        public double LimitShare { get; set; } = 1;

        /// <summary>The time at which the first work in the queue is due by the class's reservation.</summary>
        public double ReservationTag { get; set; } = share.Reservation > 0 ? double.NegativeInfinity : double.PositiveInfinity;

        /// <summary>The earliest time at which the limit allows it, while clients are busy.</summary>
        public double LimitTag { get; set; } = double.NegativeInfinity;

        /// <summary>The class's position in virtual time: the lowest comes next when capacity is divided by weight.</summary>
        public double WeightTag { get; private set; }

        // A class that was idle starts from now. It can't save up its share, and owes nothing.
        public void SetTags(double cost, long arrivedUs, double virtualTime)
        {
            ReservationTag = Math.Max(arrivedUs, ReservationTag + ReservationSpacing(cost));
            LimitTag = _share.Limit > 0 ? Math.Max(arrivedUs, LimitTag + (cost * 1e6 / (_share.Limit * LimitShare))) : arrivedUs;
            WeightTag = Math.Max(virtualTime, WeightTag + (cost / _share.Weight));
        }

        public double ReservationSpacing(double cost) => _share.Reservation > 0 ? cost * 1e6 / _share.Reservation : 0;
    }
}
