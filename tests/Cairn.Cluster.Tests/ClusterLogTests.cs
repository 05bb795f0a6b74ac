using System.Text.Json;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>
/// The cluster log of commands and health changes is durable, regardless of which monitors are running.
/// </summary>
[Soak]
public sealed class ClusterLogTests
{
    [Fact]
    public async Task Commands_and_health_changes_survive_a_restart_of_all_monitors()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 3);
        await cluster.CairnAsync("osd", "set", "noout");
        await WaitForLogAsync(cluster, "OSDMAP_FLAGS", "WRN OSDMAP_FLAGS: ");
        string commands = await cluster.CairnAsync("log", "--type", "command");
        Assert.Contains("client.admin (127.0.0.1): osd set noout", commands, StringComparison.Ordinal);
        string before = await cluster.CairnAsync("log", "--format", "json", "--until", "now");
        long since = await GetCheckStartAsync(cluster);

        await cluster.DevAsync("kill", "mon.a", "mon.b", "mon.c");
        await cluster.DevAsync("start", "mon.a", "mon.b", "mon.c");
        await cluster.WaitForAsync("the flag", static s => s.Health.Checks.Any(static c => c.Code == "OSDMAP_FLAGS"));
        Assert.Equal(since, await GetCheckStartAsync(cluster));
        await WaitForLogAsync(cluster, "MON_QUORUM_LOST", "ERR MON_QUORUM_LOST: ");
        await cluster.CairnAsync("osd", "unset", "noout");
        await WaitForLogAsync(cluster, "OSDMAP_FLAGS", "OK  OSDMAP_FLAGS cleared after ");

        // The new leader has the same log. Until it is elected, a follower that is still catching up may answer.
        await cluster.DevAsync("kill", await cluster.GetLeaderAsync());
        await cluster.WaitForAsync("a new leader", static _ => true);
        Assert.StartsWith(before, await cluster.CairnAsync("log", "--format", "json"), StringComparison.Ordinal);
    }

    private static async Task<long> GetCheckStartAsync(TestCluster cluster)
    {
        using JsonDocument health = JsonDocument.Parse(
            await cluster.CairnAsync("health", "detail", "--format", "json")
        );
        return health
            .RootElement.GetProperty("checks")
            .EnumerateArray()
            .Single(static c => c.GetProperty("code").GetString() == "OSDMAP_FLAGS")
            .GetProperty("since_unix_ms")
            .GetInt64();
    }

    private static Task<string> WaitForLogAsync(TestCluster cluster, string search, string expected) =>
        Hang.UntilAsync(
            () => cluster.CairnAsync("log", search),
            log => log.Contains(expected, StringComparison.Ordinal),
            expected
        );
}
