using Microsoft.Extensions.Logging;

namespace Cairn.S3.Maintenance;

/// <summary>What a gateway's maintenance works on, and how often.</summary>
/// <param name="Options">The options of the store. Their timeout for pending data is the length of a day.</param>
/// <param name="GetExpiryTimeMs">Returns the time by which lifecycle rules expire data.</param>
internal sealed record MaintenanceSettings(
    BucketStore Store,
    BucketOptions Options,
    Func<long> GetExpiryTimeMs,
    TimeProvider Time,
    ILogger Logger
)
{
    private const int PassesPerPeriod = 4;
    private const int MinIntervalMs = 100;
    private const int MaxIntervalMs = 300_000;

    /// <summary>The length of a day in lifecycle rules, which tests shorten.</summary>
    public long DayMs => (long)Options.PendingTimeout.TotalMilliseconds;

    /// <summary>The time between the end of a bucket's lifecycle pass and the start of its next one.</summary>
    public long LifecyclePeriodMs => DayMs / PassesPerPeriod;

    /// <summary>Returns the time between two searches for garbage that is due.</summary>
    public static TimeSpan GetInterval(TimeSpan garbageDelay, TimeSpan day)
    {
        double periodMs = Math.Min(garbageDelay.TotalMilliseconds, day.TotalMilliseconds);
        double intervalMs = Math.Clamp(periodMs / PassesPerPeriod, MinIntervalMs, MaxIntervalMs);
        return TimeSpan.FromMilliseconds(intervalMs);
    }

    /// <summary>Returns the time between two searches for work of a kind. A lack of space shortens it.</summary>
    public TimeSpan GetInterval(MaintenanceKind kind)
    {
        TimeSpan day = Options.PendingTimeout;
        TimeSpan delay = kind == MaintenanceKind.Garbage ? Store.Shortage.LimitDelay(Options.GarbageDelay) : day;
        return GetInterval(delay, day);
    }
}
