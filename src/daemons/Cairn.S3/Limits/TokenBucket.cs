namespace Cairn.S3.Limits;

/// <summary>
/// An allowance that grows at a rate, and can be overdrawn, because the size of some work is known only afterward.
/// </summary>
/// <remarks>The framework's token bucket can neither be overdrawn nor change its rate.</remarks>
/// <param name="burstSeconds">The time for which an unused allowance accumulates.</param>
internal sealed class TokenBucket(double burstSeconds)
{
    public const double Unlimited = double.PositiveInfinity;

    private double _balance;

    /// <summary>The tokens per second.</summary>
    public double Rate { get; private set; } = Unlimited;

    public bool IsOverdrawn => _balance < 0;

    private bool IsLimited => double.IsFinite(Rate);

    /// <summary>Changes the rate. A new limit starts with a full bucket, and the end of a limit cancels the debt.</summary>
    public void SetRate(double rate)
    {
        bool wasLimited = IsLimited;
        Rate = rate;
        if (!IsLimited)
        {
            _balance = 0;
            return;
        }

        double capacity = rate * burstSeconds;
        _balance = wasLimited ? Math.Min(_balance, capacity) : capacity;
    }

    public void Refill(double seconds)
    {
        if (IsLimited)
        {
            _balance = Math.Min(_balance + (Rate * seconds), Rate * burstSeconds);
        }
    }

    public void Take(long tokens)
    {
        if (IsLimited)
        {
            _balance -= tokens;
        }
    }
}
