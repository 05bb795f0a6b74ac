namespace Cairn.Client.Objecter;

/// <summary>
/// Adaptive batching: decides whether consecutive small writes are sent together. OSDs then commit them together, which saves CPU
/// everywhere. But a write that waits for others loses time, and more so with more OSDs. So now and then one time window tries the opposite
/// setting. Batching stays on unless it makes writes a quarter slower.
/// </summary>
internal sealed class Gathering(long ticksPerSecond)
{
    private const int TrialsMin = 3; // One trial proves little: any machine stalls now and then.
    // The number of windows between trials while the result is in doubt. It also delays the first trial, because connecting takes time.
    private const int WindowsMin = 16;
    private const int WindowsMax = 64;
    private const int AnswersMin = 16;
    private const double SlowerMax = 1.25;

    private readonly long _window = ticksPerSecond / 20;

    private long _began;
    private long _ticks;
    private int _answers;
    private int _untilTrial = WindowsMin;
    private int _betweenTrials = WindowsMin;
    private double _last; // The mean latency in the last window that was not a trial.
    private double _trial; // The mean latency in the last window, if that was a trial.
    private int _against; // Trials against the current setting, minus those for it.
    private bool _pays = true;

    /// <summary>Whether writes are to wait for each other now.</summary>
    public bool IsOn { get; private set; } = true;

    /// <summary>Records the answer to a small write. Call it for each one.</summary>
    /// <param name="submitted">When the write was submitted, in ticks of <see cref="TimeProvider.GetTimestamp"/>.</param>
    public void OnAnswer(long submitted, long now)
    {
        // A write from the previous window may have been sent with the other setting.
        if (submitted < _began)
        {
            return;
        }

        _ticks += now - submitted;
        _answers++;
        if (now - _began >= _window && _answers >= AnswersMin)
        {
            EndWindow((double)_ticks / _answers);
            (_began, _ticks, _answers) = (now, 0, 0);
        }
    }

    private void EndWindow(double mean)
    {
        if (IsOn != _pays)
        {
            _trial = mean;
        }
        else
        {
            if (_trial > 0)
            {
                // Compare with the faster neighbouring window, in case the machine was slow only before or after the trial.
                Judge(Math.Min(_last, mean));
                _trial = 0;
            }

            _last = mean;
        }

        IsOn = _pays != (--_untilTrial == 0);
    }

    private void Judge(double usual)
    {
        bool isAgainst = _pays ? usual > SlowerMax * _trial : _trial <= SlowerMax * usual;
        _against = Math.Max(0, _against + (isAgainst ? 1 : -1));
        _betweenTrials = _against == 0 ? Math.Min(_betweenTrials * 2, WindowsMax) : WindowsMin;
        _untilTrial = _betweenTrials;
        if (_against == TrialsMin)
        {
            _pays = !_pays;
            _against = 0;
        }
    }
}
