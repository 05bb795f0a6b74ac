namespace Cairn.Messaging.DataPlane;

/// <summary>
/// Data-plane statistics of this process since it started. Counters are updated once per batch or system call, so the
/// overhead is negligible.
/// </summary>
public static class DataPlaneCounters
{
    private static long Iterations;
    private static long Wakeups;
    private static long Receives;
    private static long Sends;
    private static long FramesReceived;
    private static long FramesSent;
    private static long PayloadBytes;
    private static long CopiedBytes;

    public static DataPlaneStats Read() =>
        new(
            Interlocked.Read(ref Iterations),
            Interlocked.Read(ref Wakeups),
            Interlocked.Read(ref Receives),
            Interlocked.Read(ref Sends),
            Interlocked.Read(ref FramesReceived),
            Interlocked.Read(ref FramesSent),
            Interlocked.Read(ref PayloadBytes),
            Interlocked.Read(ref CopiedBytes)
        );

    internal static void RecordLoopIteration() => Interlocked.Increment(ref Iterations);

    internal static void RecordWakeup() => Interlocked.Increment(ref Wakeups);

    internal static void RecordReceiveCall() => Interlocked.Increment(ref Receives);

    internal static void RecordSendCall() => Interlocked.Increment(ref Sends);

    internal static void RecordFramesReceived(int frames, long payload, long copied)
    {
        Interlocked.Add(ref FramesReceived, frames);
        Interlocked.Add(ref PayloadBytes, payload);
        Interlocked.Add(ref CopiedBytes, copied);
    }

    internal static void RecordFramesSent(int frames, long payload, long copied)
    {
        Interlocked.Add(ref FramesSent, frames);
        Interlocked.Add(ref PayloadBytes, payload);
        Interlocked.Add(ref CopiedBytes, copied);
    }
}

/// <param name="Iterations">The number of times an event loop waited.</param>
/// <param name="Wakeups">The number of times another thread had to wake an event loop.</param>
/// <param name="Receives">
/// The number of receive system calls. <paramref name="Sends"/> counts the send system calls.
/// </param>
/// <param name="PayloadBytes">The payload bytes sent and received.</param>
/// <param name="CopiedBytes">The payload bytes that were copied through one of the data plane's own buffers.</param>
public readonly record struct DataPlaneStats(
    long Iterations,
    long Wakeups,
    long Receives,
    long Sends,
    long FramesReceived,
    long FramesSent,
    long PayloadBytes,
    long CopiedBytes
);
