using Cairn.Messaging;

namespace Cairn.Hosting.Listening;

/// <summary>
/// Limits the log messages that unauthenticated peers can trigger, so that they cannot fill a disk or push everything
/// else out of the journal.
/// </summary>
/// <remarks>
/// The framework's fixed window limiter does not follow a <see cref="TimeProvider"/>, and needs a timer.
/// </remarks>
public sealed class LogRateLimiter
{
    private const int LinesPerMinute = 60;
    private const long MinuteMs = 60_000;

    private readonly Lock _gate = new();
    private long _minute;
    private int _written;

    /// <summary>Counts one message, or returns false if the limit for the current minute has been reached.</summary>
    public bool TryAcquire(TimeProvider time)
    {
        lock (_gate)
        {
            long minute = time.GetMonotonicMs() / MinuteMs;
            if (minute != _minute)
            {
                _minute = minute;
                _written = 0;
            }

            if (_written >= LinesPerMinute)
            {
                return false;
            }

            _written++;
            return true;
        }
    }
}
