using Cairn.Common;
using Cairn.Monitor.Service;

namespace Cairn.Monitor.Tests;

public sealed class GatewayProblemRegistryTests
{
    [Fact]
    public async Task Problems_are_bounded_and_printable_and_end_with_the_next_report_or_after_a_minute()
    {
        FakeClock time = new();
        GatewayProblemRegistry registry = new(time);
        Task ReportAsync(string host, params string[] problems) =>
            registry.AddAsync(EntityName.Parse("client.s3"), new() { Instance = host, Problems = { problems } });

        await ReportAsync("a", "\e[2J");
        Assert.Equal(["client.s3 on a: ?[2J"], registry.GetProblems());
        await ReportAsync("a");
        Assert.Empty(registry.GetProblems());

        await Task.WhenAll(Enumerable.Range(0, 1000).Select(i => ReportAsync($"{i}", [.. Enumerable.Repeat(new string('x', 9999), 99)])));
        Assert.InRange(registry.GetProblems().Sum(static problem => problem.Length), 1, 2 << 20);
        time.Timestamp += 61 * time.TimestampFrequency;
        Assert.Empty(registry.GetProblems());
    }

    private sealed class FakeClock : TimeProvider
    {
        public long Timestamp { get; set; }

        public override long GetTimestamp() => Timestamp;
    }
}
