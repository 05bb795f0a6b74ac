namespace Cairn.Client.Objecter;

/// <summary>
/// Decides whether consecutive small writes are sent in batches. OSDs then commit them together, which saves CPU on
/// both sides. However, a write that waits for others gains latency, increasingly so with more OSDs. An occasional
/// trial window therefore uses the opposite setting. Batching stays on unless it makes writes 25 % slower.
/// </summary>
internal sealed class AdaptiveBatchPolicy(long ticksPerSecond)
{
    private const int MinTrials = 3; // A single trial proves little, because any host stalls occasionally.

    // The number of windows between trials while the result is uncertain. It also delays the first trial, because
    // connecting takes time.
    private const int MinWindows = 16;
    private const int MaxWindows = 64;
    private const int MinReplies = 16;
    private const double MaxSlowdown = 1.25;

    private readonly long _window = ticksPerSecond / 20;

    private long _windowStart;
    private long _ticks;
    private int _replies;
    private int _windowsUntilTrial = MinWindows;
    private int _windowsBetweenTrials = MinWindows;
    private double _lastLatency; // The mean latency in the last window that was not a trial.
    private double _trialLatency; // The mean latency in the last window, if that was a trial.
    private int _netVotesAgainst; // Trials against the current setting, minus those for it.
    private bool _isBeneficial = true;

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

        _ticks += now - submitted;
        _replies++;
        if (now - _windowStart >= _window && _replies >= MinReplies)
        {
            EndWindow((double)_ticks / _replies);
            (_windowStart, _ticks, _replies) = (now, 0, 0);
        }
    }

    private void EndWindow(double mean)
    {
        if (IsEnabled != _isBeneficial)
        {
            _trialLatency = mean;
        }
        else
        {
            if (_trialLatency > 0)
            {
                // Compare with the faster adjacent window, in case the host was slow only before or after the trial.
                EvaluateTrial(Math.Min(_lastLatency, mean));
                _trialLatency = 0;
            }

            _lastLatency = mean;
        }

        IsEnabled = _isBeneficial != (--_windowsUntilTrial == 0);
    }

    private void EvaluateTrial(double baseline)
    {
        bool isAgainst = _isBeneficial
            ? baseline > MaxSlowdown * _trialLatency
            : _trialLatency <= MaxSlowdown * baseline;
        _netVotesAgainst = Math.Max(0, _netVotesAgainst + (isAgainst ? 1 : -1));
        _windowsBetweenTrials = _netVotesAgainst == 0 ? Math.Min(_windowsBetweenTrials * 2, MaxWindows) : MinWindows;
        _windowsUntilTrial = _windowsBetweenTrials;
        if (_netVotesAgainst == MinTrials)
        {
            _isBeneficial = !_isBeneficial;
            _netVotesAgainst = 0;
        }
    }
}
