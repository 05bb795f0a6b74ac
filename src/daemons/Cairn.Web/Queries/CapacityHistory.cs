using System.Collections.Immutable;

namespace Cairn.Web.Queries;

/// <param name="BytesPerDay">The growth of the raw space that the pools take. It can be negative.</param>
/// <param name="BasisSeconds">The period over which it was measured.</param>
/// <param name="DaysLeft">The time until the first pool can store no more, or null if usage is not growing.</param>
internal sealed record CapacityForecast(double BytesPerDay, long BasisSeconds, double? DaysLeft);

/// <summary>
/// Hourly samples of the raw space that the pools take, for the last week. Unlike the OSDs' usage, that does not change
/// when an OSD fails.
/// </summary>
internal sealed record CapacityHistory(ImmutableArray<CapacitySample> Samples)
{
    private const long Hour = 3600;
    private const long Day = 24 * Hour;
    private const long Week = 7 * Day;
    private const long MinBasisSeconds = 300;

    /// <summary>
    /// Drops the samples that are older than a week, and adds one unless the last is less than an hour old. Samples
    /// from the future are dropped too, because the clock was wrong.
    /// </summary>
    /// <returns>The same instance if nothing has changed.</returns>
    public CapacityHistory Add(long now, long bytes)
    {
        ImmutableArray<CapacitySample> kept = Samples.RemoveAll(s => s.UnixSeconds > now || s.UnixSeconds < now - Week);
        bool hasRecentSample = !kept.IsEmpty && now - kept[^1].UnixSeconds < Hour;
        if (!hasRecentSample)
        {
            return new CapacityHistory(kept.Add(new CapacitySample(now, bytes)));
        }

        return kept.Length == Samples.Length ? this : new CapacityHistory(kept);
    }

    /// <summary>Extrapolates the growth from the oldest sample to the present.</summary>
    /// <param name="room">The raw space that can still be used.</param>
    /// <returns>Null until there are five minutes of history.</returns>
    public CapacityForecast? Forecast(long now, long bytes, double room)
    {
        if (Samples.IsEmpty)
        {
            return null;
        }

        CapacitySample oldest = Samples[0];
        long basisSeconds = now - oldest.UnixSeconds;
        if (basisSeconds < MinBasisSeconds)
        {
            return null;
        }

        double bytesPerDay = (double)(bytes - oldest.Bytes) * Day / basisSeconds;
        double? daysLeft = bytesPerDay > 0 ? room / bytesPerDay : null;
        return new CapacityForecast(bytesPerDay, basisSeconds, daysLeft);
    }
}
