using System.Text.Json;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>`cairn bench` reads back what it wrote, in chunks of any size.</summary>
public sealed class BenchTests(SharedCluster shared)
{
    [Fact]
    [Soak]
    public async Task Kept_objects_are_complete_even_if_few_of_their_chunks_were_written()
    {
        TestCluster cluster = await shared.GetAsync();
        await cluster.CreatePoolAsync("bench", pgs: 16);
        await BenchAsync(
            cluster,
            "write",
            "--size",
            "256KiB",
            "--op-size",
            "1KiB",
            "--objects",
            "12",
            "--pattern",
            "random",
            "--duration",
            "0.1s",
            "--keep",
            "--verify"
        );
        await BenchAsync(cluster, "read", "--duration", "0.3s", "--verify");
        await BenchAsync(
            cluster,
            "read",
            "--op-size",
            "512",
            "--pattern",
            "sequential",
            "--duration",
            "0.3s",
            "--verify"
        );
        await BenchAsync(
            cluster,
            "mixed",
            "--size",
            "8KiB",
            "--op-size",
            "1KiB",
            "--objects",
            "20",
            "--duration",
            "0.3s",
            "--name",
            "mixed",
            "--verify"
        );
    }

    private static async Task BenchAsync(TestCluster cluster, string work, params string[] arguments)
    {
        JsonElement report = JsonSerializer.Deserialize<JsonElement>(
            await cluster.CairnAsync(["bench", work, "-p", "bench", "--format", "json", .. arguments])
        );
        Assert.True(report.GetProperty("ops").GetInt64() > 0);
        Assert.Equal(0, report.GetProperty("errors").GetInt64());
    }
}
