namespace Cairn.Buckets.Maintenance;

/// <summary>
/// Whether the cluster has recently refused a write of this process for lack of space. Garbage is then collected sooner,
/// at the expense of long downloads of deleted objects. Thread-safe.
/// </summary>
public sealed class SpaceShortage(TimeProvider time)
{
    private const long Never = long.MinValue;

    /// <summary>This exceeds the time for which the piece of a failed upload can still be in flight.</summary>
    private static readonly TimeSpan MaxGarbageDelay = TimeSpan.FromMinutes(1);

    private static readonly TimeSpan Duration = TimeSpan.FromMinutes(5);

    private long _reportedAt = Never;

    /// <summary>Records that a write has been refused for lack of space.</summary>
    public void Report() => Volatile.Write(ref _reportedAt, time.GetTimestamp());

    /// <summary>Returns the time for which garbage remains at present.</summary>
    public TimeSpan LimitDelay(TimeSpan configured)
    {
        long reportedAt = Volatile.Read(ref _reportedAt);
        bool isShort = reportedAt != Never && time.GetElapsedTime(reportedAt) < Duration;
        return isShort && configured > MaxGarbageDelay ? MaxGarbageDelay : configured;
    }
}
