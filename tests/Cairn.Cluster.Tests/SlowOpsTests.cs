using System.Text.Json;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

[Soak]
public sealed class SlowOpsTests
{
    [Fact]
    public async Task Operations_blocked_by_a_hung_OSD_are_listed_and_raise_a_health_warning()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3, "osd_op_complaint_time=500ms");
        await cluster.CreatePoolAsync("data", pgs: 8);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        await using var recorder = new WriteRecorder(pool);
        await cluster.DevAsync("freeze", "osd.2");
        recorder.Start();

        await cluster.WaitForAsync("slow ops", static s => s.Health.Checks.Any(static c => c.Code == "SLOW_OPS"));
        int shown = await CountSlowOpsAsync(cluster, 0) + await CountSlowOpsAsync(cluster, 1);
        Assert.NotEqual(0, shown);

        await cluster.DevAsync("thaw", "osd.2");
        await recorder.WaitForMoreAsync(100);
        await cluster.WaitForAsync("no slow ops", static s => s.Health.Checks.All(static c => c.Code != "SLOW_OPS"));
        await recorder.StopAsync();
        await recorder.VerifyAsync(pool);
    }

    private static async Task<int> CountSlowOpsAsync(TestCluster cluster, int osd)
    {
        using JsonDocument reply = JsonDocument.Parse(
            await cluster.CairnAsync("osd", "ops", $"{osd}", "--slow", "--format", "json")
        );
        return reply.RootElement.GetProperty("ops").GetArrayLength();
    }
}
