using System.Text.RegularExpressions;

namespace Cairn.Architecture.Tests.Documents;

public sealed partial class LibradosPageTests
{
    [Fact]
    public void Every_member_that_the_page_mentions_exists()
    {
        string api = string.Concat(
            new[] { "Shipped", "Unshipped" }.Select(static kind =>
                File.ReadAllText(Path.Combine(ProjectFile.Root, $"src/client/Cairn.Client/PublicAPI.{kind}.txt"))
            )
        );
        string[] named =
        [
            .. CounterpartPattern()
                .Matches(MarkdownPage.Get("docs/librados.md").Text)
                .SelectMany(static row => Code().Matches(row.Groups[1].Value))
                .SelectMany(static code => MemberPattern().Matches(QuotedPattern().Replace(code.Value, "")))
                .Select(static m => m.Value)
                .Distinct(),
        ];
        Assert.NotEmpty(named);
        Assert.All(named, name => Assert.Matches($@"\b{name}\b", api));
    }

    /// <summary>The number is that of the functions that librados 16.2.15 exports.</summary>
    [Fact]
    public void The_page_lists_each_librados_function_once()
    {
        string[] names =
        [
            .. FunctionPattern().Matches(MarkdownPage.Get("docs/librados.md").Text).Select(static m => m.Value),
        ];
        Assert.Equal((242, 242), (names.Length, names.Distinct().Count()));
    }

    [GeneratedRegex(@"`rados_(?!striper)\w+`")]
    private static partial Regex FunctionPattern();

    /// <summary>Matches the second column of a table row.</summary>
    [GeneratedRegex(@"^\| `(?:lib)?rados.*? \| (.*) \|$", RegexOptions.Multiline)]
    private static partial Regex CounterpartPattern();

    [GeneratedRegex("`[^`]+`")]
    private static partial Regex Code();

    [GeneratedRegex("\"[^\"]*\"")]
    private static partial Regex QuotedPattern();

    [GeneratedRegex(@"\b[A-Z]\w+")]
    private static partial Regex MemberPattern();
}
