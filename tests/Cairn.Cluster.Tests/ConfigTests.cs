using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>Options that the monitors keep take effect on daemons that run.</summary>
public sealed class ConfigTests
{
    [Fact]
    public async Task An_option_holds_for_daemons_that_run_and_they_tell_where_it_comes_from()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await cluster.CreatePoolAsync("data");
        string file = Path.Combine(cluster.Folder, "file");
        await File.WriteAllBytesAsync(file, new byte[20_000]);
        await cluster.CairnAsync("put", "-p", "data", file, "before");

        await cluster.CairnAsync("config", "set", "osd", "osd_max_write_size", "10000");
        await cluster.CairnAsync("config", "set", "osd", "osd_mclock_scheduler_background_recovery_lim", "0.5");
        await cluster.CairnAsync("config", "set", "global", "log_level", "debug");
        await cluster.CairnAsync("config", "set", "osd.1", "osd_memory_target", "700MiB");
        foreach (string osd in (string[])["osd.0", "osd.1", "osd.2"])
        {
            await WaitForShownAsync(cluster, osd, "log_level", "debug", "monitors", "-");
            await WaitForShownAsync(cluster, osd, "osd_max_write_size", "10000", "monitors", "-");
        }

        await WaitForShownAsync(cluster, "mon.a", "log_level", "debug", "monitors", "-");
        await WaitForShownAsync(cluster, "osd.1", "osd_memory_target", "512MiB", "default", "700MiB");
        ProgramRun refused = await cluster.TryCairnAsync("put", "-p", "data", file, "after");
        Assert.Equal(1, refused.ExitCode);
        Assert.Contains("osd_max_write_size", refused.Error, StringComparison.Ordinal);

        ProgramRun tooLate = await cluster.TryCairnAsync("config", "set", "mon", "mon_election_timeout", "1s");
        ErrorAssert.Printed(ErrorCode.OptionMisplaced, tooLate.Error, "mon_election_timeout");
        ProgramRun cutsOff = await cluster.TryCairnAsync("config", "set", "global", "ms_mode", "crc");
        ErrorAssert.Printed(ErrorCode.OptionMisplaced, cutsOff.Error, "ms_mode");
        ProgramRun unread = await cluster.TryCairnAsync("config", "set", "client", "rados_osd_op_timeout", "30s");
        ErrorAssert.Printed(ErrorCode.OptionMisplaced, unread.Error, "[client]");

        await cluster.CairnAsync("config", "rm", "osd", "osd_max_write_size");
        await WaitForShownAsync(cluster, "osd.2", "osd_max_write_size", "90MiB", "default", "-");
        await WaitForShownAsync(cluster, "osd.1", "osd_max_write_size", "90MiB", "default", "-");
        await WaitForShownAsync(cluster, "osd.0", "osd_max_write_size", "90MiB", "default", "-");
        await cluster.CairnAsync("put", "-p", "data", file, "after");

        // Only who writes debug lines tells of a link that closed.
        await cluster.DevAsync("kill", "osd.2");
        await ClusterWaiting.WaitForLogAsync(Path.Combine(cluster.Folder, "log", "osd.0.log"), "<7>");
    }

    private static Task<string> WaitForShownAsync(TestCluster cluster, string daemon, params string[] line) => Hang.UntilAsync(
        () => cluster.CairnAsync("config", "show", daemon, line[0]),
        shown => shown.Split('\n')[1].Split(' ', StringSplitOptions.RemoveEmptyEntries).SequenceEqual(line),
        $"{daemon}: {string.Join(' ', line)}");
}
