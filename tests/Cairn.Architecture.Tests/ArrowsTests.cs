namespace Cairn.Architecture.Tests;

public sealed class ArrowsTests
{
    public static TheoryData<string> Projects => [.. Arrows.Direct.Keys];

    [Fact]
    public void Every_project_under_src_has_its_arrows() =>
        Assert.Equal(Arrows.Direct.Keys, ProjectFile.Under("src").Keys);

    [Theory]
    [MemberData(nameof(Projects))]
    public void A_project_references_only_what_its_arrows_reach(string project) =>
        Assert.Empty(ProjectFile.References(ProjectFile.Under("src")[project]).Except(Arrows.Reach(project)));

    [Theory]
    [MemberData(nameof(Projects))]
    public void A_compiled_assembly_names_only_what_its_arrows_reach(string project)
    {
        var ours = Arrows.Direct.Keys.Select(Arrows.AssemblyOf).ToHashSet(StringComparer.Ordinal);
        Assert.Empty(CompiledAssembly.Load(Arrows.AssemblyOf(project)).Assemblies.Where(ours.Contains)
            .Except(Arrows.Reach(project).Select(Arrows.AssemblyOf)));
    }

    [Fact]
    public void Nothing_points_back() =>
        Assert.All(Arrows.Direct.Keys, project => Assert.DoesNotContain(project, Arrows.Reach(project)));

    /// <summary>These are the NuGet packages that an application gets. Nothing that only daemons need may be added to them.</summary>
    [Fact]
    public void The_client_library_depends_only_on_client_projects() => Assert.Equal(
        [
            "Cairn.Common", "Cairn.Configuration", "Cairn.Crush", "Cairn.Linux", "Cairn.Maps", "Cairn.Messaging", "Cairn.Objects",
            "Cairn.Security",
        ],
        Arrows.Reach("Cairn.Client").ToArray());

    [Fact]
    public void Only_the_Linux_project_has_native_imports() => Assert.Equal(
        ["Cairn.Linux"], Arrows.Direct.Keys.Where(static p => CompiledAssembly.Load(Arrows.AssemblyOf(p)).NativeImports.Length > 0));

    /// <summary>CRUSH takes its error codes from Cairn.Common, so the same rule applies to that project.</summary>
    [Fact]
    public void Crush_depends_on_the_runtime_alone() => Assert.All(
        CompiledAssembly.Load("Cairn.Crush").Assemblies.Except(["Cairn.Common"]).Concat(CompiledAssembly.Load("Cairn.Common").Assemblies),
        name => Assert.StartsWith("System.", name, StringComparison.Ordinal));

    /// <summary>Red for an arrow that is not in the table, and for one in the table that is no more.</summary>
    [Fact]
    public void The_parts_of_a_PG_know_whom_the_table_says()
    {
        static IEnumerable<string> Lines(SortedDictionary<string, string[]> arrows) =>
            arrows.Select(static a => $"{a.Key} -> {string.Join(", ", a.Value)}");
        Assert.Equal(Lines(PgFolders.Parts), Lines(PgFolders.Read()));
    }

    [Fact]
    public void The_simulation_models_the_shells_and_uses_only_the_core() =>
        Assert.Empty(ProjectFile.References(ProjectFile.Under("tests")["Cairn.Simulation"]).Except(Arrows.Core));
}
