using System.CommandLine;
using System.Text.RegularExpressions;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Tests.Shell;

public sealed partial class CephAliasesTests
{
    [Theory]
    [InlineData("osd pool create data 64 64 replicated fast", "pool create data --pg-num 64 --rule fast")]
    [InlineData("osd pool create data --size 2", "pool create data --size 2")]
    [InlineData("-c x.conf --format=json osd pool ls detail --id me", "-c x.conf --format=json pool ls --long --id me")]
    [InlineData("osd pool delete a a --yes-i-really-really-mean-it", "pool rm a a --yes-i-really-mean-it")]
    [InlineData("rbd status vms/db", "volume status vms/db")]
    [InlineData("osd purge 3 --yes-i-really-mean-it", "osd rm 3 --yes-i-really-mean-it")]
    [InlineData("pg repair 1.2f", "scrub --repair 1.2f")]
    [InlineData("pg 1.2f mark_unfound_lost revert", "pg mark-unfound-lost 1.2f revert")]
    [InlineData("pg ls-by-osd osd.3 -f json-pretty", "pg dump --osd osd.3 -f json-pretty")]
    [InlineData("daemon osd.3 config get log_level", "config show osd.3 log_level")]
    [InlineData("orch osd rm status", "operation ls")]
    [InlineData("orch osd rm 3 --replace", "osd replace 3")]
    [InlineData("rbd snap create vms/db@monday", "volume snapshot create vms/db@monday")]
    public void A_Ceph_command_is_translated_to_a_complete_Cairn_command(string typed, string expected)
    {
        string[] translated = CephAliases.Translate(typed.Split(' '))!;
        Assert.Equal(expected, string.Join(' ', translated));
        Assert.Empty(CommandLine.Root.Parse(translated).Errors);
    }

    /// <summary>Ceph would reject the first, and would interpret the others differently.</summary>
    [Theory]
    [InlineData("osd pool delete a a", "cairn pool rm NAME NAME")]
    [InlineData("osd pool create a 64 erasure", "erasure")]
    [InlineData("osd pool create a 64 64 erasure", "erasure")]
    [InlineData("tell osd.3 config set log_level debug", "cairn config set")]
    [InlineData("rados put name file -p a", "cairn put")]
    [InlineData("rbd create a/b --size 1024", "cairn volume create")]
    [InlineData("rbd trash mv a/b", "--retention")]
    [InlineData("rbd export a/b file", "cairn volume export")]
    [InlineData("orch host rm a", "cairn host rm")]
    [InlineData("orch host maintenance enter a --force", "cairn host maintenance enter HOST --force")]
    public async Task A_Ceph_command_with_a_different_meaning_is_not_run_and_prints_a_hint(
        string typed,
        string expectedHint
    )
    {
        StringWriter error = new();
        Assert.Equal(ExitCode.Usage, await CommandLine.RunAsync(typed.Split(' '), TextWriter.Null, error));
        ErrorAssert.Printed(ErrorCode.Usage, error.ToString(), expectedHint);
    }

    [Fact]
    public async Task A_translated_command_is_executed()
    {
        await using CliFixture world = new();
        Assert.Equal(ExitCode.Success, (await world.RunAsync("osd", "pool", "create", "new", "16")).Code);
        Assert.True(world.Monitor.Commands.TryDequeue(out var sent));
        Assert.Equal(("new", 16u), (sent.Command.PoolCreate.Name, sent.Command.PoolCreate.PgNum));
    }

    [Fact]
    public void Every_translation_and_hint_names_a_valid_Cairn_command() =>
        Assert.All(
            CephAliases
                .Hints.Values.SelectMany(static a =>
                    QuotedCommandRegex().Matches(a).Select(static m => m.Groups[1].Value)
                )
                .Concat(CephAliases.Translations.Values),
            static line => Assert.Empty(CommandLine.Root.Parse(line.Split(' ')).UnmatchedTokens)
        );

    [Fact]
    public void No_Cairn_command_is_mistaken_for_a_Ceph_command()
    {
        static IEnumerable<string[]> All(Command group, string[] path) =>
            group.Subcommands.SelectMany(c => All(c, [.. path, c.Name]).Prepend([.. path, c.Name]));
        Assert.All(All(CommandLine.Root, []), static path =>
        {
            Assert.Null(CephAliases.Translate([.. path, "x"]));
            Assert.Null(CephAliases.FindHint([.. path, "x"]));
        });
    }

    [GeneratedRegex("'cairn ([^']+)'")]
    private static partial Regex QuotedCommandRegex();
}
