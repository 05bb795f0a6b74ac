namespace Cairn.Osd.Scheduling;

/// <summary>
/// Congestion control for recovery: how much of its limit it may use while clients are busy. No fixed limit would do, since disks differ a
/// hundredfold in what they manage. So the latency of clients' small writes is the signal, as round trips are for TCP. Each slow write
/// makes recovery slower by a factor, and each other write makes it a little faster.
/// </summary>
/// <remarks>
/// A write is slow if it takes four times as long as an undisturbed one. Undisturbed is the 25th percentile of all, which is estimated with
/// two numbers and no list: a write above the estimate raises it by 0.5 %, one below lowers it by 1.5 %. The two balance when a quarter of
/// the writes are below. The share of slow writes that is tolerated goes by how many there were without recovery.
/// <para>
/// An administrator may name a latency instead (<see cref="TargetUs"/>). Then 99 of 100 small operations are to stay within it, reads too,
/// and recovery may go beyond its limit as long as they do.
/// </para>
/// </remarks>
internal sealed class RecoveryPace
{
    /// <summary>A write that takes this many times as long as an undisturbed one is slow.</summary>
    private const double SlowFactor = 4;

    /// <summary>Each slow write multiplies the share by this. So a few in a row slow recovery down at once.</summary>
    private const double Decrease = 0.85;

    /// <summary>With recovery, half as many writes again may be slow as without it.</summary>
    private const double SlowGrowth = 1.5;

    /// <summary>One write in fifty may be slow in any case, and never more than one in ten.</summary>
    private const double SlowMin = 1.0 / 50;
    private const double SlowMax = 1.0 / 10;

    /// <summary>How much a write counts in the moving average of those that are slow without recovery.</summary>
    private const double AverageWeight = 1.0 / 256;

    private const double ShareMin = 1.0 / 64;
    private const double ShareAtFirst = 1.0 / 16;

    /// <summary>With a target, one operation in a hundred may miss it.</summary>
    private const double SlowWithTarget = 1.0 / 100;

    /// <summary>With a target the limit is only where the search begins. This is far beyond what the disk is taken to manage.</summary>
    private const double ShareMaxWithTarget = 16;

    /// <summary>
    /// Steps of the percentile estimate. It is the 25th, since three writes above raise it as much as one below lowers it.
    /// </summary>
    private const double EstimateUp = 1.005;
    private const double EstimateDown = 0.985;

    /// <summary>
    /// After this time without a write, no client is disturbed. After this time without recovery, writes tell how slow they are without it.
    /// </summary>
    private const long QuietUs = 250_000;

    private double _undisturbedUs;
    private double _slowWithoutRecovery = SlowMax / 2; // A guess, until writes without recovery have been seen.
    private double _increase;
    private double _share = ShareAtFirst;
    private long _answeredUs = long.MinValue / 2;
    private long _askedUs = long.MinValue / 2;

    /// <summary><c>osd_recovery_latency_target</c>. With 0, the pace depends on how long writes take without recovery.</summary>
    public long TargetUs
    {
        get;
        set
        {
            if (field != value)
            {
                (field, _share, _askedUs) = (value, ShareAtFirst, long.MinValue / 2); // The search begins anew.
            }
        }
    }

    /// <summary>The share of its limit that recovery may use now. To be asked only while recovery has work.</summary>
    public double ShareAt(long nowUs)
    {
        if (nowUs - _askedUs >= QuietUs)
        {
            // Chosen so that decreases and increases cancel out when exactly the tolerated part of all writes is slow.
            double tolerated = TargetUs > 0 ? SlowWithTarget : Math.Clamp(SlowGrowth * _slowWithoutRecovery, SlowMin, SlowMax);
            _increase = Math.Pow(Decrease, -tolerated / (1 - tolerated));
        }

        _askedUs = nowUs;
        return nowUs - _answeredUs < QuietUs ? _share : 1;
    }

    /// <summary>Notes how long a client's small read took. Most come from memory, so only a target can tell which are slow.</summary>
    public void OnRead(long tookUs, long nowUs)
    {
        if (TargetUs > 0)
        {
            Steer(tookUs > TargetUs, nowUs);
        }
    }

    /// <summary>Notes how long a client's small write took.</summary>
    /// <param name="tookUs">The time from its arrival to its answer.</param>
    /// <param name="nowUs">The time of the answer.</param>
    public void OnWrite(long tookUs, long nowUs)
    {
        if (_undisturbedUs == 0)
        {
            _undisturbedUs = Math.Max(1, tookUs);
        }

        bool isSlow = tookUs > SlowFactor * _undisturbedUs;
        if (nowUs - _askedUs >= QuietUs)
        {
            _slowWithoutRecovery += ((isSlow ? 1 : 0) - _slowWithoutRecovery) * AverageWeight;
        }

        Steer(TargetUs > 0 ? tookUs > TargetUs : isSlow, nowUs);
        _undisturbedUs *= tookUs > _undisturbedUs ? EstimateUp : EstimateDown;
    }

    private void Steer(bool isSlow, long nowUs)
    {
        _answeredUs = nowUs;
        _share = nowUs - _askedUs >= QuietUs ? ShareAtFirst
            : isSlow ? Math.Max(_share * Decrease, ShareMin)
            : Math.Min(_share * _increase, TargetUs > 0 ? ShareMaxWithTarget : 1);
    }
}
