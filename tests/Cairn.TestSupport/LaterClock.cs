namespace Cairn.TestSupport;

/// <summary>The system clock, with timestamps that a test can move forward. Timers still run in real time.</summary>
internal sealed class LaterClock : TimeProvider
{
    private long? _stoppedAt;

    public TimeSpan Later { get; set; }

    public override long GetTimestamp() =>
        (_stoppedAt ?? base.GetTimestamp()) + (long)(Later.TotalSeconds * TimestampFrequency);

    /// <summary>
    /// From now on, only <see cref="Later"/> moves the timestamps. Call it before other threads use the clock.
    /// </summary>
    public void Stop() => _stoppedAt = base.GetTimestamp();
}
