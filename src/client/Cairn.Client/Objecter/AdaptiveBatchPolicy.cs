namespace Cairn.Client.Objecter;

/// <summary>
/// Decides whether consecutive small writes are sent in batches. OSDs then commit them together, which saves CPU on
/// both sides. However, a write that waits for others gains latency, increasingly so with more OSDs. An occasional
/// trial window therefore uses the opposite setting. Batching stays on unless it makes writes 25 % slower.
/// </summary>
/// <remarks>
/// Time is divided into windows of at least 50 ms, and the mean latency of each is measured. Each trial is a vote for
/// or against the current setting, which changes once the votes against it lead by <see cref="MinTrials"/>.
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
    private double _lastLatency; // The mean latency in the last window that was not a trial.
    private double _trialLatency; // The mean latency in the last window, if that was a trial.
    private int _netVotesAgainst; // Trials against the current setting, minus those for it.
    private bool _isBeneficial = true; // The current setting, which applies to every window that is not a trial.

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

    /// <summary>Records the result of a window, and chooses the setting for the next one.</summary>
    private void EndWindow(double meanLatency)
    {
        bool wasTrial = IsEnabled != _isBeneficial;
        if (wasTrial)
        {
            _trialLatency = meanLatency;
        }
        else
        {
            if (_trialLatency > 0)
            {
                // Compare with the faster adjacent window, in case the host was slow only before or after the trial.
                EvaluateTrial(Math.Min(_lastLatency, meanLatency));
                _trialLatency = 0;
            }

            _lastLatency = meanLatency;
        }

        _windowsUntilTrial--;
        bool isTrialNext = _windowsUntilTrial == 0;
        IsEnabled = isTrialNext ? !_isBeneficial : _isBeneficial;
    }

    /// <summary>Counts the vote of the last trial, and schedules the next trial.</summary>
    /// <param name="baseline">The mean latency with the current setting.</param>
    private void EvaluateTrial(double baseline)
    {
        double batchedLatency = _isBeneficial ? baseline : _trialLatency;
        double unbatchedLatency = _isBeneficial ? _trialLatency : baseline;
        bool favorsBatching = batchedLatency <= MaxSlowdown * unbatchedLatency;
        if (favorsBatching != _isBeneficial)
        {
            _netVotesAgainst++;
        }
        else if (_netVotesAgainst > 0)
        {
            _netVotesAgainst--;
        }

        bool isUndisputed = _netVotesAgainst == 0;
        _windowsBetweenTrials = isUndisputed ? Math.Min(_windowsBetweenTrials * 2, MaxWindows) : MinWindows;
        _windowsUntilTrial = _windowsBetweenTrials;

        if (_netVotesAgainst == MinTrials)
        {
            _isBeneficial = !_isBeneficial;
            _netVotesAgainst = 0;
        }
    }
}
