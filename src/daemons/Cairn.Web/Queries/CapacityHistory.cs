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
internal sealed record CapacityHistory(ImmutableArray<(long UnixSeconds, long Bytes)> Samples)
{
    private const long Hour = 3600,
        Day = 24 * Hour,
        MinBasis = 300;

    /// <summary>Samples from the future are dropped too, because the clock was wrong.</summary>
    public CapacityHistory Add(long now, long bytes)
    {
        ImmutableArray<(long UnixSeconds, long)> kept = Samples.RemoveAll(s =>
            s.UnixSeconds > now || s.UnixSeconds < now - (7 * Day)
        );
        return kept is [.., var last] && now - last.UnixSeconds < Hour
            ? (kept.Length == Samples.Length ? this : new(kept))
            : new(kept.Add((now, bytes)));
    }

    /// <param name="room">The raw space that can still be used.</param>
    /// <returns>Null until there are five minutes of history.</returns>
    public CapacityForecast? Forecast(long now, long bytes, double room)
    {
        if (Samples is not [var first, ..] || now - first.UnixSeconds < MinBasis)
        {
            return null;
        }

        double perDay = (double)(bytes - first.Bytes) * Day / (now - first.UnixSeconds);
        return new(perDay, now - first.UnixSeconds, perDay > 0 ? room / perDay : null);
    }
}
