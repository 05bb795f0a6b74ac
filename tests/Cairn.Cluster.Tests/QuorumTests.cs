using System.Diagnostics;
using System.Text.RegularExpressions;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>Tests what a command reports while the monitors have no quorum.</summary>
/// <remarks>
/// A command learns the monitors' names from a probe that lasts one second. On a busy host, any number of probes can
/// time out, so each step waits for the output that follows a successful one.
/// </remarks>
public sealed class QuorumTests
{
    [Fact]
    public async Task A_command_reports_the_missing_monitors_and_completes_when_one_is_started()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 0);
        await cluster.DevAsync("kill", "mon.b", "mon.c");
        var start = new ProcessStartInfo(CairnExecutable.GetPath("cairn"), ["status", "--conf", cluster.ConfPath])
        {
            RedirectStandardError = true,
            RedirectStandardOutput = true,
        };
        using Process status = Process.Start(start)!;
        try
        {
            Task<string> output = status.StandardOutput.ReadToEndAsync();
            string? notice = await Hang.UntilAsync(
                () => status.StandardError.ReadLineAsync(),
                static line => line is null || NamesMissingMonitor(line)
            );
            Assert.Matches(@"^cairn: .*quorum.*mon\.a.*mon\.b \(127[.\d]+:\d+, .*\), mon\.c \(.*\)", notice);

            await Hang.UntilAsync(
                () => cluster.CairnAsync("mon", "stat"),
                static table => Regex.IsMatch(table, "(?m)^a .* alive$")
            );
            await cluster.DevAsync("start", "mon.b", "--no-wait");
            await status.WaitForExitAsync().WaitAsync(Hang.Limit);
            Assert.Contains("quorum a,b", await output, StringComparison.Ordinal);
            Assert.Equal(0, status.ExitCode);
        }
        finally
        {
            status.Kill();
        }

        await cluster.DevAsync("kill", "mon.b");
        await AssertTimeoutNamesMonitorsAsync(cluster);
    }

    /// <summary>Doubles the command's timeout until it is long enough for a probe on this host.</summary>
    private static async Task AssertTimeoutNamesMonitorsAsync(TestCluster cluster)
    {
        string error = "";
        for (int seconds = 3; seconds < Hang.Limit.TotalSeconds && !NamesMissingMonitor(error); seconds *= 2)
        {
            ProcessResult failed = await cluster.TryCairnAsync("status", "-o", $"rados_mon_op_timeout={seconds}s");
            Assert.Equal(1, failed.ExitCode);

            // The error follows the notices, and its remedies follow the error.
            error = failed.Error.Split('\n').Last(static line => line.StartsWith("cairn: ", StringComparison.Ordinal));
        }

        ErrorAssert.Printed(ErrorCode.MonitorUnreachable, error, "mon.a", "mon.b");
    }

    private static bool NamesMissingMonitor(string line) => line.Contains("mon.b", StringComparison.Ordinal);
}
