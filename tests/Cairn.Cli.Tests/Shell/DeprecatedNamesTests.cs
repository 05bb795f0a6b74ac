using System.CommandLine;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Tests.Shell;

/// <summary>Tests that scripts written for earlier releases still work.</summary>
public sealed class DeprecatedNamesTests
{
    [Theory]
    [InlineData("volume release a/b", "volume break-lock a/b")]
    [InlineData("volume snapshot keep a/b daily=7", "volume snapshot schedule a/b daily=7")]
    [InlineData("volume rm a/b --keep 0s", "volume rm a/b --retention 0s")]
    [InlineData("bench write -p clean --keep --seconds=1s", "bench write -p clean --keep --duration=1s")]
    [InlineData("log --who client.a --what command release", "log --entity client.a --type command release")]
    [InlineData("osd ops 3 --past", "osd ops 3 --historic")]
    [InlineData("watch --past 3", "watch --last 3")]
    [InlineData("wait clean", "wait clean")]
    [InlineData("log -- --who", "log -- --who")]
    public void A_former_name_is_replaced_only_in_the_command_that_had_it(string typed, string expected) => Assert.Equal(
        expected,
        string.Join(' ', DeprecatedNames.Translate(CommandLine.CreateRootCommand(), typed.Split(' '), new ParserConfiguration())));
}
