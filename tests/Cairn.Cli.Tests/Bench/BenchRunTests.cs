using Cairn.Bench;

namespace Cairn.Cli.Tests.Bench;

public sealed class BenchRunTests
{
    [Fact]
    public async Task Each_worker_performs_an_operation_even_if_the_time_is_up_when_it_starts()
    {
        BenchOptions options = new()
        {
            Name = "bench",
            Size = 1,
            OpSize = 1,
            InFlight = 4,
            Duration = TimeSpan.FromTicks(1),
        };
        bool[] hasRun = new bool[options.InFlight];
        BenchRun run = new(options, TimeProvider.System);

        await run.RunAsync(
            "write",
            long.MaxValue,
            (worker, _) => Task.FromResult(hasRun[worker] = true),
            null,
            CancellationToken.None
        );

        Assert.DoesNotContain(false, hasRun);
        Assert.InRange(run.CompletedCount, options.InFlight, long.MaxValue);
    }
}
