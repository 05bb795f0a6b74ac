using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Messaging.Wire;

namespace Cairn.Messaging.Tests.Configuration;

public sealed class EffectiveConfigTests
{
    private static readonly EffectiveConfig AtStart = new EffectiveConfig(
        CairnConfig.Parse(
            KnownOptions.Catalog,
            "[osd]\nosd_max_backfills = 2",
            "/etc/cairn/cairn.conf",
            EntityName.Osd(3),
            [],
            []
        )
    ).WithStartupOptions([new("osd_memory_target", "1GiB"), new("osd_max_backfills", "3")]);

    [Fact]
    public void Central_options_apply_at_startup()
    {
        Assert.Equal(3, AtStart.Config.GetInt("osd_max_backfills"));
        Assert.Equal(1L << 30, AtStart.Config.GetBytes("osd_memory_target"));
    }

    [Fact]
    public void Runtime_options_change_immediately_and_others_are_reported_as_pending_a_restart()
    {
        EffectiveConfig now = AtStart.WithUpdatedOptions([
            new("osd_memory_target", "2GiB"),
            new("osd_max_backfills", "5"),
        ]);
        Assert.Equal(5, now.Config.GetInt("osd_max_backfills"));
        Assert.Equal(1L << 30, now.Config.GetBytes("osd_memory_target"));
        ShowConfigReply.Types.Option[] shown = [.. now.Describe(all: false).Options];
        Assert.Equal(["osd_max_backfills", "osd_memory_target"], shown.Select(static o => o.Name));
        Assert.Equal(("5", "monitors", ""), (shown[0].Value, shown[0].Origin, shown[0].PendingValue));
        Assert.Equal(("1GiB", "monitors", "2GiB"), (shown[1].Value, shown[1].Origin, shown[1].PendingValue));
    }

    [Fact]
    public void An_option_from_a_newer_release_is_reported_and_does_not_block_other_options()
    {
        EffectiveConfig now = AtStart.WithStartupOptions([
            new("osd_from_the_future", "1"),
            new("osd_max_backfills", "5"),
        ]);
        Assert.Equal(5, now.Config.GetInt("osd_max_backfills"));
        Assert.Equal(["osd_from_the_future"], now.UnknownOptions);
    }

    [Theory]
    [InlineData("rack1")]
    [InlineData("root=default host=")]
    public void An_invalid_CRUSH_location_is_rejected(string text) =>
        Assert.Throws<FormatException>(() => OptionValueParser.Validate(KnownOptions.Find("crush_location")!, text));

    [Fact]
    public void A_removed_central_option_reverts_to_the_value_in_the_file()
    {
        EffectiveConfig now = AtStart.WithUpdatedOptions([]);
        Assert.Equal(
            (2, "/etc/cairn/cairn.conf:2"),
            (now.Config.GetInt("osd_max_backfills"), now.Config.GetOrigin("osd_max_backfills"))
        );
        Assert.Equal(
            "512MiB",
            now.Describe(all: true).Options.Single(static o => o.Name == "osd_memory_target").PendingValue
        );
    }
}
