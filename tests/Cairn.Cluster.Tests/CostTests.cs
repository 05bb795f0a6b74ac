using System.Text.Json;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>
/// Upper bounds on the cost of an operation, in units that can be counted on any host: system calls, wakeups, allocated
/// bytes and copies. Except for <see cref="Budgets"/>, each bound is what an unbatched path would need, or twice the
/// observed value.
/// </summary>
/// <remarks>
/// The test runs alone, because on a busy host the allocations of timers would hide those of the operations.
/// </remarks>
[Collection(nameof(CostTests))]
[CollectionDefinition(nameof(CostTests), DisableParallelization = true)]
public sealed class CostTests
{
    private const int MaxPasses = 5;

    /// <summary>
    /// What the timers of the three OSDs allocate while a pass runs, and likewise those of the benchmark's client. This
    /// was measured as the slope of a pass's allocations over its duration, which is ten times longer on a busy host.
    /// </summary>
    private const int BackgroundBytesPerSecond = 220_000;

    /// <summary>
    /// The bytes that a 4 KiB operation may allocate in the native build: about 7% more than in release 0.1. Lower a
    /// budget after an improvement, and give the reason for raising one. The client's budget includes up to 2 MB per
    /// pass for the benchmark itself.
    /// </summary>
    private static readonly AllocationBudget[] Budgets =
    [
        new("data", "write", Operations: 3000, OsdBytes: 9_600, ClientBytes: 1_800),
        new("data", "read", Operations: 3000, OsdBytes: 3_250, ClientBytes: 2_000),
        new("erasure", "write", Operations: 1000, OsdBytes: 72_000, ClientBytes: 3_300),
        new("erasure", "read", Operations: 1000, OsdBytes: 14_500, ClientBytes: 3_500),
    ];

    [Fact]
    public async Task An_operation_stays_within_its_budget_of_system_calls_wakeups_allocations_and_copies()
    {
        // Frequent reports would add allocations that depend on how long the operations take.
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3, "osd_mon_report_interval=5s");
        await cluster.CairnAsync("pool", "create", "erasure", "--erasure", "2+1", "--pg-num", "4");
        await cluster.CreatePoolAsync("data", pgs: 16);

        // Five frames: to the primary, to two replicas, and back from them, plus the reply to the client. Each OSD's
        // commit may wake its loop.
        JsonElement small = await BenchAsync(
            cluster,
            "write",
            "--size",
            "4KiB",
            "--objects",
            "3000",
            "--duration",
            "0s",
            "-t",
            "16",
            "--keep",
            "--verify"
        );
        Assert.InRange(SumOverOsds(small, "sends_per_op"), double.Epsilon, 6);
        Assert.InRange(SumOverOsds(small, "receives_per_op"), double.Epsilon, 10);
        Assert.InRange(SumOverOsds(small, "wakes_per_op"), 0, 4);
        Assert.InRange(SumOverOsds(small, "allocated_bytes_per_op"), 1, 40_000);
        Assert.Equal(0, small.GetProperty("mismatches").GetInt64());

        JsonElement read = await BenchAsync(cluster, "read", "--duration", "0s", "-t", "16", "--verify");
        Assert.InRange(SumOverOsds(read, "sends_per_op"), double.Epsilon, 1.5);
        Assert.InRange(SumOverOsds(read, "wakes_per_op"), 0, 1);
        Assert.InRange(SumOverOsds(read, "allocated_bytes_per_op"), 1, 20_000);

        // No payload-sized allocation is made, although the data passes through three OSDs.
        JsonElement large = await BenchAsync(
            cluster,
            "write",
            "--size",
            "1MiB",
            "--objects",
            "100",
            "--duration",
            "0s",
            "-t",
            "8",
            "--verify",
            "--name",
            "large"
        );
        Assert.InRange(SumOverOsds(large, "allocated_bytes_per_op"), 1, 1 << 20);
        Assert.All(GetOsdProcesses(large), static osd =>
            Assert.InRange(osd.GetProperty("copies_per_byte").GetDouble(), 0, 0.5)
        );

        // These come last, when the caches and pools have stopped growing.
        foreach (AllocationBudget budget in Budgets)
        {
            await AssertWithinBudgetAsync(cluster, budget);
        }
    }

    /// <summary>
    /// Runs a fixed number of operations one at a time, so that batching does not depend on the host's load. Growing
    /// caches and background work can only add allocations, so the cheapest pass is the best measurement.
    /// </summary>
    private static async Task AssertWithinBudgetAsync(TestCluster cluster, AllocationBudget budget)
    {
        string[] objects =
            budget.Work == "write" ? ["--size", "4KiB", "--objects", $"{budget.Operations}", "--keep"] : [];
        string[] command =
        [
            "bench",
            budget.Work,
            "-p",
            budget.Pool,
            "--name",
            "budget",
            "--duration",
            "0s",
            "-t",
            "1",
            "--format",
            "json",
            .. objects,
        ];
        List<string> passes = [];
        while (passes.Count < MaxPasses)
        {
            JsonElement report = JsonSerializer.Deserialize<JsonElement>(await cluster.CairnAsync(command));
            Assert.Equal(budget.Operations, report.GetProperty("ops").GetInt32());
            JsonElement client = report
                .GetProperty("processes")
                .EnumerateArray()
                .Single(static process => process.GetProperty("name").ValueEquals("client"));
            double backgroundBytes =
                BackgroundBytesPerSecond * report.GetProperty("seconds").GetDouble() / budget.Operations;
            double clientBytes = client.GetProperty("allocated_bytes_per_op").GetDouble() - backgroundBytes;
            double osdBytes = SumOverOsds(report, "allocated_bytes_per_op") - backgroundBytes;
            passes.Add($"OSDs {osdBytes:0}, client {clientBytes:0}");
            TestContext.Current.TestOutputHelper?.WriteLine(
                $"{budget}: {passes[^1]}, in {report.GetProperty("seconds")} s"
            );
            if (osdBytes <= budget.OsdBytes && clientBytes <= budget.ClientBytes)
            {
                return;
            }
        }

        Assert.Fail(
            $"Every pass exceeded {budget}. The allocated bytes per operation were: {string.Join("; ", passes)}"
        );
    }

    private static async Task<JsonElement> BenchAsync(TestCluster cluster, string work, params string[] arguments) =>
        JsonSerializer.Deserialize<JsonElement>(
            await cluster.CairnAsync(["bench", work, "-p", "data", "--format", "json", .. arguments])
        );

    private static IEnumerable<JsonElement> GetOsdProcesses(JsonElement report) =>
        report
            .GetProperty("processes")
            .EnumerateArray()
            .Where(static p => p.GetProperty("name").GetString()!.StartsWith("osd.", StringComparison.Ordinal));

    private static double SumOverOsds(JsonElement report, string what)
    {
        Assert.Equal(3, GetOsdProcesses(report).Count());
        return GetOsdProcesses(report).Sum(osd => osd.GetProperty(what).GetDouble());
    }

    /// <param name="OsdBytes">The total of all three OSDs.</param>
    private sealed record AllocationBudget(string Pool, string Work, int Operations, int OsdBytes, int ClientBytes);
}
