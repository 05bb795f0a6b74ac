using Cairn.Cli.Shell;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;

namespace Cairn.Cli.Tests.Log;

public sealed class LogCommandTests
{
    [Fact]
    public async Task The_filter_options_are_passed_to_the_monitors()
    {
        await using CliFixture world = new();
        long earliest = DateTimeOffset.Now.AddDays(-2).ToUnixTimeMilliseconds();
        (int code, _, string error) = await world.RunAsync(
            "log",
            "osd",
            "set",
            "--since",
            "2 days ago",
            "--until",
            "now",
            "--entity",
            "client.ops",
            "--type",
            "command",
            "-n",
            "5"
        );
        Assert.Equal((ExitCode.Success, ""), (code, error));
        RecordFilter filter = world.Monitor.Filter!;
        Assert.Equal(
            ("osd set", "client.ops", RecordKind.Command, 5u, 0ul),
            (filter.Text, filter.Sender, filter.Kind, filter.Last, filter.After)
        );
        Assert.InRange(filter.SinceUnixMs, earliest, earliest + 60_000);
        Assert.InRange(filter.UntilUnixMs - filter.SinceUnixMs, (2 * 86_400_000) - 1000, (2 * 86_400_000) + 60_000);
    }

    [Fact]
    public async Task Records_are_printed_one_per_line_with_control_characters_escaped()
    {
        await using CliFixture world = new();
        world.Monitor.Log.AddRange([
            new ClusterRecord
            {
                Number = 1,
                Command = new CommandRecord
                {
                    Entity = "client.ops",
                    Address = "10.0.0.5",
                    CommandLine = "pool create a\x1b[2J\nb",
                },
            },
            new ClusterRecord
            {
                Number = 2,
                Health = new HealthRecord
                {
                    Code = "OSD_DOWN",
                    Severity = HealthSeverity.HealthErr,
                    Summary = "1 osds down",
                },
            },
            new ClusterRecord
            {
                Number = 3,
                UnixMs = 200_000,
                Health = new HealthRecord
                {
                    Code = "OSD_DOWN",
                    Summary = "1 osds down",
                    IsFlapping = true,
                },
            },
            new ClusterRecord
            {
                Number = 4,
                Osd = new OsdChangeRecord
                {
                    Osd = 1,
                    Change = OsdChange.Down,
                    Host = "host2",
                    Reason = "clean shutdown",
                },
            },
            new ClusterRecord
            {
                Number = 5,
                Health = new HealthRecord { Code = "OSD_DOWN", OmittedEpisodes = 2 },
            },
        ]);
        (_, string output, _) = await world.RunAsync("log");
        Assert.Equal(
            [
                "    client.ops (10.0.0.5): pool create a\\x1b[2J\\x0ab",
                "ERR OSD_DOWN: 1 osds down",
                "OK  OSD_DOWN cleared after 3m20s: 1 osds down (flapping; not every occurrence is logged)",
                "WRN osd.1 down on host2: clean shutdown",
                "OK  OSD_DOWN: omitted 2 short episode(s) since -",
            ],
            output.TrimEnd().Split('\n').Select(static l => l.Split(' ', 2)[1])
        );

        (_, string json, _) = await world.RunAsync("log", "-f", "json");
        Assert.Contains(
            """{"number":1,"unix_ms":0,"command":{"entity":"client.ops","address":"10.0.0.5",""",
            json,
            StringComparison.Ordinal
        );
        Assert.Equal(5, json.TrimEnd().Split('\n').Length);
    }

    [Theory]
    [InlineData("--since", "someday")]
    [InlineData("--type", "weather")]
    [InlineData("--follow", "--until", "now")]
    public async Task Invalid_arguments_are_rejected(params string[] arguments)
    {
        await using CliFixture world = new();
        (int code, string output, string error) = await world.RunAsync(["log", .. arguments]);
        Assert.Equal((ExitCode.Usage, ""), (code, output));
        Assert.NotEmpty(error);
    }
}
