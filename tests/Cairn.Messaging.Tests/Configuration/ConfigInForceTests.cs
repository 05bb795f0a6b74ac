using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Messaging.Wire;

namespace Cairn.Messaging.Tests.Configuration;

public sealed class ConfigInForceTests
{
    private static readonly ConfigInForce AtStart = new ConfigInForce(
        CairnConfig.Parse(KnownOptions.Catalog, "[osd]\nosd_max_backfills = 2", "/etc/cairn/cairn.conf", EntityName.Osd(3), [], []))
        .StartedWith([new("osd_memory_target", "1GiB"), new("osd_max_backfills", "3")]);

    [Fact]
    public void What_the_monitors_keep_holds_at_the_start()
    {
        Assert.Equal(3, AtStart.Config.GetInt("osd_max_backfills"));
        Assert.Equal(1L << 30, AtStart.Config.GetBytes("osd_memory_target"));
    }

    [Fact]
    public void What_can_change_does_and_the_rest_is_told_to_wait_for_a_restart()
    {
        ConfigInForce now = AtStart.With([new("osd_memory_target", "2GiB"), new("osd_max_backfills", "5")]);
        Assert.Equal(5, now.Config.GetInt("osd_max_backfills"));
        Assert.Equal(1L << 30, now.Config.GetBytes("osd_memory_target"));
        ShowConfigReply.Types.Option[] shown = [.. now.Describe(all: false).Options];
        Assert.Equal(["osd_max_backfills", "osd_memory_target"], shown.Select(static o => o.Name));
        Assert.Equal(("5", "monitors", ""), (shown[0].Value, shown[0].Origin, shown[0].Next));
        Assert.Equal(("1GiB", "monitors", "2GiB"), (shown[1].Value, shown[1].Origin, shown[1].Next));
    }

    [Fact]
    public void An_option_of_a_newer_version_is_named_and_keeps_no_other_from_holding()
    {
        ConfigInForce now = AtStart.StartedWith([new("osd_from_the_future", "1"), new("osd_max_backfills", "5")]);
        Assert.Equal(5, now.Config.GetInt("osd_max_backfills"));
        Assert.Equal(["osd_from_the_future"], now.Unknown);
    }

    [Theory]
    [InlineData("rack1")]
    [InlineData("root=default host=")]
    public void A_place_in_CRUSH_that_no_OSD_could_start_with_is_no_value(string text) =>
        Assert.Throws<FormatException>(() => OptionValue.Check(KnownOptions.Find("crush_location")!, text));

    [Fact]
    public void What_the_monitors_keep_no_more_is_that_of_the_file_again()
    {
        ConfigInForce now = AtStart.With([]);
        Assert.Equal((2, "/etc/cairn/cairn.conf:2"), (now.Config.GetInt("osd_max_backfills"), now.Config.OriginOf("osd_max_backfills")));
        Assert.Equal("512MiB", now.Describe(all: true).Options.Single(static o => o.Name == "osd_memory_target").Next);
    }
}
