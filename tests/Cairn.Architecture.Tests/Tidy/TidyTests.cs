namespace Cairn.Architecture.Tests.Tidy;

/// <summary>How the tree looks. What a person would have to point out in a review, and to remember, a test does better.</summary>
/// <remarks>Source of the idea: TigerBeetle, <c>src/tidy.zig</c>.</remarks>
public sealed class TidyTests
{
    /// <summary>As .editorconfig says. Longer lines are not read to their end.</summary>
    private const int ColumnsMax = 140;

    /// <summary>What one reads in a sitting.</summary>
    private const int TypeLinesMax = 600;

    [Fact]
    public void No_line_is_longer_than_140_columns()
    {
        string[] found =
        [
            .. SourceFile.All.SelectMany(static f => f.Lines.Select((l, i) => (Place: $"{f.Path}:{i + 1}", l.Length)))
                .Where(static l => l.Length > ColumnsMax).Select(static l => l.Place),
        ];
        Assert.True(found.Length == 0, string.Join('\n', found));
    }

    [Fact]
    public void No_type_is_longer_than_600_lines_with_all_its_files()
    {
        var found = SourceFile.All.SelectMany(static f => f.Types()).GroupBy(static t => t.Type)
            .Select(static t => (Type: t.Key, Lines: t.Sum(static p => p.Lines)))
            .Where(static t => t.Lines > TypeLinesMax);
        Assert.Empty(found);
    }

    [Fact]
    public void A_namespace_is_a_folder() => Assert.Empty(
        SourceFile.All.Where(static f => f.Namespace is { } name && name != f.Folder.Replace('/', '.')
                && !(Debts.FoldersOfOneNamespace.Contains(f.Folder) && f.Folder.StartsWith(name, StringComparison.Ordinal)))
            .Select(static f => $"{f.Path} is in {f.Namespace}"));

    /// <summary>Who searches by name is to find one.</summary>
    [Fact]
    public void No_two_files_of_the_product_have_one_name() => Assert.Empty(
        SourceFile.All.Where(static f => f.Path.StartsWith("src/", StringComparison.Ordinal) && f.Name != "Program.cs")
            .GroupBy(static f => f.Name).Where(static f => f.Count() > 1)
            .Select(static f => string.Join(", ", f.Select(static s => s.Path))));

    /// <summary>A debt that is paid must not be made again.</summary>
    [Fact]
    public void What_is_listed_as_a_debt_is_one() => Assert.All(Debts.FoldersOfOneNamespace, static folder => Assert.Contains(
        SourceFile.All, f => f.Folder == folder && f.Namespace is { } name && name != folder.Replace('/', '.')));

    /// <summary>Libraries for applications bring their texts along; the build fails where one is missing.</summary>
    [Theory]
    [InlineData("Cairn.Client")]
    [InlineData("Cairn.Volumes")]
    public void The_public_API_of_a_library_is_documented(string project)
    {
        string text = File.ReadAllText(ProjectFile.Under("src")[project]);
        Assert.Contains("<GenerateDocumentationFile>true</GenerateDocumentationFile>", text, StringComparison.Ordinal);
        Assert.DoesNotContain("CS1591", text, StringComparison.Ordinal);
    }
}
