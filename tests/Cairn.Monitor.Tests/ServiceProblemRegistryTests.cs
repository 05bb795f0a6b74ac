using Cairn.Common;
using Cairn.Monitor.Service;

namespace Cairn.Monitor.Tests;

public sealed class ServiceProblemRegistryTests
{
    [Fact]
    public async Task Problems_are_bounded_and_printable_and_end_with_the_next_report_or_after_a_minute()
    {
        FakeClock time = new();
        ServiceProblemRegistry registry = new(time);
        Task ReportAsync(string host, params string[] problems) =>
            registry.AddAsync(EntityName.Parse("client.s3"), new() { Instance = host, Problems = { problems } });
        IEnumerable<string> GetProblems() => registry.GetReports().SelectMany(static report => report.Problems);

        await ReportAsync("a", "\e[2J");
        Assert.Equal(["?[2J"], GetProblems());
        await ReportAsync("a");
        Assert.Empty(GetProblems());

        await Task.WhenAll(
            Enumerable
                .Range(0, 1000)
                .Select(i => ReportAsync($"{i}", [.. Enumerable.Repeat(new string('x', 9999), 99)]))
        );
        Assert.InRange(GetProblems().Sum(static problem => problem.Length), 1, 2 << 20);
        await registry.AddAsync(EntityName.Parse("client.other"), new());
        Assert.Contains(registry.GetReports(), static report => report.Client == "client.other");
        time.Timestamp += 61 * time.TimestampFrequency;
        Assert.Empty(GetProblems());
    }

    private sealed class FakeClock : TimeProvider
    {
        public long Timestamp { get; set; }

        public override long GetTimestamp() => Timestamp;
    }
}
