using System.Text.Json;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>
/// Upper bounds on the cost of an operation, in units that can be counted on any host: system calls, wakeups, allocated bytes and copies.
/// Each bound is what an unbatched path would need, or twice the observed value, so only major regressions exceed it.
/// </summary>
public sealed class CostTests
{
    [Fact]
    public async Task An_operation_stays_within_its_budget_of_system_calls_wakeups_allocations_and_copies()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await cluster.CreatePoolAsync("data", pgs: 16);

        // Five frames: to the primary, to two replicas, and back from them, plus the reply to the client. Each OSD's commit may wake its
        // loop.
        JsonElement small = await BenchAsync(
            cluster, "write", "--size", "4KiB", "--objects", "3000", "--duration", "0s", "-t", "16", "--keep", "--verify");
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
            cluster, "write", "--size", "1MiB", "--objects", "100", "--duration", "0s", "-t", "8", "--verify", "--name", "large");
        Assert.InRange(SumOverOsds(large, "allocated_bytes_per_op"), 1, 1 << 20);
        Assert.All(GetOsdProcesses(large), static osd => Assert.InRange(osd.GetProperty("copies_per_byte").GetDouble(), 0, 0.5));
    }

    private static async Task<JsonElement> BenchAsync(TestCluster cluster, string work, params string[] arguments) =>
        JsonSerializer.Deserialize<JsonElement>(await cluster.CairnAsync(["bench", work, "-p", "data", "--format", "json", .. arguments]));

    private static IEnumerable<JsonElement> GetOsdProcesses(JsonElement report) =>
        report.GetProperty("processes").EnumerateArray().Where(
            static p => p.GetProperty("name").GetString()!.StartsWith("osd.", StringComparison.Ordinal));

    private static double SumOverOsds(JsonElement report, string what)
    {
        Assert.Equal(3, GetOsdProcesses(report).Count());
        return GetOsdProcesses(report).Sum(osd => osd.GetProperty(what).GetDouble());
    }
}
