using System.CommandLine;
using System.Text.RegularExpressions;
using Cairn.Cli.Shell;
using Cairn.Maps.Stats;

namespace Cairn.Cli.Tests.Shell;

/// <summary>
/// Parses the commands of remedies. They are taken from the health guide, in which RemedyTests renders all of them.
/// </summary>
public sealed partial class RemedyCommandTests
{
    [Fact]
    public void Every_command_of_a_remedy_is_accepted_by_the_command_line()
    {
        string guide = File.ReadAllText(Path.Combine(Repository.Root, "docs/health.md"));
        string[] commands = [.. RenderedCommand().Matches(guide).Select(static match => match.Groups[1].Value)];

        Assert.NotEmpty(commands);
        Assert.All(commands, static command => Assert.Empty(CommandLine.Root.Parse(command).Errors));
    }

    [Fact]
    public void A_name_that_a_client_chose_is_neither_an_option_nor_shell_syntax()
    {
        RemedyCommand command = new() { Name = "volume rm", Arguments = { "--force/a'; reboot" } };

        string line = RemedyFormatter.FormatCommandLine(new RemedyStep { Command = command });

        Assert.Equal(@"cairn volume rm -- '--force/a'\''; reboot'", line);
    }

    [GeneratedRegex(@"^ +\$ cairn (.*)$", RegexOptions.Multiline)]
    private static partial Regex RenderedCommand();
}
