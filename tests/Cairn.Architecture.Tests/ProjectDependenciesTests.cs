namespace Cairn.Architecture.Tests;

public sealed class ProjectDependenciesTests
{
    public static TheoryData<string> Projects => [.. ProjectDependencies.Direct.Keys];

    [Fact]
    public void Every_project_under_src_is_in_the_dependency_table() =>
        Assert.Equal(ProjectDependencies.Direct.Keys, ProjectFile.FindProjects("src").Keys);

    [Theory]
    [MemberData(nameof(Projects))]
    public void A_project_references_only_its_allowed_dependencies(string project) =>
        Assert.Empty(
            ProjectFile
                .GetReferences(ProjectFile.FindProjects("src")[project])
                .Except(ProjectDependencies.GetAllowedReferences(project))
        );

    [Theory]
    [MemberData(nameof(Projects))]
    public void A_compiled_assembly_references_only_its_allowed_dependencies(string project)
    {
        var ours = ProjectDependencies
            .Direct.Keys.Select(ProjectDependencies.GetAssemblyName)
            .ToHashSet(StringComparer.Ordinal);
        Assert.Empty(
            CompiledAssembly
                .Load(ProjectDependencies.GetAssemblyName(project))
                .Assemblies.Where(ours.Contains)
                .Except(ProjectDependencies.GetAllowedReferences(project).Select(ProjectDependencies.GetAssemblyName))
        );
    }

    [Fact]
    public void The_dependency_graph_has_no_cycles() =>
        Assert.All(ProjectDependencies.Direct.Keys, project =>
            Assert.DoesNotContain(project, ProjectDependencies.GetAllowedReferences(project))
        );

    /// <summary>
    /// These are the NuGet packages that an application gets. Nothing that only daemons need may be added to them.
    /// </summary>
    [Fact]
    public void The_client_library_depends_only_on_client_projects() =>
        Assert.Equal(
            [
                "Cairn.Common",
                "Cairn.Configuration",
                "Cairn.Crush",
                "Cairn.Linux",
                "Cairn.Maps",
                "Cairn.Messaging",
                "Cairn.Objects",
                "Cairn.Security",
            ],
            ProjectDependencies.GetAllowedReferences("Cairn.Client").ToArray()
        );

    /// <summary>
    /// Without these it can neither send a request nor poll, so a workflow has to go into Cairn.Admin.
    /// </summary>
    [Fact]
    public void The_command_line_only_parses_and_prints()
    {
        CompiledAssembly cli = CompiledAssembly.Load("Cairn.Cli");
        string[] forbidden =
        [
            "Grpc.",
            "Google.Protobuf",
            "Cairn.Maps",
            "Cairn.Messaging",
            "Cairn.Monitor",
            "Cairn.Security",
            "Cairn.Config",
        ];
        Assert.DoesNotContain(cli.Assemblies, name =>
            forbidden.Any(prefix => name.StartsWith(prefix, StringComparison.Ordinal))
        );
        Assert.DoesNotContain("Cairn.Client.CairnClient", cli.Types);
        Assert.DoesNotContain("System.Diagnostics.Process", cli.Types);
        Assert.DoesNotContain(
            SourceTree.Files.Where(static f =>
                f.StartsWith("src/", StringComparison.Ordinal) && f.EndsWith(".csproj", StringComparison.Ordinal)
            ),
            static f => File.ReadAllText(Path.Combine(ProjectFile.Root, f)).Split('"', ';').Contains("Cairn.Cli")
        );
    }

    [Fact]
    public void Only_the_Linux_project_has_native_imports() =>
        Assert.Equal(
            ["Cairn.Linux"],
            ProjectDependencies.Direct.Keys.Where(static p =>
                CompiledAssembly.Load(ProjectDependencies.GetAssemblyName(p)).NativeImports.Length > 0
            )
        );

    /// <summary>CRUSH takes its error codes from Cairn.Common, so the same rule applies to that project.</summary>
    [Fact]
    public void Crush_depends_only_on_the_runtime() =>
        Assert.All(
            CompiledAssembly
                .Load("Cairn.Crush")
                .Assemblies.Except(["Cairn.Common"])
                .Concat(CompiledAssembly.Load("Cairn.Common").Assemblies),
            name => Assert.StartsWith("System.", name, StringComparison.Ordinal)
        );

    /// <summary>Fails for a dependency that is not in the table, and for a table entry that no longer exists.</summary>
    [Fact]
    public void The_dependencies_between_PG_components_match_the_table()
    {
        static IEnumerable<string> FormatLines(SortedDictionary<string, string[]> dependencies) =>
            dependencies.Select(static a => $"{a.Key} -> {string.Join(", ", a.Value)}");
        Assert.Equal(FormatLines(PgComponentDependencies.Expected), FormatLines(PgComponentDependencies.Read()));
    }

    [Fact]
    public void The_simulation_references_only_the_core_and_the_client_libraries() =>
        Assert.Empty(
            ProjectFile
                .GetReferences(ProjectFile.FindProjects("tests")["Cairn.Simulation"])
                .Except(ProjectDependencies.Core)
                .Except(["Cairn.Client", "Cairn.Messaging", "Cairn.Volumes", "Cairn.Buckets", "Cairn.Backups"])
        );
}
