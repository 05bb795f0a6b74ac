using System.CommandLine;
using System.Text.RegularExpressions;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Tests.Shell;

/// <summary>Checks that the commands in the README and the guides are valid.</summary>
public sealed partial class ReadmeTests
{
    public static TheoryData<string> Commands()
    {
        string[] pages =
        [
            Path.Combine(Repository.Root, "README.md"),
            .. Directory.EnumerateFiles(Path.Combine(Repository.Root, "docs"), "*.md"),
        ];
        return
        [
            .. pages
                .Select(File.ReadAllText)
                .SelectMany(static page =>
                    QuotedCommandRegex()
                        .Matches(page)
                        .Select(static m => m.Groups[1].Value)
                        .Concat(
                            IndentedCommandRegex().Matches(page).SelectMany(static m => m.Groups[1].Value.Split("&&"))
                        )
                )
                .Select(static c =>
                    c.Split("  #")[0].Trim(' ', '&').Replace("$(hostname -s)", "host1", StringComparison.Ordinal)
                )
                .Where(static c => c.StartsWith("cairn ", StringComparison.Ordinal))
                .Where(static c => !c.Contains("  ", StringComparison.Ordinal)) // This is part of a diagram.
                .Distinct(),
        ];
    }

    [Theory]
    [MemberData(nameof(Commands))]
    public void Every_command_in_the_documentation_parses(string command) =>
        Assert.Empty(CommandLine.Root.Parse(command["cairn ".Length..]).Errors.Select(static e => e.Message));

    /// <summary>Without the option, each restart of the NBD server causes I/O errors in the guest.</summary>
    [Fact]
    public void Every_virtual_machine_in_the_volume_guide_reconnects()
    {
        string[] commands =
        [
            .. File.ReadLines(Path.Combine(Repository.Root, "docs/volumes.md"))
                .Where(static l =>
                    l.StartsWith("qemu-system", StringComparison.Ordinal) && l.Contains("nbd", StringComparison.Ordinal)
                ),
        ];
        Assert.NotEmpty(commands);
        Assert.All(commands, static command => Assert.Contains("reconnect-delay=", command, StringComparison.Ordinal));
    }

    [GeneratedRegex("`(cairn [^`]+)`")]
    private static partial Regex QuotedCommandRegex();

    [GeneratedRegex("^ *(cairn .*)$", RegexOptions.Multiline)]
    private static partial Regex IndentedCommandRegex();
}
