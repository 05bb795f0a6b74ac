using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>Central configuration options take effect on running daemons.</summary>
[Soak]
public sealed class ConfigTests
{
    [Fact]
    public async Task An_option_takes_effect_on_running_daemons_and_they_report_its_source()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await cluster.CreatePoolAsync("data");
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        byte[] data = new byte[(32 << 20) + 1];
        await pool.WriteFullAsync("before", data);

        ProcessResult tooLow = await cluster.TryCairnAsync("config", "set", "osd", "osd_max_write_size", "1MiB");
        ErrorAssert.Printed(ErrorCode.OptionInvalid, tooLow.Error, "32MiB");
        ProcessResult secret = await cluster.TryCairnAsync(
            "config",
            "set",
            "osd",
            "osd_trace_endpoint",
            "http://me:hush@127.0.0.1:9/"
        );
        ErrorAssert.Printed(ErrorCode.OptionInvalid, secret.Error, "password");
        await cluster.CairnAsync("config", "set", "osd", "osd_max_write_size", "32MiB");
        await cluster.CairnAsync("config", "set", "osd", "osd_mclock_scheduler_background_recovery_lim", "0.5");
        await cluster.CairnAsync("config", "set", "global", "log_level", "debug");
        await cluster.CairnAsync("config", "set", "osd.1", "osd_memory_target", "700MiB");
        foreach (string osd in (string[])["osd.0", "osd.1", "osd.2"])
        {
            await WaitForOptionAsync(cluster, osd, "log_level", "debug", "monitors", "-");
            await WaitForOptionAsync(cluster, osd, "osd_max_write_size", "32MiB", "monitors", "-");
        }

        await WaitForOptionAsync(cluster, "mon.a", "log_level", "debug", "monitors", "-");
        await WaitForOptionAsync(cluster, "osd.1", "osd_memory_target", "512MiB", "default", "700MiB");
        CairnException refused = await Assert.ThrowsAsync<CairnException>(() => pool.WriteFullAsync("after", data));
        Assert.Contains("osd_max_write_size", refused.Message, StringComparison.Ordinal);
        await pool.WriteFullAsync("after", data.AsMemory(1));

        ProcessResult tooLate = await cluster.TryCairnAsync("config", "set", "mon", "mon_election_timeout", "1s");
        ErrorAssert.Printed(ErrorCode.OptionMisplaced, tooLate.Error, "mon_election_timeout");
        ProcessResult cutsOff = await cluster.TryCairnAsync("config", "set", "global", "ms_mode", "crc");
        ErrorAssert.Printed(ErrorCode.OptionMisplaced, cutsOff.Error, "ms_mode");
        ProcessResult unread = await cluster.TryCairnAsync("config", "set", "client", "rados_osd_op_timeout", "30s");
        ErrorAssert.Printed(ErrorCode.OptionMisplaced, unread.Error, "[client]");

        await cluster.CairnAsync("config", "rm", "osd", "osd_max_write_size");
        await WaitForOptionAsync(cluster, "osd.2", "osd_max_write_size", "90MiB", "default", "-");
        await WaitForOptionAsync(cluster, "osd.1", "osd_max_write_size", "90MiB", "default", "-");
        await WaitForOptionAsync(cluster, "osd.0", "osd_max_write_size", "90MiB", "default", "-");
        await pool.WriteFullAsync("after", data);

        // A closed link is logged only at debug level.
        await cluster.DevAsync("kill", "osd.2");
        await ClusterWaits.WaitForLogAsync(Path.Combine(cluster.DataDirectory, "log", "osd.0.log"), "<7>");
    }

    private static Task<string> WaitForOptionAsync(TestCluster cluster, string daemon, params string[] line) =>
        Hang.UntilAsync(
            () => cluster.CairnAsync("config", "show", daemon, line[0]),
            shown => shown.Split('\n')[1].Split(' ', StringSplitOptions.RemoveEmptyEntries).SequenceEqual(line),
            $"{daemon}: {string.Join(' ', line)}"
        );
}
