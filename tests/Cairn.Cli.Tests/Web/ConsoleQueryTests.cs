using Cairn.Control;
using Cairn.Web.Api;
using Cairn.Web.Queries;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Cli.Tests.Web;

/// <summary>Tests the console's cache and its forecast on a fake clock.</summary>
public sealed class ConsoleQueryTests
{
    private const long Day = 86_400;

    private readonly FakeTimeProvider _time = new();

    [Theory]
    [InlineData(1)]
    [InlineData(20)]
    public async Task The_cluster_is_asked_once_in_two_seconds_however_many_tabs_are_open(int tabs)
    {
        QueryCache cache = new(_time);
        int fetches = 0;
        for (int request = 0; request < 60 * tabs; request++)
        {
            await cache.GetAsync(new("overview"), _ => Task.FromResult(new ResponseBody([(byte)++fetches])));
            _time.Advance(TimeSpan.FromSeconds(1) / tabs);
        }

        Assert.Equal(30, fetches);
    }

    [Fact]
    public async Task The_last_answer_outlasts_an_outage_and_any_number_of_searches_but_not_a_refusal()
    {
        QueryCache cache = new(_time);
        ResponseBody known = new([1]);
        Task<CachedResult> FailAsync(ErrorCode code)
        {
            _time.Advance(TimeSpan.FromMinutes(1));
            return cache.GetAsync(new("overview"), _ => throw new AdminException(code, "why"));
        }

        await cache.GetAsync(new("overview"), _ => Task.FromResult(known));
        for (int i = 0; i < 1000; i++)
        {
            await cache.GetAsync(new("log", "", $"{i}"), static _ => Task.FromResult(new ResponseBody([])));
        }

        Assert.Equal(new(known, TimeSpan.FromMinutes(1), "why"), await FailAsync(ErrorCode.MonitorUnreachable));
        await Assert.ThrowsAsync<AdminException>(() => FailAsync(ErrorCode.PermissionDenied));
        await Assert.ThrowsAsync<AdminException>(() => FailAsync(ErrorCode.MonitorUnreachable));
    }

    [Fact]
    public void The_forecast_extends_the_last_week_and_recovers_from_a_wrong_clock()
    {
        CapacityHistory history = new CapacityHistory([]).Add(3000 * Day, 5);
        for (long now = 0; now <= 30 * Day; now += 60)
        {
            history = history.Add(now, Math.Max(0, now - (20 * Day)));
        }

        Assert.Equal(new CapacityForecast(Day, 7 * Day, 4), history.Forecast(30 * Day, 10 * Day, room: 4 * Day));
        Assert.Null(history.Forecast(30 * Day, 0, room: 1)!.DaysLeft);
        Assert.Equal((7 * 24) + 1, history.Samples.Length);
    }
}
