using Cairn.Messaging;

namespace Cairn.Hosting.Listening;

/// <summary>Bounds the log lines that strangers can cause, so that they neither fill a disk nor push all else out of the journal.</summary>
internal sealed class LogAllowance
{
    private const int LinesPerMinute = 60;
    private const long MinuteMs = 60_000;

    private readonly Lock _gate = new();
    private long _minute;
    private int _written;

    public bool TryTake(TimeProvider time)
    {
        lock (_gate)
        {
            long minute = time.GetMonotonicMs() / MinuteMs;
            (_written, _minute) = (minute == _minute ? Math.Min(_written, LinesPerMinute) + 1 : 1, minute);
            return _written <= LinesPerMinute;
        }
    }
}
