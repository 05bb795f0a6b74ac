using System.Text.RegularExpressions;

namespace Cairn.Architecture.Tests.Documents;

/// <summary>A Markdown document in the repository.</summary>
/// <param name="Path">The path relative to the repository root.</param>
internal sealed partial record MarkdownPage(string Path, string Text)
{
    public static IReadOnlyList<MarkdownPage> All { get; } =
    [
        .. SourceTree
            .Files.Where(static f => f.EndsWith(".md", StringComparison.Ordinal))
            .Select(static f => new MarkdownPage(f, File.ReadAllText(System.IO.Path.Combine(ProjectFile.Root, f)))),
    ];

    public static MarkdownPage Get(string path) => All.Single(p => p.Path == path);

    /// <summary>
    /// The targets of links within the repository: a path relative to this page's directory, optionally followed by
    /// <c>#heading</c>.
    /// </summary>
    public IEnumerable<string> Links =>
        LinkPattern()
            .Matches(GetProse())
            .Select(static m => m.Groups[1].Value)
            .Where(static l => !l.Contains("://", StringComparison.Ordinal));

    /// <summary>The anchors of the headings, as GitHub generates them.</summary>
    public IEnumerable<string> Anchors =>
        Headings.Select(static h => NonAnchorCharPattern().Replace(h.ToLowerInvariant(), "").Replace(' ', '-'));

    public IEnumerable<string> Headings => HeadingPattern().Matches(GetProse()).Select(static m => m.Groups[1].Value);

    private string GetProse() => CodeFencePattern().Replace(Text, "");

    [GeneratedRegex(@"\]\(([^)\s]+)\)")]
    private static partial Regex LinkPattern();

    [GeneratedRegex(@"^#+ (.+)$", RegexOptions.Multiline)]
    private static partial Regex HeadingPattern();

    [GeneratedRegex(@"^ *```.*?^ *```", RegexOptions.Multiline | RegexOptions.Singleline)]
    private static partial Regex CodeFencePattern();

    [GeneratedRegex(@"[^\w\- ]")]
    private static partial Regex NonAnchorCharPattern();
}
