namespace Cairn.Osd.Scheduling;

/// <summary>
/// Congestion control for recovery: determines the share of its limit that recovery may use while clients are busy. No
/// fixed limit works, since disk performance varies a hundredfold, so the latency of small client writes serves as the
/// signal, like round-trip time in TCP. Each slow write reduces the recovery rate by a factor, and every other write
/// increases it slightly.
/// </summary>
/// <remarks>
/// A write is slow if it takes four times the baseline. The baseline is the 25th percentile of all writes, estimated
/// without storing samples: a write above the estimate raises it by 0.5%, and one below lowers it by 1.5%, which
/// balances when a quarter of the writes are below. The tolerated fraction of slow writes depends on the fraction
/// observed without recovery.
/// <para>
/// An administrator may set a latency target instead (<see cref="TargetUs"/>). Then 99% of small operations, including
/// reads, should meet it, and recovery may exceed its limit as long as they do.
/// </para>
/// <para>The framework's rate limiters have fixed limits, and take no feedback.</para>
/// </remarks>
internal sealed class RecoveryThrottle
{
    /// <summary>A write that takes this many times the baseline is slow.</summary>
    private const double SlowFactor = 4;

    /// <summary>
    /// The factor applied to the share for each slow write. A few in a row throttle recovery immediately.
    /// </summary>
    private const double DecreaseFactor = 0.85;

    /// <summary>Recovery may increase the number of slow writes by 50%.</summary>
    private const double SlowRatioGrowth = 1.5;

    /// <summary>The tolerated fraction of slow writes is at least 1 in 50 and at most 1 in 10.</summary>
    private const double MinSlowRatio = 1.0 / 50;
    private const double MaxSlowRatio = 1.0 / 10;

    /// <summary>The weight of one write in the moving average of slow writes without recovery.</summary>
    private const double AverageWeight = 1.0 / 256;

    private const double MinShare = 1.0 / 64;
    private const double InitialShare = 1.0 / 16;

    /// <summary>With a latency target, 1% of operations may miss it.</summary>
    private const double SlowRatioWithTarget = 1.0 / 100;

    /// <summary>
    /// The maximum share with a latency target, where the limit is only a starting point. This is far beyond the disk's
    /// assumed capacity.
    /// </summary>
    private const double MaxShareWithTarget = 16;

    /// <summary>
    /// The step sizes of the percentile estimate. It converges on the 25th percentile, since three steps up equal one
    /// step down.
    /// </summary>
    private const double EstimateIncreaseFactor = 1.005;
    private const double EstimateDecreaseFactor = 0.985;

    /// <summary>
    /// The quiet period. After this long without a write, clients are considered idle. After this long without
    /// recovery, writes are sampled as unaffected by recovery.
    /// </summary>
    private const long IdleThresholdUs = 250_000;

    /// <summary>
    /// A time so far in the past that it counts as idle, but that can be subtracted without overflow.
    /// </summary>
    private const long LongAgoUs = long.MinValue / 2;

    /// <summary>The estimated 25th percentile of the write latency, or 0 before the first write.</summary>
    private double _baselineUs;

    /// <summary>The fraction of writes that are slow without recovery. The initial value is only an estimate.</summary>
    private double _baselineSlowRatio = MaxSlowRatio / 2;

    /// <summary>The factor applied to the share for each operation that is not slow.</summary>
    private double _increase;
    private double _share = InitialShare;
    private long _lastReplyUs = LongAgoUs;

    /// <summary>The last time at which recovery had work, that is, the last call of <see cref="GetShare"/>.</summary>
    private long _lastQueryUs = LongAgoUs;

    /// <summary>
    /// <c>osd_recovery_latency_target</c>. If 0, the throttle is based on the write latency without recovery.
    /// </summary>
    public long TargetUs
    {
        get;
        set
        {
            if (field != value)
            {
                field = value;

                // The search for the right share starts over with the new target.
                _share = InitialShare;
                _lastQueryUs = LongAgoUs;
            }
        }
    }

    private bool HasTarget => TargetUs > 0;

    /// <summary>
    /// Returns the share of its limit that recovery may use now. Call this only while recovery has work.
    /// </summary>
    public double GetShare(long nowUs)
    {
        if (IsRecoveryIdle(nowUs))
        {
            // With this factor, decreases and increases cancel out when exactly the tolerated fraction of writes is
            // slow.
            double tolerated = GetToleratedSlowRatio();
            _increase = Math.Pow(DecreaseFactor, -tolerated / (1 - tolerated));
        }

        _lastQueryUs = nowUs;

        bool areClientsBusy = nowUs - _lastReplyUs < IdleThresholdUs;
        return areClientsBusy ? _share : 1;
    }

    /// <summary>
    /// Records the latency of a small client read. Most reads are served from memory, so they can be classified as slow
    /// only against a target.
    /// </summary>
    public void OnRead(long latencyUs, long nowUs)
    {
        if (HasTarget)
        {
            AdjustShare(isSlow: latencyUs > TargetUs, nowUs);
        }
    }

    /// <summary>Records the latency of a small client write.</summary>
    /// <param name="latencyUs">The time from arrival to reply.</param>
    /// <param name="nowUs">The time of the reply.</param>
    public void OnWrite(long latencyUs, long nowUs)
    {
        if (_baselineUs == 0)
        {
            _baselineUs = Math.Max(1, latencyUs);
        }

        bool isSlowForBaseline = latencyUs > SlowFactor * _baselineUs;
        if (IsRecoveryIdle(nowUs))
        {
            double sample = isSlowForBaseline ? 1 : 0;
            _baselineSlowRatio += (sample - _baselineSlowRatio) * AverageWeight;
        }

        bool isSlow = HasTarget ? latencyUs > TargetUs : isSlowForBaseline;
        AdjustShare(isSlow, nowUs);

        _baselineUs *= latencyUs > _baselineUs ? EstimateIncreaseFactor : EstimateDecreaseFactor;
    }

    private bool IsRecoveryIdle(long nowUs) => nowUs - _lastQueryUs >= IdleThresholdUs;

    private double GetToleratedSlowRatio()
    {
        if (HasTarget)
        {
            return SlowRatioWithTarget;
        }

        return Math.Clamp(SlowRatioGrowth * _baselineSlowRatio, MinSlowRatio, MaxSlowRatio);
    }

    private void AdjustShare(bool isSlow, long nowUs)
    {
        _lastReplyUs = nowUs;
        if (IsRecoveryIdle(nowUs))
        {
            _share = InitialShare;
        }
        else if (isSlow)
        {
            _share = Math.Max(_share * DecreaseFactor, MinShare);
        }
        else
        {
            double maxShare = HasTarget ? MaxShareWithTarget : 1;
            _share = Math.Min(_share * _increase, maxShare);
        }
    }
}
