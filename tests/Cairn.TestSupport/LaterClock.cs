namespace Cairn.TestSupport;

/// <summary>The system clock, with timestamps that a test can move forward. Timers still run in real time.</summary>
internal sealed class LaterClock : TimeProvider
{
    public TimeSpan Later { get; set; }

    public override long GetTimestamp() => base.GetTimestamp() + (long)(Later.TotalSeconds * TimestampFrequency);
}
