using System.Text.RegularExpressions;

namespace Cairn.Architecture.Tests.Tidy;

/// <summary>A C# file in the repository.</summary>
/// <param name="Path">The path relative to the repository root.</param>
internal sealed partial record SourceFile(string Path, string[] Lines)
{
    public static IReadOnlyList<SourceFile> All { get; } =
    [
        .. SourceTree
            .Files.Where(static f => f.EndsWith(".cs", StringComparison.Ordinal))
            .Select(static f => new SourceFile(f, File.ReadAllLines(System.IO.Path.Combine(ProjectFile.Root, f)))),
    ];

    public string Name => System.IO.Path.GetFileName(Path);

    /// <summary>
    /// The directory starting at the project, such as "Cairn.Pg/Peering" for "src/core/Cairn.Pg/Peering/GetInfo.cs".
    /// </summary>
    public string ProjectDirectory
    {
        get
        {
            string directory = System.IO.Path.GetDirectoryName(Path)!;
            return directory[Math.Max(0, directory.IndexOf("Cairn.", StringComparison.Ordinal))..];
        }
    }

    /// <summary>The namespace, or null for top-level statements and assembly attributes.</summary>
    public string? Namespace =>
        Lines.Select(static l => NamespacePattern().Match(l)).FirstOrDefault(static m => m.Success)?.Groups[1].Value;

    [GeneratedRegex(@"^namespace ([\w.]+);")]
    private static partial Regex NamespacePattern();
}
