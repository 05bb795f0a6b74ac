using Cairn.Common;

namespace Cairn.S3.Limits;

/// <summary>
/// Decides when the work of each party may proceed. It has no clock and no lock.
/// </summary>
/// <remarks>
/// The capacity of a gateway is unknown, so shares are found by feedback. Each party may spend the <i>level</i> times its
/// weight per second, and normally the level is unlimited. It falls while the others hinder a busy party that gets less
/// than the level, and rises otherwise. That approaches weighted max-min fairness. A party is hindered if the CPUs are
/// saturated, or if they are at least half busy and its rate has dropped.
/// </remarks>
/// <param name="maxRequests">The number of places for requests in progress.</param>
/// <param name="cores">The number of CPU cores.</param>
/// <param name="onExcess">Is called for a party that is refused, or waits longer than an ordinary busy one does.</param>
internal sealed class FairScheduler(int maxRequests, int cores, Action<PartyId, Limit> onExcess)
{
    /// <summary>A request that cannot start within this time is refused.</summary>
    public const long MaxWaitMs = 5000;

    private const double Decrease = 0.8;
    private const double Increase = 1.1;

    /// <summary>A flood is cut off within a few intervals, even if that briefly leaves capacity unused.</summary>
    private const double FastDecrease = 0.5;

    /// <summary>An ordinary party must soon get back what a decrease has taken from it.</summary>
    private const double FastIncrease = 1.25;

    /// <summary>An ordinary party gets it back even faster while most of the CPU time is unused.</summary>
    private const double LightLoadIncrease = 2;

    /// <summary>A party's rate has dropped if it is below this part of its peak.</summary>
    private const double DroppedRate = 0.8;

    /// <summary>
    /// A drop counts only if the party's peak is at least this part of all peaks. A download to a slow client, which
    /// starts with a burst, would otherwise bring everyone down to its rate.
    /// </summary>
    private const double MinPeakOfTotal = 1.0 / 16;

    /// <summary>A drop counts only while all parties together get at least this part of their peaks.</summary>
    private const double MinTotalAfterDrop = 0.25;

    /// <summary>A tenth of each core, so that other programs that saturate the host cannot stop the gateway.</summary>
    private const double MinLevelPerCore = 100_000;

    /// <summary>The weight of all addresses together, and the least weight of a user.</summary>
    private const double LowWeight = 0.125;

    /// <summary>The weight of a user falls with the square of the number of its requests beyond this.</summary>
    private const double FullWeightDemand = 56;

    /// <summary>An ordinary busy client has no more requests than this at once.</summary>
    private const int OrdinaryDemand = 64;

    private const long OrdinaryWaitMs = 1000;

    /// <summary>A party gets another place while it has fewer than this many times the free ones.</summary>
    private const int PlacesPerFreePlace = 3;

    /// <summary>A change of the catalog stalls the requests of others, however much CPU time is left.</summary>
    private const double ContendedChangesPerSecond = 20;

    /// <summary>A party without a charge in this time is waiting for its client or for an outage to end.</summary>
    private const long BusyMs = 500;

    /// <summary>In an overloaded gateway, even a small request can take this long from its start.</summary>
    private const long BusyAfterStartMs = 2000;

    /// <summary>After this time, the buckets of a party without debts are full, as those of a new one are.</summary>
    private const long ForgetMs = 2000;

    private readonly Dictionary<PartyId, Party> _parties = [];
    private readonly HashSet<Party> _waiting = [];
    private readonly long[] _delayed = new long[Enum.GetValues<Limit>().Length];
    private readonly long[] _refused = new long[Enum.GetValues<Limit>().Length];

    private double _level = TokenBucket.Unlimited;
    private double _addressWeight = LowWeight;
    private int _anonymousInProgress;
    private long _adjustedMs;

    public int InProgress { get; private set; }

    public int PartyCount => _parties.Count;

    public int Waiting => _waiting.Sum(static party => party.Waiting);

    public long GetDelayed(Limit limit) => _delayed[(int)limit];

    public long GetRefused(Limit limit) => _refused[(int)limit];

    /// <summary>Returns a party, with its allowances up to date. It is valid until the next adjustment.</summary>
    public Party GetParty(PartyId id, long nowMs)
    {
        if (_parties.TryGetValue(id, out Party? party))
        {
            party.Refill(nowMs);
            return party;
        }

        party = new Party(id, nowMs) { Weight = id.IsUser ? 1 : _addressWeight };
        party.Share.SetRate(_level * party.Weight);
        _parties.Add(id, party);
        return party;
    }

    /// <summary>Starts a request if that is possible at once. It keeps its place until <see cref="Finish"/>.</summary>
    public bool TryStart(Party party, Work work, long nowMs)
    {
        if (party.Waiting > 0 || !CanStart(party, work))
        {
            return false;
        }

        Start(party, work, nowMs);
        return true;
    }

    /// <summary>Queues a request that could not start.</summary>
    /// <returns>Null if it is refused, because the party's limit on requests will not allow it in time.</returns>
    public Turn? QueueStart(Party party, Work work, long nowMs)
    {
        if (party.Arrivals.Count >= party.Requests.Rate * MaxWaitMs / 1000)
        {
            party.LastLimit = Limit.RequestRate;
            Refuse(party);
            return null;
        }

        return Enqueue(party, party.Arrivals, new Turn(work, nowMs));
    }

    /// <summary>Charges for work that needs no further place. Such work can be delayed, but is never refused.</summary>
    /// <returns>Null if it may proceed at once.</returns>
    public Turn? Continue(Party party, Work work, long nowMs)
    {
        if (party.Steps.Count > 0 || !CanContinue(party, work))
        {
            return Enqueue(party, party.Steps, new Turn(work, nowMs));
        }

        party.Charge(work, nowMs);
        return null;
    }

    /// <summary>Releases the place of a request.</summary>
    public void Finish(Party party, long nowMs)
    {
        Invariant.Require(party.InProgress > 0, "a request has finished that had not started");
        CountInProgress(party, -1);
        if (party.Waiting > 0)
        {
            Dispatch(party, nowMs);
        }
    }

    /// <summary>Records that a request is refused because of the limit that its party has last met.</summary>
    public void Refuse(Party party)
    {
        _refused[(int)party.LastLimit]++;
        onExcess(party.Id, party.LastLimit);
    }

    /// <summary>Completes the turns that are due. It must be called every few milliseconds while any are waiting.</summary>
    public void Dispatch(long nowMs)
    {
        foreach (Party party in _waiting)
        {
            party.Refill(nowMs);
            Dispatch(party, nowMs);
        }

        _waiting.RemoveWhere(static party => party.Waiting == 0);
    }

    /// <summary>Recalculates the shares. It must be called about ten times per second.</summary>
    /// <param name="load">The load since the previous call.</param>
    public void Adjust(CpuLoad load, long nowMs)
    {
        double seconds = Math.Max(nowMs - _adjustedMs, 1) / 1000.0;
        _adjustedMs = nowMs;

        int activeAddresses = _parties.Values.Count(static p => !p.Id.IsUser && p.InProgress + p.Waiting > 0);
        _addressWeight = LowWeight / Math.Max(activeAddresses, 1);
        foreach (Party party in _parties.Values)
        {
            party.Refill(nowMs);
            party.EndInterval(seconds, load);
            party.Weight = GetWeight(party);
            ReportLongQueue(party, nowMs);
            if (CanForget(party, nowMs))
            {
                _parties.Remove(party.Id);
            }
        }

        UpdateLevel(load, nowMs);
        int busyCount = _parties.Values.Count(party => IsBusy(party, nowMs));
        foreach (Party party in _parties.Values)
        {
            bool areOthersBusy = busyCount > (IsBusy(party, nowMs) ? 1 : 0);
            party.Share.SetRate(_level * party.Weight);
            party.Changes.SetRate(areOthersBusy ? ContendedChangesPerSecond : TokenBucket.Unlimited);
        }
    }

    private static bool IsBusy(Party party, long nowMs)
    {
        bool isAdvancing = nowMs - party.LastChargedMs < BusyMs || nowMs - party.LastStartedMs < BusyAfterStartMs;
        return party.InProgress > 0 && isAdvancing;
    }

    /// <summary>Whether an ordinary party wants more, and only the load of the others keeps it from getting that.</summary>
    private static bool IsCompeting(Party party, long nowMs) =>
        IsBusy(party, nowMs) && party.Demand <= OrdinaryDemand && party.Waiting == 0 && !party.Share.IsOverdrawn;

    private static bool HasRateDropped(Party party) => party.CostRate < DroppedRate * party.PeakCostRate;

    /// <summary>Returns the level at which a party's share would equal its recent use.</summary>
    private static double GetUsedLevel(Party party) => party.CostRate / party.Weight;

    private static bool CanForget(Party party, long nowMs) =>
        party.InProgress + party.Waiting == 0
        && nowMs - party.LastChargedMs >= ForgetMs
        && party.FindDebt(new Work(Cost: 0, Requests: 1)) is null;

    private static bool CanContinue(Party party, Work work)
    {
        Limit? debt = party.FindDebt(work);
        if (debt is null)
        {
            return true;
        }

        party.LastLimit = debt.Value;
        return false;
    }

    /// <summary>Returns the first turn of a queue, after removing those that were canceled.</summary>
    private static Turn? PeekPending(Queue<Turn> queue)
    {
        while (queue.TryPeek(out Turn? first))
        {
            if (!first.Task.IsCompleted)
            {
                return first;
            }

            queue.Dequeue();
        }

        return null;
    }

    private double GetWeight(Party party)
    {
        if (!party.Id.IsUser)
        {
            return _addressWeight;
        }

        double ratio = FullWeightDemand / Math.Max(party.Demand, 1);
        return Math.Clamp(ratio * ratio, LowWeight, 1);
    }

    private void UpdateLevel(CpuLoad load, long nowMs)
    {
        double highest = _parties.Values.Select(GetUsedLevel).DefaultIfEmpty().Max();
        double effective = Math.Min(_level, highest);
        Party? weakest = FindWeakestHindered(load, nowMs);
        if (weakest is null || GetUsedLevel(weakest) >= effective)
        {
            _level = GetRaisedLevel(load, highest);
            return;
        }

        // The level never falls below what the weakest competitor gets, because that would only leave CPU time unused.
        double floor = Math.Max(GetUsedLevel(weakest), MinLevelPerCore * cores);
        bool isFlooded = _parties.Values.Any(static party => party.InProgress > OrdinaryDemand);
        double decrease = isFlooded || HasRateDropped(weakest) ? FastDecrease : Decrease;
        _level = Math.Max(decrease * effective, floor);
        if (_level <= floor)
        {
            // The others have given up all that they must. What the party gets from now on shows how much it wants.
            weakest.ForgetPeak();
        }
    }

    /// <summary>Returns the competing party that gets the least among those that the others hinder, or null.</summary>
    private Party? FindWeakestHindered(CpuLoad load, long nowMs)
    {
        IEnumerable<Party> competing = _parties.Values.Where(party => IsCompeting(party, nowMs));
        if (load == CpuLoad.Saturated)
        {
            return competing.MinBy(GetUsedLevel);
        }

        // A rate can also drop because of the client, so there are limits to what the others must give up for it.
        double totalPeak = _parties.Values.Sum(static party => party.PeakCostRate);
        double total = _parties.Values.Sum(static party => party.CostRate);
        if (load == CpuLoad.Light || total < MinTotalAfterDrop * totalPeak)
        {
            return null;
        }

        // Anyone could feign a drop anonymously, so only those of users count.
        IEnumerable<Party> dropped = competing.Where(static party => party.Id.IsUser && HasRateDropped(party));
        double minPeak = MinPeakOfTotal * totalPeak;
        return dropped.Where(party => party.PeakCostRate >= minPeak).MinBy(GetUsedLevel);
    }

    /// <param name="highest">The highest level that a party uses.</param>
    private double GetRaisedLevel(CpuLoad load, double highest)
    {
        Party[] limited = [.. _parties.Values.Where(static party => party.IsLimitedByShare)];
        if (limited.Any(static party => party.Id.IsUser && party.Demand <= OrdinaryDemand))
        {
            double increase = load == CpuLoad.Light ? LightLoadIncrease : FastIncrease;
            return increase * _level;
        }

        bool isUnnecessary = load != CpuLoad.Saturated && limited.Length == 0 && _level > 4 * highest;
        return isUnnecessary ? TokenBucket.Unlimited : Increase * _level;
    }

    private void ReportLongQueue(Party party, long nowMs)
    {
        long arrivalWaitMs = nowMs - (PeekPending(party.Arrivals)?.SinceMs ?? nowMs);
        long stepWaitMs = nowMs - (PeekPending(party.Steps)?.SinceMs ?? nowMs);
        if (party.Arrivals.Count > OrdinaryDemand || Math.Max(arrivalWaitMs, stepWaitMs) > OrdinaryWaitMs)
        {
            onExcess(party.Id, party.LastLimit);
        }
    }

    private Turn Enqueue(Party party, Queue<Turn> queue, Turn turn)
    {
        queue.Enqueue(turn);
        _waiting.Add(party);
        _delayed[(int)party.LastLimit]++;
        return turn;
    }

    private void Dispatch(Party party, long nowMs)
    {
        bool hasProceeded = true;
        while (hasProceeded)
        {
            hasProceeded = TryGrantNext(party, nowMs);
        }

        while (PeekPending(party.Arrivals) is Turn oldest && nowMs - oldest.SinceMs >= MaxWaitMs)
        {
            oldest.TrySetResult(false);
            Refuse(party);
        }
    }

    /// <summary>Grants the oldest turn that can proceed. A request that lacks a place must not block those that have one.</summary>
    private bool TryGrantNext(Party party, long nowMs)
    {
        Turn? arrival = PeekPending(party.Arrivals);
        Turn? step = PeekPending(party.Steps);
        if (step is not null && !CanContinue(party, step.Work))
        {
            step = null;
        }

        bool isArrivalOlder = step is null || arrival?.SinceMs < step.SinceMs;
        if (arrival is not null && isArrivalOlder && CanStart(party, arrival.Work))
        {
            // This fails if the turn has just been canceled.
            if (arrival.TrySetResult(true))
            {
                Start(party, arrival.Work, nowMs);
            }

            party.Arrivals.Dequeue();
            return true;
        }

        if (step is null)
        {
            return false;
        }

        if (step.TrySetResult(true))
        {
            party.Charge(step.Work, nowMs);
        }

        party.Steps.Dequeue();
        return true;
    }

    private bool CanStart(Party party, Work work)
    {
        if (!CanContinue(party, work))
        {
            return false;
        }

        if (HasPlace(party))
        {
            return true;
        }

        party.LastLimit = Limit.Concurrency;
        return false;
    }

    /// <summary>
    /// The limit of a party shrinks with the free places, so some always remain for the next party (Choudhury and Hahne,
    /// "Dynamic queue length thresholds"). Anyone can have many addresses, so all of those share half of the places.
    /// </summary>
    private bool HasPlace(Party party)
    {
        int free = maxRequests - InProgress;
        if (party.Id.IsUser)
        {
            return party.InProgress == 0 || party.InProgress < PlacesPerFreePlace * (long)free;
        }

        int anonymousPlaces = maxRequests - (maxRequests / 2);
        int anonymousFree = Math.Min(free, anonymousPlaces - _anonymousInProgress);
        return party.InProgress < PlacesPerFreePlace * (long)anonymousFree;
    }

    private void Start(Party party, Work work, long nowMs)
    {
        CountInProgress(party, 1);
        party.LastStartedMs = nowMs;
        party.Charge(work, nowMs);
    }

    private void CountInProgress(Party party, int change)
    {
        party.InProgress += change;
        InProgress += change;
        if (!party.Id.IsUser)
        {
            _anonymousInProgress += change;
        }
    }
}
