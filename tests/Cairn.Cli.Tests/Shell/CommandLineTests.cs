using System.Text.Json;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Tests.Shell;

public sealed class CommandLineTests
{
    [Theory]
    [InlineData("", "Required command was not provided.")]
    [InlineData("nonsense", "'nonsense'")]
    [InlineData("osd out", "'osd'")]
    [InlineData("telemetry ls", "'telemetry'")]
    [InlineData("statsu", "'cairn status'")]
    [InlineData("osd crush mvoe osd.3 host=a", "'osd crush mvoe'", "'cairn osd crush move'")]
    [InlineData("reweight-subtree default 1", "'cairn osd crush reweight-subtree'")]
    [InlineData("osd lost seven", "'seven'", "osd.3")]
    [InlineData("status --format xml", "'xml'")]
    [InlineData("put file", "'--pool'")]
    [InlineData("bench write -p x --size 4parsecs", "'4parsecs'")]
    [InlineData("bench write -p x --size 0", "--size", "1")]
    [InlineData("bench write -p x -t 0", "--in-flight", "1")]
    [InlineData("bench write -p x -t many", "--in-flight", "1")]
    [InlineData("dev up --mons 2", "--mons", "1", "3", "5")]
    [InlineData("dev up --osds none", "--osds", "0")]
    [InlineData("wait osd 3 sideways", "'sideways'")]
    [InlineData("wait clean --timeout soon", "'soon'")]
    [InlineData("osd new x", "'x'", "UUID")]
    [InlineData("wait clean --timeout 999999999999d", "'999999999999d'")]
    [InlineData("osd crush move osd.3 rack1", "'rack1'", "NAME=VALUE")]
    [InlineData("osd crush reweight osd.3 1,5", "'1,5'", "0.5")]
    [InlineData("osd crush weight-set reweight p osd.3 0.5 0,9", "'0,9'")]
    [InlineData("osd balance --max-deviation 1,5", "'1,5'")]
    public async Task An_invalid_command_line_exits_with_2_and_a_message_on_stderr(
        string line,
        params string[] mentions
    )
    {
        (int code, string output, string error) = await RunAsync(line);
        Assert.Equal(ExitCode.Usage, code);
        ErrorAssert.Printed(ErrorCode.Usage, error, mentions);
        Assert.Contains("--help'", error, StringComparison.Ordinal);
        Assert.Empty(output);
    }

    [Theory]
    [InlineData("-f json --conf /nowhere/cairn.conf status", "CONFIG_UNREADABLE", "/nowhere/cairn.conf")]
    [InlineData("-f json osd lost seven", "USAGE", "'seven'")]
    [InlineData("-f json statsu", "USAGE", "'statsu'")]
    public async Task With_JSON_format_an_error_is_one_JSON_object_on_stderr(string line, string code, string mention)
    {
        (_, string output, string error) = await RunAsync(line);
        using JsonDocument json = JsonDocument.Parse(error);
        Assert.Equal(code, json.RootElement.GetProperty("code").GetString());
        ErrorAssert.Mentions(json.RootElement.GetProperty("message").GetString(), mention);
        Assert.Empty(output);
    }

    [Fact]
    public async Task A_missing_configuration_file_exits_with_1_and_is_named_in_the_message()
    {
        (int code, _, string error) = await RunAsync("--conf /nowhere/cairn.conf status");
        Assert.Equal(ExitCode.Failed, code);
        ErrorAssert.Printed(ErrorCode.ConfigUnreadable, error, "/nowhere/cairn.conf");
        Assert.Single(error.Trim().Split('\n'));
    }

    [Fact]
    public async Task A_configuration_error_names_the_file_line_and_option()
    {
        using TestDirectory directory = new();
        string conf = directory.Write(
            "cairn.conf",
            "[global]\nfsid = 00000000-0000-0000-0000-000000000001\nmon_hots = 127.0.0.1:1\n"
        );
        (int code, _, string error) = await RunAsync($"--conf {conf} status");
        Assert.Equal(ExitCode.Failed, code);
        ErrorAssert.Printed(ErrorCode.OptionUnknown, error, $"{conf}:3:", "'mon_hots'");
    }

    [Fact]
    public async Task Unreachable_monitors_fail_the_command_within_the_configured_timeout()
    {
        using TestDirectory directory = new();
        string conf = directory.Write(
            "cairn.conf",
            "[global]\nfsid = 00000000-0000-0000-0000-000000000001\nmon_host = 127.0.0.1:1\nrados_mon_op_timeout = 300ms\n"
        );
        Assert.Equal(
            ExitCode.Success,
            (await RunAsync($"--conf {conf} auth init 00000000-0000-0000-0000-000000000001")).Code
        );
        Assert.Equal(ExitCode.Success, (await RunAsync($"--conf {conf} auth issue client.admin --offline")).Code);
        (int code, _, string error) = await RunAsync($"--conf {conf} status");
        Assert.Equal(ExitCode.Failed, code);
        ErrorAssert.Printed(ErrorCode.MonitorUnreachable, error, "0.3", "127.0.0.1:1");
    }

    [Fact]
    public async Task Config_help_describes_options()
    {
        (int code, string output, _) = await RunAsync("config help osd-max-backfills");
        Assert.Equal(ExitCode.Success, code);
        Assert.StartsWith(
            "osd_max_backfills = 1   (between 1 and 64)\n    Maximum number of PGs",
            output,
            StringComparison.Ordinal
        );
        Assert.Equal(ExitCode.Failed, (await RunAsync("config help no_such_option")).Code);
    }

    public static TheoryData<string> AllCommands()
    {
        TheoryData<string> all = [];
        void Add(System.CommandLine.Command command, string path)
        {
            all.Add(path);
            // Hidden commands are meant for scripts.
            foreach (System.CommandLine.Command sub in command.Subcommands.Where(static c => !c.Hidden))
            {
                Add(sub, $"{path} {sub.Name}".Trim());
            }
        }

        Add(CommandLine.Root, "");
        return all;
    }

    [Theory]
    [MemberData(nameof(AllCommands))]
    public async Task Every_command_has_help(string path)
    {
        (int code, string output, string error) = await RunAsync($"{path} --help");
        Assert.Equal(ExitCode.Success, code);
        Assert.Contains("Usage:", output, StringComparison.Ordinal);
        Assert.Empty(error);
    }

    [Fact]
    public void Every_command_argument_and_option_has_a_description()
    {
        static IEnumerable<string> FindUndescribed(System.CommandLine.Command command) =>
            command
                .Arguments.Cast<System.CommandLine.Symbol>()
                .Concat(command.Options)
                .Append(command)
                .Where(s => string.IsNullOrWhiteSpace(s.Description))
                .Select(s => $"{command.Name}: {s.Name}")
                .Concat(command.Subcommands.SelectMany(FindUndescribed));
        Assert.Empty(FindUndescribed(CommandLine.Root));
    }

    private static async Task<(int Code, string Output, string Error)> RunAsync(string line)
    {
        StringWriter output = new();
        StringWriter error = new();
        int code = await CommandLine.RunAsync(line.Split(' ', StringSplitOptions.RemoveEmptyEntries), output, error);
        return (code, output.ToString(), error.ToString());
    }
}
