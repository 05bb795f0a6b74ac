using Cairn.Admin;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Tests.Shell;

public sealed class UnitFormatterTests
{
    [Theory]
    [InlineData(0, "0 B")]
    [InlineData(1023, "1023 B")]
    [InlineData(1536, "1.5 KiB")]
    [InlineData(654311424, "624 MiB")]
    [InlineData(2L << 40, "2.0 TiB")]
    public void Sizes_are_formatted_with_the_largest_unit_that_fits(double bytes, string text) =>
        Assert.Equal(text, UnitFormatter.FormatBytes(bytes));

    [Theory]
    [InlineData(999, "999")]
    [InlineData(4907, "4.9k")]
    [InlineData(12_000_000, "12M")]
    public void Counts_are_formatted_in_powers_of_a_thousand(double count, string text) =>
        Assert.Equal(text, UnitFormatter.FormatCount(count));

    [Theory]
    [InlineData(0.354, "0.35s")]
    [InlineData(45.9, "45s")]
    [InlineData(192, "3m12s")]
    [InlineData(7500, "2h05m")]
    [InlineData(190000, "2d04h")]
    public void Durations_are_formatted_with_their_two_leading_units(double seconds, string text) =>
        Assert.Equal(text, UnitFormatter.FormatDuration(TimeSpan.FromSeconds(seconds)));

    [Fact]
    public void A_time_beyond_the_calendar_is_shown_as_its_end()
    {
        Assert.StartsWith("9999-12-3", UnitFormatter.FormatTimestamp(long.MaxValue));
        Assert.StartsWith("9999-12-3", Cairn.Common.Timestamp.FormatUtc(long.MaxValue));
    }

    [Fact]
    public void A_percentage_of_zero_total_is_zero() => Assert.Equal("0.000", UnitFormatter.FormatPercent(0, 0));
}
