using System.CommandLine;
using System.Text.RegularExpressions;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Tests.Shell;

public sealed partial class CephWordsTests
{
    [Theory]
    [InlineData("osd pool create data 64 64 replicated fast", "pool create data --pg-num 64 --rule fast")]
    [InlineData("osd pool create data --size 2", "pool create data --size 2")]
    [InlineData("-c x.conf --format=json osd pool ls detail --id me", "-c x.conf --format=json pool ls --long --id me")]
    [InlineData("osd pool delete a a --yes-i-really-really-mean-it", "pool rm a a")]
    [InlineData("osd purge 3 --yes-i-really-mean-it", "osd rm 3 --yes-i-really-mean-it")]
    [InlineData("pg repair 1.2f", "scrub --repair 1.2f")]
    [InlineData("pg 1.2f mark_unfound_lost revert", "pg mark-unfound-lost 1.2f revert")]
    [InlineData("pg ls-by-osd osd.3 -f json-pretty", "pg dump --osd osd.3 -f json-pretty")]
    [InlineData("daemon osd.3 config get log_level", "config show osd.3 log_level")]
    [InlineData("orch osd rm 3 --replace", "osd replace 3")]
    [InlineData("rbd snap create vms/db@monday", "volume snapshot create vms/db@monday")]
    public void Words_of_Ceph_become_a_whole_command_of_ours(string typed, string ours)
    {
        string[] translated = CephWords.Translate(typed.Split(' '))!;
        Assert.Equal(ours, string.Join(' ', translated));
        Assert.Empty(CommandLine.Root().Parse(translated).Errors);
    }

    /// <summary>Ceph would refuse the first, and take the others in another sense.</summary>
    [Theory]
    [InlineData("osd pool delete a a", "cairn pool rm NAME NAME")]
    [InlineData("osd pool create a 64 erasure", "erasure")]
    [InlineData("osd pool create a 64 64 erasure", "erasure")]
    [InlineData("tell osd.3 config set log_level debug", "cairn config set")]
    [InlineData("rados put name file -p a", "cairn put")]
    [InlineData("rbd create a/b --size 1024", "cairn volume create")]
    [InlineData("rbd trash mv a/b", "--keep")]
    [InlineData("rbd export a/b file", "cairn volume export")]
    [InlineData("orch host rm a", "cairn host rm")]
    [InlineData("orch host maintenance enter a --force", "cairn host maintenance enter HOST --force")]
    [InlineData("orch osd rm status", "cairn osd retire")]
    public async Task What_would_mean_something_else_is_not_done_and_the_answer_names_our_words(string typed, string said)
    {
        StringWriter error = new();
        Assert.Equal(ExitCode.Usage, await CommandLine.RunAsync(typed.Split(' '), TextWriter.Null, error));
        ErrorAssert.Printed(ErrorCode.Usage, error.ToString(), said);
    }

    [Fact]
    public async Task A_translated_command_is_carried_out()
    {
        await using CommandWorld world = new();
        Assert.Equal(ExitCode.Done, (await world.RunAsync("osd", "pool", "create", "new", "16")).Code);
        Assert.True(world.Monitor.Commands.TryDequeue(out var sent));
        Assert.Equal(("new", 16u), (sent.Command.PoolCreate.Name, sent.Command.PoolCreate.PgNum));
    }

    [Fact]
    public void All_that_is_named_is_a_command_of_ours_with_its_options() => Assert.All(
        CephWords.Other.Values.SelectMany(static a => Quoted().Matches(a).Select(static m => m.Groups[1].Value))
            .Concat(CephWords.Same.Values),
        static line => Assert.Empty(CommandLine.Root().Parse(line.Split(' ')).UnmatchedTokens));

    [Fact]
    public void No_command_of_ours_is_taken_for_one_of_Ceph()
    {
        static IEnumerable<string[]> All(Command group, string[] path) =>
            group.Subcommands.SelectMany(c => All(c, [.. path, c.Name]).Prepend([.. path, c.Name]));
        Assert.All(All(CommandLine.Root(), []), static path =>
        {
            Assert.Null(CephWords.Translate([.. path, "x"]));
            Assert.Null(CephWords.Advise([.. path, "x"]));
        });
    }

    [GeneratedRegex("'cairn ([^']+)'")]
    private static partial Regex Quoted();
}
