namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>When a request was sent for the first time, by the clocks of its sender.</summary>
public readonly struct FirstSending
{
    private readonly TimeProvider _clock;
    private readonly long _timestamp;
    private readonly DateTimeOffset _time;

    private FirstSending(TimeProvider clock) => (_clock, _timestamp, _time) = (clock, clock.GetTimestamp(), clock.GetUtcNow());

    public static FirstSending Now(TimeProvider time) => new(time);

    /// <summary>
    /// The request's age, at least 1. Two clocks are used, because one stops while the machine sleeps and the other may be set back. An OSD
    /// that is told too low an age might carry the request out again.
    /// </summary>
    public uint AgeMs =>
        (uint)Math.Clamp(Math.Max(
            _clock.GetElapsedTime(_timestamp).TotalMilliseconds, (_clock.GetUtcNow() - _time).TotalMilliseconds) + 1, 1, uint.MaxValue);
}
