using System.Text.Json;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>A daemon that was killed is reported as crashed until an administrator archives the report.</summary>
[Soak]
public sealed class CrashReportTests
{
    [Fact]
    public async Task Killed_daemons_report_a_crash_at_their_next_start_and_stopped_ones_do_not()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 3);
        string leader = await cluster.GetLeaderAsync();
        string other = leader == "mon.a" ? "mon.b" : "mon.a";
        await cluster.CrashAsync("osd.1", other);
        await cluster.DevAsync("stop", "osd.2");
        await cluster.DevAsync("kill", "osd.0"); // A deliberate kill, as used in tests and demonstrations.
        await cluster.DevAsync("start", "all");

        string[] daemons = [other, "osd.1"];
        await cluster.WaitForAsync("both crashes", s =>
            s.Health.Checks.Any(c => c.Summary == $"{string.Join(", ", daemons)} crashed recently")
        );
        using JsonDocument crashes = JsonDocument.Parse(await cluster.CairnAsync("crash", "ls", "--format", "json"));
        Assert.Equal(
            daemons,
            crashes.RootElement.EnumerateArray().Select(static c => c.GetProperty("daemon").GetString()).Order()
        );
        string id = crashes.RootElement[0].GetProperty("id").GetString()!;
        Assert.Contains("exited unexpectedly", await cluster.CairnAsync("crash", "info", id), StringComparison.Ordinal);

        await cluster.CairnAsync("crash", "archive", "--all");
        await cluster.WaitForAsync("no warning", static s => s.Health.Checks.All(static c => c.Code != "RECENT_CRASH"));
    }
}
