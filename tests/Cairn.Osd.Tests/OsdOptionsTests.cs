using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Pg;

namespace Cairn.Osd.Tests;

public sealed class OsdOptionsTests
{
    /// <summary>
    /// The defaults are defined twice: for `cairn config help`, and for the PG core's tests and the simulator.
    /// </summary>
    [Fact]
    public void The_defaults_of_the_configuration_and_the_PG_core_match() =>
        Assert.Equal(new PgOptions(), CreateOptions().Pg);

    [Theory]
    [InlineData(3, 1, 1, 3)]
    [InlineData(8, 2, 2, 4)]
    [InlineData(3, 2, 2, 1)]
    [InlineData(3, 10, 3, 1)]
    public void All_PGs_together_stay_within_the_recovery_limit_of_the_OSD(
        int active,
        int backfills,
        int pgs,
        int objects
    )
    {
        OsdOptions options = CreateOptions(
            ("osd_recovery_max_active", $"{active}"),
            ("osd_max_backfills", $"{backfills}")
        );
        Assert.Equal((pgs, objects), (options.MaxBackfills, options.Pg.RecoveryMaxActive));
    }

    [Fact]
    public void Client_limits_come_from_the_configuration()
    {
        OsdOptions options = CreateOptions(
            ("osd_max_object_size", "40MiB"),
            ("osd_max_write_size", "33MiB"),
            ("osd_max_object_name_len", "100")
        );
        Assert.Equal(
            (40ul << 20, 33 << 20, 100),
            (options.Pg.Limits.MaxObjectBytes, options.Pg.Limits.MaxOperationBytes, options.Pg.Limits.MaxNameBytes)
        );
    }

    [Theory]
    [InlineData("osd_max_object_size")]
    [InlineData("osd_max_write_size")]
    public void A_limit_that_would_break_volumes_cannot_be_set(string name)
    {
        Assert.Throws<FormatException>(() => OptionValueParser.Validate(KnownOptions.Find(name)!, "31MiB"));
        Assert.Throws<ConfigException>(() => CreateOptions((name, "31MiB")));
    }

    private static OsdOptions CreateOptions(params (string Name, string Value)[] set) =>
        OsdOptions.From(
            KnownOptions.LoadConfig(
                null,
                "osd.0",
                [new("fsid", Guid.Empty.ToString()), .. set.Select(static s => KeyValuePair.Create(s.Name, s.Value))]
            ),
            id: 0
        );
}
