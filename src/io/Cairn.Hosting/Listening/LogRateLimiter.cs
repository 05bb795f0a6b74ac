using Cairn.Messaging;

namespace Cairn.Hosting.Listening;

/// <summary>
/// Limits the log messages that unauthenticated peers can trigger, so that they cannot fill a disk or push everything
/// else out of the journal.
/// </summary>
public sealed class LogRateLimiter
{
    private const int LinesPerMinute = 60;
    private const long MinuteMs = 60_000;

    private readonly Lock _gate = new();
    private long _minute;
    private int _written;

    public bool TryAcquire(TimeProvider time)
    {
        lock (_gate)
        {
            long minute = time.GetMonotonicMs() / MinuteMs;
            (_written, _minute) = (minute == _minute ? Math.Min(_written, LinesPerMinute) + 1 : 1, minute);
            return _written <= LinesPerMinute;
        }
    }
}
