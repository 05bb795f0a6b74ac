using System.Diagnostics;
using System.Text.RegularExpressions;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>Tests what a command reports while the monitors have no quorum.</summary>
public sealed class QuorumTests
{
    [Fact]
    public async Task A_command_promptly_reports_the_missing_monitors_and_completes_when_one_is_started()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 0);
        await cluster.DevAsync("kill", "mon.b", "mon.c");
        var start = new ProcessStartInfo(CairnExecutable.GetPath("cairn"), ["status", "--conf", cluster.ConfPath])
        {
            RedirectStandardError = true,
            RedirectStandardOutput = true,
        };
        using Process status = Process.Start(start)!;
        Task<string> output = status.StandardOutput.ReadToEndAsync();
        string? notice = await status.StandardError.ReadLineAsync();
        if (notice?.Contains("mon.b", StringComparison.Ordinal) == false)
        {
            notice = await status.StandardError.ReadLineAsync(); // mon.a was too slow for the first probe.
        }

        Assert.Matches(
            @"^cairn: .*quorum.*mon\.a.*mon\.b \(127[.\d]+:\d+, .*\), mon\.c \(.*\)",
            notice);

        // Without a leader the command probes each monitor for only a second.
        await Hang.UntilAsync(() => cluster.CairnAsync("mon", "stat"), static table => Regex.IsMatch(table, "(?m)^a .* alive$"));
        await cluster.DevAsync("start", "mon.b", "--no-wait");
        Assert.Contains("quorum a,b", await output, StringComparison.Ordinal);
        await status.WaitForExitAsync();
        Assert.Equal(0, status.ExitCode);

        await cluster.DevAsync("kill", "mon.b");
        ProcessResult failed = await cluster.TryCairnAsync("status", "-o", "rados_mon_op_timeout=15s");
        Assert.Equal(1, failed.ExitCode);
        ErrorAssert.Printed(ErrorCode.MonitorUnreachable, failed.Error.Split('\n')[^2], "mon.a", "mon.b");
    }
}
