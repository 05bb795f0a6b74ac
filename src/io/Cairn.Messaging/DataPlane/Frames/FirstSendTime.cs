namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>The time at which a request was first sent, according to the sender's clocks.</summary>
public readonly struct FirstSendTime
{
    private readonly TimeProvider _clock;
    private readonly long _timestamp;
    private readonly DateTimeOffset _time;

    private FirstSendTime(TimeProvider clock) =>
        (_clock, _timestamp, _time) = (clock, clock.GetTimestamp(), clock.GetUtcNow());

    public static FirstSendTime Now(TimeProvider time) => new(time);

    /// <summary>
    /// The request's age, at least 1. Two clocks are used because the monotonic clock stops while the host is suspended
    /// and the wall clock may be set back. If the reported age is too low, an OSD might execute the request twice.
    /// </summary>
    public uint AgeMs =>
        (uint)
            Math.Clamp(
                Math.Max(
                    _clock.GetElapsedTime(_timestamp).TotalMilliseconds,
                    (_clock.GetUtcNow() - _time).TotalMilliseconds
                ) + 1,
                1,
                uint.MaxValue
            );
}
