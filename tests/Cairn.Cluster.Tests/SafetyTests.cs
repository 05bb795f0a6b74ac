using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>What <c>ok-to-stop</c> says is what happens.</summary>
public sealed class SafetyTests
{
    [Fact]
    public async Task OSDs_that_may_stop_leave_every_PG_serving_and_those_that_may_not_do_not()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 4);
        await cluster.CreatePoolAsync("data", pgs: 32);
        Assert.Equal((0, "yes: osd.0\n"), await AskAsync(cluster, "osd", "ok-to-stop", "0"));
        Assert.Equal(1, (await AskAsync(cluster, "osd", "ok-to-stop", "0", "host1")).Code);
        Assert.Equal(1, (await AskAsync(cluster, "osd", "safe-to-destroy", "0")).Code);
        await cluster.DevAsync("stop", "osd.0");
        await cluster.WaitForAsync(
            "osd.0 down, and all PGs active", static s => s.OsdsUp == 3 && s.PgStates.All(static p => IsActive(p.State)));

        (int code, string answer) = await AskAsync(cluster, "osd", "ok-to-stop", "host1", "-f", "json");
        Assert.Equal(1, code);
        ErrorAssert.Mentions(answer, ErrorCode.UnsafeToStop.Name());
        await cluster.DevAsync("stop", "osd.1");
        await cluster.WaitForAsync("PGs that do not serve", static s => s.OsdsUp == 2 && s.PgStates.Any(static p => !IsActive(p.State)));

        Assert.Equal((0, "yes: mon.a\n"), await AskAsync(cluster, "mon", "ok-to-stop", "a"));
        await cluster.DevAsync("stop", "mon.a");
        ErrorAssert.Mentions((await AskAsync(cluster, "mon", "ok-to-stop", "mon.b", "-f", "json")).Output, ErrorCode.QuorumAtRisk.Name());
    }

    private static bool IsActive(string state) => state.StartsWith("active", StringComparison.Ordinal);

    private static async Task<(int Code, string Output)> AskAsync(TestCluster cluster, params string[] question)
    {
        ProgramRun run = await cluster.TryCairnAsync(question);
        Assert.Equal("", run.Error);
        return (run.ExitCode, run.Output);
    }
}
