using Cairn.Cli.Shell;

namespace Cairn.Cli.Tests.Shell;

public sealed class CompletionTests
{
    [Theory]
    [InlineData("cairn osd ok", "ok-to-stop")]
    [InlineData("cairn osd crush rew", "reweight reweight-all reweight-subtree")]
    [InlineData("cairn --conf /etc/cairn/cairn.conf heal", "health")]
    [InlineData("cairn osd destroy 3 --yes", "--yes-i-really-mean-it")]
    [InlineData("cairn nonsense", "")]
    [InlineData("cairn", "")]
    public void Valid_completions_are_offered(string line, string expected) =>
        Assert.Equal(
            expected.Split(' ', StringSplitOptions.RemoveEmptyEntries),
            CompleteCommand.GetCompletions(CommandLine.Root, line).Order()
        );

    [Fact]
    public void Options_are_offered_only_after_a_dash()
    {
        Assert.Contains("status", CompleteCommand.GetCompletions(CommandLine.Root, "cairn "));
        Assert.DoesNotContain(CompleteCommand.GetCompletions(CommandLine.Root, "cairn "), static c =>
            c[0] is '-' or '/'
        );
        Assert.Contains("--format", CompleteCommand.GetCompletions(CommandLine.Root, "cairn osd tree --"));
        Assert.DoesNotContain("complete", CompleteCommand.GetCompletions(CommandLine.Root, "cairn "));
    }

    [Theory]
    [InlineData("pool set da", "data")]
    [InlineData("ls -p da", "data")]
    [InlineData("pool set data min_", "min_size")]
    [InlineData("osd out osd.0 h1", "h1")]
    [InlineData("config set osd osd_max_backf", "osd_max_backfills")]
    [InlineData("pool rename data da", null)]
    public async Task Names_are_offered_for_the_parameter_at_the_cursor(string line, string? expected)
    {
        await using CliFixture world = new();
        (_, string output, _) = await world.RunAsync(
            "complete",
            $"cairn --conf {world.ConfPath} {line}",
            "--timeout",
            "5m"
        );
        Assert.Equal(expected, output.Split('\n', StringSplitOptions.RemoveEmptyEntries).SingleOrDefault());
    }
}
