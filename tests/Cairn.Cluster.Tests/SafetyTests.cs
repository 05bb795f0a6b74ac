using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>The predictions of <c>ok-to-stop</c> match what actually happens.</summary>
[Soak]
public sealed class SafetyTests
{
    [Fact]
    public async Task Stopping_OSDs_leaves_every_PG_serving_exactly_when_ok_to_stop_allows_it()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 4);
        await cluster.CreatePoolAsync("data", pgs: 32);
        Assert.Equal((0, "safe to stop osd.0\n"), await RunCheckAsync(cluster, "osd", "ok-to-stop", "0"));
        Assert.Equal(1, (await RunCheckAsync(cluster, "osd", "ok-to-stop", "0", "host1")).Code);
        Assert.Equal(1, (await RunCheckAsync(cluster, "osd", "safe-to-destroy", "0")).Code);
        await cluster.DevAsync("stop", "osd.0");
        await cluster.WaitForAsync("osd.0 down, and all PGs active", static s =>
            s.OsdsUp == 3 && s.PgStates.All(static p => IsActive(p.State))
        );

        (int code, string answer) = await RunCheckAsync(cluster, "osd", "ok-to-stop", "host1", "-f", "json");
        Assert.Equal(1, code);
        ErrorAssert.Mentions(answer, ErrorCode.UnsafeToStop.GetName());
        await cluster.DevAsync("stop", "osd.1");
        await cluster.WaitForAsync("some PGs inactive", static s =>
            s.OsdsUp == 2 && s.PgStates.Any(static p => !IsActive(p.State))
        );

        Assert.Equal((0, "safe to stop mon.a\n"), await RunCheckAsync(cluster, "mon", "ok-to-stop", "a"));
        await cluster.DevAsync("stop", "mon.a");
        await cluster.WaitForAsync("a quorum without mon.a", static s =>
            s.Monitors.Monitors.All(static m => m.InQuorum == (m.Name != "a"))
        );
        ErrorAssert.Mentions(
            (await RunCheckAsync(cluster, "mon", "ok-to-stop", "mon.b", "-f", "json")).Output,
            ErrorCode.QuorumAtRisk.GetName()
        );
    }

    private static bool IsActive(string state) => state.StartsWith("active", StringComparison.Ordinal);

    private static async Task<(int Code, string Output)> RunCheckAsync(TestCluster cluster, params string[] question)
    {
        ProcessResult run = await cluster.TryCairnAsync(question);
        Assert.Equal("", ErrorOutput.RemoveWaitNotices(run.Error));
        return (run.ExitCode, run.Output);
    }
}
