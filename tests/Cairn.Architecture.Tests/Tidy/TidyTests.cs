namespace Cairn.Architecture.Tests.Tidy;

/// <summary>Enforces source layout rules, so that reviewers do not have to remember and point them out.</summary>
/// <remarks>Based on TigerBeetle's <c>src/tidy.zig</c>.</remarks>
public sealed class TidyTests
{
    /// <summary>
    /// The formatter breaks code at 120 columns. This limit is for what it cannot break, such as string literals.
    /// </summary>
    private const int MaxColumns = 140;

    [Fact]
    public void No_line_is_longer_than_140_columns()
    {
        string[] found =
        [
            .. SourceFile
                .All.SelectMany(static f => f.Lines.Select((l, i) => (Location: $"{f.Path}:{i + 1}", l.Length)))
                .Where(static l => l.Length > MaxColumns)
                .Select(static l => l.Location),
        ];
        Assert.True(found.Length == 0, string.Join('\n', found));
    }

    /// <summary>
    /// The SDK's style analyzers could check this, but they take longer than all other analyzers together.
    /// </summary>
    [Fact]
    public void Namespaces_are_file_scoped() =>
        Assert.Empty(
            SourceFile
                .All.Where(static f =>
                    f.Lines.Any(static l => l.StartsWith("namespace ", StringComparison.Ordinal) && !l.EndsWith(';'))
                )
                .Select(static f => f.Path)
        );

    [Fact]
    public void Namespaces_match_directories() =>
        Assert.Empty(
            SourceFile
                .All.Where(static f =>
                    f.Namespace is { } name
                    && name != f.ProjectDirectory.Replace('/', '.')
                    && !(
                        TidyExceptions.SharedNamespaceDirectories.Contains(f.ProjectDirectory)
                        && f.ProjectDirectory.StartsWith(name, StringComparison.Ordinal)
                    )
                )
                .Select(static f => $"{f.Path} is in {f.Namespace}")
        );

    /// <summary>A search by file name should find exactly one file.</summary>
    [Fact]
    public void Product_source_files_have_unique_names() =>
        Assert.Empty(
            SourceFile
                .All.Where(static f => f.Path.StartsWith("src/", StringComparison.Ordinal) && f.Name != "Program.cs")
                .GroupBy(static f => f.Name)
                .Where(static f => f.Count() > 1)
                .Select(static f => string.Join(", ", f.Select(static s => s.Path)))
        );

    /// <summary>An array that bypassed it would not be overwritten in tests.</summary>
    [Fact]
    public void Arrays_return_to_the_shared_pool_only_through_BufferRelease()
    {
        IEnumerable<string> files = SourceFile
            .All.Where(static f => f.Path.StartsWith("src/", StringComparison.Ordinal))
            .Where(static f =>
                f.Lines.Any(static l => l.Contains("ArrayPool<byte>.Shared.Return", StringComparison.Ordinal))
            )
            .Select(static f => f.Name);

        Assert.Equal("BufferRelease.cs", Assert.Single(files));
    }

    /// <summary>An exception that is no longer needed must be removed, so that it cannot be reused.</summary>
    [Fact]
    public void Every_listed_exception_still_applies() =>
        Assert.All(TidyExceptions.SharedNamespaceDirectories, static directory =>
            Assert.Contains(SourceFile.All, f =>
                f.ProjectDirectory == directory && f.Namespace is { } name && name != directory.Replace('/', '.')
            )
        );

    /// <summary>
    /// Libraries for applications ship with XML documentation, and the build fails if any is missing.
    /// </summary>
    [Theory]
    [InlineData("Cairn.Client")]
    [InlineData("Cairn.Volumes")]
    public void The_public_API_of_a_library_is_documented(string project)
    {
        string text = File.ReadAllText(ProjectFile.FindProjects("src")[project]);
        Assert.Contains("<GenerateDocumentationFile>true</GenerateDocumentationFile>", text, StringComparison.Ordinal);
        Assert.DoesNotContain("CS1591", text, StringComparison.Ordinal);
    }
}
