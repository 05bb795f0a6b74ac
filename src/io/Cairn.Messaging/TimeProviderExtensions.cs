namespace Cairn.Messaging;

/// <summary>Shorthands for reading a <see cref="TimeProvider"/>.</summary>
public static class TimeProviderExtensions
{
    /// <summary>Returns monotonic milliseconds since an arbitrary origin.</summary>
    public static long GetMonotonicMs(this TimeProvider time) => (long)time.GetElapsedTime(0).TotalMilliseconds;

    /// <summary>Returns the deadline of a gRPC call that starts now.</summary>
    public static DateTime GetDeadline(this TimeProvider time, TimeSpan timeout) =>
        time.GetUtcNow().UtcDateTime + timeout;
}
