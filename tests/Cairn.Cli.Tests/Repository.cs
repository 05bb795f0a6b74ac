namespace Cairn.Cli.Tests;

/// <summary>Locates the repository, for tests that read its files.</summary>
internal static class Repository
{
    /// <summary>The directory that the tests were built from.</summary>
    public static string Root { get; } = Find(AppContext.BaseDirectory);

    private static string Find(string directory) =>
        File.Exists(Path.Combine(directory, "Cluster.sln")) ? directory : Find(Path.GetDirectoryName(directory)!);
}
