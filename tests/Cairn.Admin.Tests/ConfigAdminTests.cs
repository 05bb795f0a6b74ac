using Cairn.Admin.Config;
using Cairn.Client;

namespace Cairn.Admin.Tests;

/// <summary>Tests the options that the monitors store.</summary>
[Collection(nameof(ClusterFixture))]
public sealed class ConfigAdminTests(ClusterFixture fixture)
{
    private InProcessCluster Cluster => fixture.Cluster;

    [Theory]
    [InlineData("osd", "osd_max_write_size", "1MiB", ErrorCode.OptionInvalid, "32MiB")]
    [InlineData("osd", "osd_trace_endpoint", "http://me:hush@127.0.0.1:9/", ErrorCode.OptionInvalid, "password")]
    [InlineData("osd", "osd_max_bakfills", "2", ErrorCode.OptionUnknown, "osd_max_backfills")]
    [InlineData("mon", "mon_election_timeout", "1s", ErrorCode.OptionMisplaced, "mon_election_timeout")]
    [InlineData("global", "ms_mode", "crc", ErrorCode.OptionMisplaced, "ms_mode")]
    [InlineData("client", "rados_osd_op_timeout", "30s", ErrorCode.OptionMisplaced, "[client]")]
    public async Task An_unusable_option_is_refused_and_not_stored(
        string section,
        string name,
        string value,
        ErrorCode expected,
        string mention
    )
    {
        string before = await Cluster.CairnAsync("config", "dump");

        string error = await Cluster.AssertRefusedAsync(expected, "config", "set", section, name, value);

        ErrorAssert.Mentions(error, mention);
        Assert.Equal(before, await Cluster.CairnAsync("config", "dump"));
    }

    [Fact]
    public async Task The_options_of_a_daemon_are_listed_from_the_least_to_the_most_specific()
    {
        const string Name = "osd_max_backfills";
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(Cluster.ConfPath, "client.admin"));
        await admin.Config.SetAsync("osd.1", Name, "4");
        await admin.Config.SetAsync("global", Name, "2");
        await admin.Config.SetAsync("osd.2", Name, "5");
        await admin.Config.SetAsync("osd", Name, "3");

        IReadOnlyList<CentralOption> options = await admin.Config.ListAsync("osd.1");

        Assert.Equal(["2", "3", "4"], options.Where(static o => o.Name == Name).Select(static o => o.Value));
    }

    [Fact]
    public async Task A_running_monitor_adopts_an_option_and_returns_to_the_default_when_it_is_removed()
    {
        const string Name = "target_max_misplaced_ratio";
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(Cluster.ConfPath, "client.admin"));
        EffectiveOption original = await GetOptionAsync();

        await admin.Config.SetAsync("mon", Name, "0.25");
        EffectiveOption changed = await Hang.UntilAsync(GetOptionAsync, option => option != original);
        Assert.Equal(new EffectiveOption(Name, "0.25", Origin: "monitors", Next: ""), changed);

        await admin.Config.RemoveAsync("mon", Name);
        EffectiveOption restored = await Hang.UntilAsync(GetOptionAsync, option => option != changed);
        Assert.Equal(original, restored);

        async Task<EffectiveOption> GetOptionAsync() =>
            Assert.Single(await admin.Config.GetEffectiveAsync("mon.a", Name));
    }
}
