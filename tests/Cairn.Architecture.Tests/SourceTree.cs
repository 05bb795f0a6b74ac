namespace Cairn.Architecture.Tests;

/// <summary>The source files of the repository, excluding build output.</summary>
internal static class SourceTree
{
    private static readonly string[] GeneratedDirectories = ["bin", "obj", "artifacts", "node_modules", ".git"];

    /// <summary>The paths relative to the repository root.</summary>
    public static IReadOnlyList<string> Files { get; } =
    [.. EnumerateFiles(ProjectFile.Root).Order(StringComparer.Ordinal)];

    private static IEnumerable<string> EnumerateFiles(string directory)
    {
        foreach (string file in Directory.EnumerateFiles(directory))
        {
            yield return Path.GetRelativePath(ProjectFile.Root, file);
        }

        foreach (string inner in Directory.EnumerateDirectories(directory))
        {
            if (GeneratedDirectories.Contains(Path.GetFileName(inner)))
            {
                continue;
            }

            foreach (string file in EnumerateFiles(inner))
            {
                yield return file;
            }
        }
    }
}
