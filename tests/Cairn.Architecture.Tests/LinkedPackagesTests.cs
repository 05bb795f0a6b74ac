using System.IO.Enumeration;
using System.Text.Json;
using System.Text.RegularExpressions;

namespace Cairn.Architecture.Tests;

/// <summary>
/// Tests that docs/linked.md lists exactly the packages that the lock files link into the executables.
/// </summary>
public sealed partial class LinkedPackagesTests
{
    private static readonly string[] BuildTools = ["Microsoft.DotNet.ILCompiler", "Microsoft.NET.ILLink.Tasks"];

    private static string Page => File.ReadAllText(Path.Combine(ProjectFile.Root, "docs/linked.md"));

    [Fact]
    public void The_page_and_the_lock_files_list_the_same_packages()
    {
        (string Names, string Version)[] rows =
        [
            .. Row().Matches(Page).Select(static m => (m.Groups[1].Value, m.Groups[2].Value)),
        ];
        (string Name, string Version)[] linked =
        [
            .. GetLockedPackages().Where(static p => !BuildTools.Contains(p.Name)),
        ];
        Assert.All(linked, package => Assert.Contains(rows, row => Covers(row, package)));
        Assert.All(rows, row => Assert.Contains(linked, package => Covers(row, package)));

        static bool Covers((string Names, string Version) row, (string Name, string Version) package) =>
            row.Version == package.Version && FileSystemName.MatchesSimpleExpression(row.Names, package.Name);
    }

    [Fact]
    public void The_page_lists_the_runtime_version_that_the_executables_are_compiled_with() =>
        Assert.Contains(
            $"| .NET and ASP.NET Core | {Assert.Single(GetLockedPackages(), static p => p.Name == BuildTools[0]).Version} |",
            Page,
            StringComparison.Ordinal
        );

    private static IEnumerable<(string Name, string Version)> GetLockedPackages() =>
        JsonElement
            .Parse(File.ReadAllText(Path.Combine(ProjectFile.Root, "src/app/Cairn.App/packages.lock.json")))
            .GetProperty("dependencies")
            .GetProperty("net11.0")
            .EnumerateObject()
            .Where(static p => p.Value.GetProperty("type").GetString() != "Project")
            .Select(static p => (p.Name, p.Value.GetProperty("resolved").GetString()!))
            .Distinct();

    [GeneratedRegex(@"^\| `(\S+)` \| (\S+) \|", RegexOptions.Multiline)]
    private static partial Regex Row();
}
