using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Options;

namespace Cairn.Messaging.Tests.Configuration;

public class CairnConfigTests
{
    private const string Path = "/etc/cairn/cairn.conf";

    [Fact]
    public void The_most_specific_section_wins()
    {
        const string Text = """
            [osd.0]
            osd_heartbeat_grace = 3s
            [global]
            osd heartbeat grace = 20s   ; Ceph writes names with blanks too
            osd_max_backfills = 4
            [osd]
            osd-heartbeat-grace = 10s
            """;
        Assert.Equal(TimeSpan.FromSeconds(3), Parse(Text, "osd.0").GetDuration("osd_heartbeat_grace"));
        Assert.Equal(TimeSpan.FromSeconds(10), Parse(Text, "osd.1").GetDuration("osd_heartbeat_grace"));
        Assert.Equal(TimeSpan.FromSeconds(20), Parse(Text, "client.admin").GetDuration("osd_heartbeat_grace"));
        Assert.Equal(4, Parse(Text, "osd.1").GetInt("osd_max_backfills"));
        Assert.Equal($"{Path}:2", Parse(Text, "osd.0").GetOrigin("osd_heartbeat_grace"));
    }

    [Fact]
    public void Later_sources_override_the_file()
    {
        CairnConfig config = CairnConfig.Parse(
            KnownOptions.Catalog,
            "[global]\nosd_max_backfills = 2",
            Path,
            EntityName.Osd(0),
            [new("osd_max_backfills", "3")],
            [new("osd_max_backfills", "5")]
        );
        Assert.Equal(5, config.GetInt("osd_max_backfills"));
        Assert.Equal(7, config.WithCentralOptions([new("osd_max_backfills", "7")]).GetInt("osd_max_backfills"));
    }

    [Fact]
    public void Metavariables_are_expanded()
    {
        CairnConfig config = Parse("[global]\nosd_data = $cluster_dir/data/$name-$id", "osd.12");
        Assert.Equal("/etc/cairn/data/osd.12-12", config.GetText("osd_data"));
        Assert.Equal("/etc/cairn/tls", config.TlsDirectory);
    }

    [Fact]
    public void Monitor_sections_define_the_initial_members()
    {
        CairnConfig config = Parse(
            "[mon.b]\nmon_addr=h2:1\nmon_raft_addr=h2:2\n[mon.a]\nmon_addr = [::1]:1\nmon_raft_addr = h1:2",
            "client.admin"
        );
        Assert.Equal(["a", "b"], config.InitialMembers.Select(m => m.Name));
        Assert.Equal(new HostPort("::1", 1), config.InitialMembers[0].Address);
        Assert.Equal("h2:2", config.InitialMembers[1].RaftAddress.ToString());
    }

    [Theory]
    [InlineData(
        "[global]\nosd_hartbeat_grace = 3s",
        ErrorCode.OptionUnknown,
        ":2:",
        "'osd_hartbeat_grace'",
        "'osd_heartbeat_grace'"
    )]
    [InlineData(
        "[global]\n\nosd_heartbeat_grace = 3 parsecs",
        ErrorCode.OptionInvalid,
        ":3:",
        "osd_heartbeat_grace",
        "3 parsecs"
    )]
    [InlineData(
        "[osd.9]\nosd_heartbeat_grace = 0s",
        ErrorCode.OptionInvalid,
        ":2:",
        "osd_heartbeat_grace",
        "0s",
        "0.2",
        "1h"
    )]
    [InlineData("[osd]\nosd_heartbeat_grace = 99999999999999h", ErrorCode.OptionInvalid, "osd_heartbeat_grace")]
    [InlineData("[osd]\nosd_store_size = 10 apples", ErrorCode.OptionInvalid, "osd_store_size", "10 apples")]
    [InlineData("[osd]\nosd_max_backfills = many", ErrorCode.OptionInvalid, "osd_max_backfills", "many")]
    [InlineData("[mon]\nmon_osd_min_in_ratio = NaN", ErrorCode.OptionInvalid, "mon_osd_min_in_ratio", "NaN")]
    [InlineData("[global]\nms_mode = none", ErrorCode.OptionInvalid, "crc, secure")]
    [InlineData("[global]\nfsid = 12", ErrorCode.OptionInvalid, "UUID")]
    [InlineData("[global]\nmon_host = a:1,b", ErrorCode.OptionInvalid, "'b'", "HOST:PORT")]
    [InlineData("[globl]\n", ErrorCode.ConfigSyntax, ":1:", "[globl]")]
    [InlineData("osd_max_backfills = 1", ErrorCode.ConfigSyntax, ":1:", "osd_max_backfills", "[global]")]
    [InlineData("[global]\nosd_max_backfills", ErrorCode.ConfigSyntax, ":2:", "option = value")]
    [InlineData(
        "[osd]\nosd_max_backfills = 1\nosd_max_backfills = 2",
        ErrorCode.ConfigSyntax,
        ":3:",
        "osd_max_backfills",
        "[osd]",
        "2"
    )]
    [InlineData("[global]\nmon_addr = a:1", ErrorCode.OptionMisplaced, "mon_addr")]
    [InlineData("[mon.a]\nmon_addr = a:1", ErrorCode.OptionMissing, "[mon.a]", "mon_raft_addr")]
    public void A_configuration_error_reports_its_file_and_line(string text, ErrorCode code, params string[] mentions)
    {
        ConfigException e = Assert.Throws<ConfigException>(() => Parse(text, "osd.0"));
        Assert.StartsWith(Path, e.Message, StringComparison.Ordinal);
        ErrorAssert.Is(code, e, mentions);
    }

    [Fact]
    public void Every_default_is_a_valid_value_for_its_option()
    {
        Assert.All(KnownOptions.All.Where(o => o.Default is not null), o => OptionValueParser.Validate(o, o.Default!));
    }

    [Theory]
    [InlineData("500ms", 0.5)]
    [InlineData("1.5h", 5400)]
    [InlineData("7", 7)]
    [InlineData("2d", 172800)]
    public void Durations_are_parsed_with_units(string text, double seconds) =>
        Assert.Equal(seconds, OptionValueParser.ParseDuration(text).TotalSeconds);

    [Theory]
    [InlineData("4096", 4096)]
    [InlineData("64KiB", 65536)]
    [InlineData("1.5G", 3L << 29)]
    [InlineData("10GB", 10_000_000_000)]
    public void Sizes_are_parsed_with_units(string text, long bytes) =>
        Assert.Equal(bytes, OptionValueParser.ParseBytes(text));

    [Fact]
    public void An_option_without_a_default_must_be_set()
    {
        ConfigException e = Assert.Throws<ConfigException>(() => _ = Parse("[global]", "osd.0").Fsid);
        ErrorAssert.Is(ErrorCode.OptionMissing, e, "fsid", "osd.0");
    }

    [Fact]
    public void The_client_library_accepts_the_options_of_all_daemons()
    {
        var daemonOptions = KnownOptions.All.Where(static o => OptionCatalog.ForClients.Find(o.Name) is null).ToList();
        Assert.NotEmpty(daemonOptions);
        string text = string.Concat(daemonOptions.Select(static o => $"{o.Name} = x\n"));
        Assert.Equal(
            5,
            ParseAsClient($"[mon.a]\n{text}[global]\nobjecter_inflight_ops = 5").GetInt("objecter_inflight_ops")
        );
    }

    [Theory]
    [InlineData("mon_hosts = a:1")]
    [InlineData("colour = blue")]
    [InlineData("objecter_inflight_ops = many")]
    public void The_client_library_rejects_typos_and_malformed_values(string line) =>
        Assert.Throws<ConfigException>(() => ParseAsClient($"[global]\n{line}"));

    private static CairnConfig ParseAsClient(string text) =>
        CairnConfig.Parse(OptionCatalog.ForClients, text, Path, EntityName.Client("web"), [], []);

    private static CairnConfig Parse(string text, string entity) =>
        CairnConfig.Parse(KnownOptions.Catalog, text, Path, EntityName.Parse(entity), [], []);
}
