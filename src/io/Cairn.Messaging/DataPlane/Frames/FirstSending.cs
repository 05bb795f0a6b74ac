using System.Diagnostics;

namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>When a request was sent for the first time, by the clocks of its sender.</summary>
public readonly struct FirstSending
{
    private readonly long _timestamp;
    private readonly DateTime _time;

    private FirstSending(long timestamp, DateTime time) => (_timestamp, _time) = (timestamp, time);

    public static FirstSending Now => new(Stopwatch.GetTimestamp(), DateTime.UtcNow);

    /// <summary>
    /// The request's age, at least 1. Two clocks are used, because one stops while the machine sleeps and the other may be set back. An OSD
    /// that is told too low an age might carry the request out again.
    /// </summary>
    public uint AgeMs =>
        (uint)Math.Clamp(Math.Max(
            Stopwatch.GetElapsedTime(_timestamp).TotalMilliseconds, (DateTime.UtcNow - _time).TotalMilliseconds) + 1, 1, uint.MaxValue);
}
