using System.Xml.Linq;

namespace Cairn.Architecture.Tests;

/// <summary>The project references of the repository's project files.</summary>
internal static class ProjectFile
{
    public static readonly string Root = FindRoot();

    /// <summary>Returns the paths of all projects under a repository directory, by project name.</summary>
    public static SortedDictionary<string, string> FindProjects(string directory) =>
        new(
            EnumerateProjects(Path.Combine(Root, directory)).ToDictionary(p => Path.GetFileNameWithoutExtension(p)),
            StringComparer.Ordinal
        );

    public static string[] GetReferences(string path) =>
        [
            .. XDocument
                .Load(path)
                .Descendants("ProjectReference")
                .Select(r => Path.GetFileNameWithoutExtension((string)r.Attribute("Include")!)),
        ];

    private static IEnumerable<string> EnumerateProjects(string directory)
    {
        IEnumerable<string> nested = Directory
            .EnumerateDirectories(directory)
            .Where(static path => Path.GetFileName(path) is not ("bin" or "obj"))
            .SelectMany(EnumerateProjects);
        return Directory.EnumerateFiles(directory, "*.csproj").Concat(nested);
    }

    private static string FindRoot()
    {
        string? directory = AppContext.BaseDirectory;
        while (directory is not null && !File.Exists(Path.Combine(directory, "Cluster.sln")))
        {
            directory = Path.GetDirectoryName(directory);
        }

        return directory
            ?? throw new InvalidOperationException(
                "These tests read the project files and must run inside the repository."
            );
    }
}
