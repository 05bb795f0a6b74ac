namespace Cairn.S3.Limits;

/// <summary>Whom a request is charged to.</summary>
/// <param name="Name">The name in health messages, such as "user alice" or "address 192.0.2.1".</param>
internal readonly record struct PartyId(string Name, bool IsUser);

/// <summary>The absolute limits of a party, for each second. Zero means no limit.</summary>
internal readonly record struct RateLimits(long Requests, long Bytes);

/// <summary>Why a party has to wait.</summary>
internal enum Limit
{
    Share,
    RequestRate,
    Bandwidth,
    ChangeRate,
    Concurrency,
}

/// <summary>Work that waits for its turn. The result is false if it has been refused.</summary>
internal sealed class Turn(Work work, long sinceMs)
    : TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously)
{
    public Work Work => work;

    public long SinceMs => sinceMs;
}

/// <summary>The account and the queues of a user or an address, which belong to a <see cref="FairScheduler"/>.</summary>
internal sealed class Party(PartyId id, long createdMs)
{
    /// <summary>The influence of the latest interval on <see cref="CostRate"/>.</summary>
    private const double Smoothing = 0.3;

    private const double PeakHalfLifeSeconds = 20;

    /// <summary>A party that takes less although the CPUs are mostly idle no longer wants its peak.</summary>
    private const double LightLoadPeakHalfLifeSeconds = 0.25;

    private readonly TokenBucket _bytes = new(burstSeconds: 1);
    private long _refilledMs = createdMs;
    private long _costInInterval;

    public PartyId Id => id;

    public TokenBucket Share { get; } = new(burstSeconds: 0.25);

    public TokenBucket Requests { get; } = new(burstSeconds: 1);

    public TokenBucket Changes { get; } = new(burstSeconds: 1);

    /// <summary>The requests that wait to start.</summary>
    public Queue<Turn> Arrivals { get; } = new();

    /// <summary>The work that waits without needing a place, such as the next piece of a transfer.</summary>
    public Queue<Turn> Steps { get; } = new();

    /// <summary>The number of requests that have started and not finished.</summary>
    public int InProgress { get; set; }

    /// <summary>The size of its share in relation to those of the others.</summary>
    public double Weight { get; set; } = 1;

    /// <summary>The recent cost per second.</summary>
    public double CostRate { get; private set; }

    /// <summary>The highest recent <see cref="CostRate"/>, which shows what the party takes when nobody is in its way.</summary>
    public double PeakCostRate { get; private set; }

    public long LastChargedMs { get; private set; } = createdMs;

    public long LastStartedMs { get; set; } = createdMs;

    /// <summary>The limit that it has met most recently.</summary>
    public Limit LastLimit { get; set; }

    /// <summary>The large buffers of its transfers. The scheduler does not use this.</summary>
    public Buckets.Data.BufferBudget? Buffers { get; set; }

    public int Waiting => Arrivals.Count + Steps.Count;

    /// <summary>Whether its share holds it back. Work can still be waiting just after a debt has been paid off.</summary>
    public bool IsLimitedByShare => Share.IsOverdrawn || (Waiting > 0 && LastLimit == Limit.Share);

    /// <summary>The number of requests that it wants served at once.</summary>
    public int Demand => InProgress + Arrivals.Count;

    public void SetLimits(RateLimits limits)
    {
        Requests.SetRate(limits.Requests > 0 ? limits.Requests : TokenBucket.Unlimited);
        _bytes.SetRate(limits.Bytes > 0 ? limits.Bytes : TokenBucket.Unlimited);
    }

    public void Refill(long nowMs)
    {
        double seconds = (nowMs - _refilledMs) / 1000.0;
        _refilledMs = nowMs;
        Share.Refill(seconds);
        Requests.Refill(seconds);
        Changes.Refill(seconds);
        _bytes.Refill(seconds);
    }

    public void Charge(Work work, long nowMs)
    {
        Share.Take(work.Cost);
        Requests.Take(work.Requests);
        Changes.Take(work.Changes);
        _bytes.Take(work.Bytes);
        _costInInterval += work.Cost;
        LastChargedMs = nowMs;
    }

    /// <summary>Returns the limit whose debt must be paid off before some work can be done, or null.</summary>
    public Limit? FindDebt(Work work)
    {
        if (work.Requests > 0 && Requests.IsOverdrawn)
        {
            return Limit.RequestRate;
        }

        if (work.Changes > 0 && Changes.IsOverdrawn)
        {
            return Limit.ChangeRate;
        }

        if (_bytes.IsOverdrawn)
        {
            return Limit.Bandwidth;
        }

        return Share.IsOverdrawn ? Limit.Share : null;
    }

    /// <summary>Adds the interval that has just ended to <see cref="CostRate"/>.</summary>
    public void EndInterval(double seconds, CpuLoad load)
    {
        CostRate += Smoothing * ((_costInInterval / seconds) - CostRate);
        _costInInterval = 0;

        // The rate of a party that is held back says nothing about how much it wants.
        if (!IsLimitedByShare)
        {
            double halfLifeSeconds = load == CpuLoad.Light ? LightLoadPeakHalfLifeSeconds : PeakHalfLifeSeconds;
            PeakCostRate *= Math.Pow(0.5, seconds / halfLifeSeconds);
        }

        PeakCostRate = Math.Max(PeakCostRate, CostRate);
    }

    public void ForgetPeak() => PeakCostRate = CostRate;
}
