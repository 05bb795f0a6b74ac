namespace Cairn.Client.Objecter;

/// <summary>
/// Decides whether consecutive small writes are sent in batches. OSDs then commit them together, which saves CPU on
/// both sides. However, a write that waits for others gains latency, increasingly so with more OSDs. An occasional
/// trial window therefore uses the opposite setting. Batching stays on unless it makes writes 25 % slower.
/// </summary>
/// <remarks>
/// Time is divided into windows of at least 50 ms, and the mean latency of each is measured. Each trial is a vote for
/// or against the normal setting, which changes once the votes against it lead by <see cref="MinTrials"/>.
/// </remarks>
internal sealed class AdaptiveBatchPolicy(long ticksPerSecond)
{
    private const int MinTrials = 3; // A single trial proves little, because any host stalls occasionally.

    // The number of windows between trials while the result is uncertain. It also delays the first trial, because
    // connecting takes time.
    private const int MinWindows = 16;
    private const int MaxWindows = 64;
    private const int MinReplies = 16;
    private const double MaxSlowdown = 1.25;
    private const int WindowsPerSecond = 20;

    private readonly long _windowTicks = ticksPerSecond / WindowsPerSecond;

    private long _windowStart;
    private long _totalLatencyTicks;
    private int _replies;
    private int _windowsUntilTrial = MinWindows;
    private int _windowsBetweenTrials = MinWindows;
    private double _normalLatency; // The mean latency in the last window that was not a trial.
    private double _trialLatency; // The mean latency in the last window, if that was a trial.
    private int _netVotesAgainst; // Trials against the normal setting, minus those for it.
    private bool _batchesNormally = true; // The normal setting, which applies to every window that is not a trial.

    /// <summary>Whether writes are currently batched.</summary>
    public bool IsEnabled { get; private set; } = true;

    /// <summary>Records the reply to a small write. Must be called for every small write.</summary>
    /// <param name="submitted">
    /// When the write was submitted, in ticks of <see cref="TimeProvider.GetTimestamp"/>.
    /// </param>
    public void OnReply(long submitted, long now)
    {
        // A write from the previous window may have been sent with the other setting.
        if (submitted < _windowStart)
        {
            return;
        }

        _totalLatencyTicks += now - submitted;
        _replies++;
        if (now - _windowStart >= _windowTicks && _replies >= MinReplies)
        {
            EndWindow((double)_totalLatencyTicks / _replies);
            _windowStart = now;
            _totalLatencyTicks = 0;
            _replies = 0;
        }
    }

    /// <summary>
    /// Records the mean latency of a time window, and chooses whether the next window batches writes.
    /// </summary>
    /// <remarks>
    /// Most windows use the normal setting. An occasional trial window uses the opposite, to compare the two.
    /// </remarks>
    private void EndWindow(double meanLatency)
    {
        bool wasTrial = IsEnabled != _batchesNormally;
        if (wasTrial)
        {
            _trialLatency = meanLatency;
        }
        else
        {
            RecordNormalWindow(meanLatency);
        }

        _windowsUntilTrial--;
        bool isTrialNext = _windowsUntilTrial == 0;
        IsEnabled = isTrialNext ? !_batchesNormally : _batchesNormally;
    }

    /// <summary>
    /// Records the latency of a window with the normal setting. If the previous window was a trial, both of its
    /// neighbors are now known, so it is evaluated.
    /// </summary>
    private void RecordNormalWindow(double meanLatency)
    {
        bool followsTrial = _trialLatency > 0;
        if (followsTrial)
        {
            // Compare with the faster adjacent window, in case the host was slow only before or after the trial.
            EvaluateTrial(Math.Min(_normalLatency, meanLatency));
            _trialLatency = 0;
        }

        _normalLatency = meanLatency;
    }

    /// <summary>
    /// Counts the last trial, which used the opposite of the normal setting, as a vote for or against that setting.
    /// Enough votes against it reverse it.
    /// </summary>
    /// <param name="baseline">The mean latency with the normal setting.</param>
    private void EvaluateTrial(double baseline)
    {
        bool isVoteAgainst = TrialFavorsBatching(baseline) != _batchesNormally;
        if (isVoteAgainst)
        {
            _netVotesAgainst++;
        }
        else if (_netVotesAgainst > 0)
        {
            _netVotesAgainst--;
        }

        ScheduleNextTrial();
        if (_netVotesAgainst == MinTrials)
        {
            _batchesNormally = !_batchesNormally;
            _netVotesAgainst = 0;
        }
    }

    /// <summary>Whether batching was at most <see cref="MaxSlowdown"/> times as slow in the last trial.</summary>
    private bool TrialFavorsBatching(double baseline)
    {
        double batchedLatency = _batchesNormally ? baseline : _trialLatency;
        double unbatchedLatency = _batchesNormally ? _trialLatency : baseline;
        return batchedLatency <= MaxSlowdown * unbatchedLatency;
    }

    private void ScheduleNextTrial()
    {
        // Trials become rarer while they confirm the setting, and frequent again once one disputes it.
        bool isUndisputed = _netVotesAgainst == 0;
        _windowsBetweenTrials = isUndisputed ? Math.Min(_windowsBetweenTrials * 2, MaxWindows) : MinWindows;
        _windowsUntilTrial = _windowsBetweenTrials;
    }
}
