using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Monitors;

namespace Cairn.Messaging.Tests.Configuration;

public sealed class KnownOptionsTests
{
    private static readonly OsdMap Map = new()
    {
        Fsid = Guid.Empty,
        Epoch = new Epoch(1),
        Crush = Crush.CrushMap.CreateDefault(),
        Osds = [new OsdState { Uuid = Guid.Empty }],
        Monitors = MonitorMap.Create([new MonitorEntry("a", "h:1", "h:2")]),
    };

    [Theory]
    [InlineData("osd", "mon_osd_down_out_interval", ErrorCode.OptionMisplaced)]
    [InlineData("osd.0", "osd_pool_default_size", ErrorCode.OptionMisplaced)]
    [InlineData("mon.a", "osd_max_backfills", ErrorCode.OptionMisplaced)]
    [InlineData("global", "rados_osd_op_timeout", ErrorCode.OptionMisplaced)]
    [InlineData("osd.77", "osd_max_backfills", ErrorCode.OsdNotFound)]
    [InlineData("mon.z", "log_level", ErrorCode.MonitorNotFound)]
    [InlineData("global", "osd_max_backfills", null)]
    [InlineData("osd.0", "log_level", null)]
    [InlineData("mon.a", "osd_pool_default_size", null)]
    public void A_central_option_is_refused_where_it_has_no_effect(string section, string name, ErrorCode? expected) =>
        Assert.Equal(expected, KnownOptions.ValidateSection(KnownOptions.Find(name)!, section, Map)?.Code);

    [Fact]
    public void The_nearest_option_is_suggested() =>
        Assert.Equal(
            " (did you mean 'osd_max_backfills'?)",
            KnownOptions.Catalog.FormatSuggestion("max_backfill", maxEdits: 5)
        );
}
