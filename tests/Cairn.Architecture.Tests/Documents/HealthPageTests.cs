using System.Text.RegularExpressions;
using Cairn.Monitor.State.Health;

namespace Cairn.Architecture.Tests.Documents;

/// <summary>
/// Tests that an administrator who is paged for a health code finds it in docs/health.md, with what to do.
/// </summary>
public sealed partial class HealthPageTests
{
    private const string HealthDirectory = "src/core/Cairn.Monitor.State/Health/";

    private static readonly MarkdownPage MarkdownPage = MarkdownPage.Get("docs/health.md");

    [Fact]
    public void Each_health_code_has_a_section_and_each_section_a_code() =>
        Assert.Equal(
            GetCodesInSource(),
            MarkdownPage.Headings.Where(static h => CodeHeadingPattern().IsMatch(h)).Order(StringComparer.Ordinal)
        );

    [Fact]
    public void The_list_of_health_codes_matches_the_codes_that_are_raised() =>
        Assert.Equal(GetCodesInSource().Where(static c => c != "CLIENT_CERTIFICATE_EXPIRING"), HealthCodes.All.Keys);

    [Fact]
    public void Each_health_code_has_one_Prometheus_alert()
    {
        string alerts = File.ReadAllText(Path.Combine(ProjectFile.Root, "docs/prometheus/alerts.yml"));
        Assert.Equal(
            HealthCodes.All.Keys,
            AlertPattern()
                .Matches(alerts)
                .SelectMany(static m => m.Groups[1].Value.Split('|'))
                .Order(StringComparer.Ordinal)
        );
    }

    [Fact]
    public void Each_section_explains_the_code_and_its_remedy_and_is_linked_from_the_table()
    {
        string[] sections = [.. SectionPattern().Matches(MarkdownPage.Text).Select(static m => m.Value)];
        Assert.NotEmpty(sections);
        Assert.All(sections, static section =>
        {
            Assert.Contains("**Meaning**:", section, StringComparison.Ordinal);
            Assert.Contains("**Action**:", section, StringComparison.Ordinal);
            string code = section[4..section.IndexOf('\n', StringComparison.Ordinal)];
            Assert.Contains($"| [{code}](#{code.ToLowerInvariant()})", MarkdownPage.Text, StringComparison.Ordinal);
        });
    }

    private static string[] GetCodesInSource() =>
        [
            .. SourceTree
                .Files.Where(static f =>
                    f.StartsWith(HealthDirectory, StringComparison.Ordinal) && f != $"{HealthDirectory}HealthCodes.cs"
                )
                .SelectMany(static f => CodePattern().Matches(File.ReadAllText(Path.Combine(ProjectFile.Root, f))))
                .Select(static m => m.Groups[1].Value)
                .Distinct()
                .Order(StringComparer.Ordinal),
        ];

    [GeneratedRegex(@"""([A-Z][A-Z0-9]*(?:_[A-Z]+)+)""")]
    private static partial Regex CodePattern();

    [GeneratedRegex(@"ceph_health_detail\{name=~?""([A-Z0-9_|]+)""")]
    private static partial Regex AlertPattern();

    [GeneratedRegex("^[A-Z][A-Z0-9]*(?:_[A-Z]+)+$")]
    private static partial Regex CodeHeadingPattern();

    [GeneratedRegex(@"^### [A-Z0-9_]+\n.*?(?=^##|\z)", RegexOptions.Multiline | RegexOptions.Singleline)]
    private static partial Regex SectionPattern();
}
