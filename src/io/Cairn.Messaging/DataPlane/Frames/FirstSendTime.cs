namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>The time at which a request was first sent, according to the sender's clocks.</summary>
public readonly struct FirstSendTime
{
    private readonly TimeProvider _clock;
    private readonly long _timestamp;
    private readonly DateTimeOffset _time;

    private FirstSendTime(TimeProvider clock)
    {
        _clock = clock;
        _timestamp = clock.GetTimestamp();
        _time = clock.GetUtcNow();
    }

    public static FirstSendTime Now(TimeProvider time) => new(time);

    /// <summary>
    /// The request's age, at least 1. Two clocks are used because the monotonic clock stops while the host is suspended
    /// and the wall clock may be set back. If the reported age is too low, an OSD might execute the request twice.
    /// </summary>
    public uint AgeMs
    {
        get
        {
            double monotonicAgeMs = _clock.GetElapsedTime(_timestamp).TotalMilliseconds;
            double wallClockAgeMs = (_clock.GetUtcNow() - _time).TotalMilliseconds;
            double ageMs = Math.Max(monotonicAgeMs, wallClockAgeMs) + 1;
            return (uint)Math.Clamp(ageMs, 1, uint.MaxValue);
        }
    }
}
