using System.Text.RegularExpressions;

namespace Cairn.Architecture.Tests.Documents;

/// <summary>Tests that the architecture page, with its index of decisions, keeps up with renamed members.</summary>
public sealed partial class ArchitecturePageTests
{
    [Fact]
    public void Every_member_that_follows_a_link_to_a_source_file_occurs_in_that_file()
    {
        MatchCollection references = MemberReferencePattern().Matches(MarkdownPage.Get("docs/architecture.md").Text);
        Assert.NotEmpty(references);

        List<string> missing = [];
        foreach (Match reference in references)
        {
            string path = reference.Groups["path"].Value;
            string source = File.ReadAllText(Path.Combine(ProjectFile.Root, path));
            foreach (Capture member in reference.Groups["member"].Captures)
            {
                if (!Regex.IsMatch(source, $@"\b{member.Value}\b"))
                {
                    missing.Add($"{path} has no {member.Value}");
                }
            }
        }

        Assert.True(missing.Count == 0, string.Join('\n', missing));
    }

    /// <summary>Matches <c>[Type](path)`.Member`</c> and <c>[Type](path) (`First`, `Second`)</c>.</summary>
    [GeneratedRegex(@"\]\(\.\./(?<path>[^)\s]+\.cs)\)(`\.(?<member>\w+)`| \((`(?<member>\w+)`(, )?)+\))")]
    private static partial Regex MemberReferencePattern();
}
