using System.Diagnostics;

namespace Cairn.Architecture.Tests;

public sealed class PurityCheckerTests
{
    public static TheoryData<string> Core => [.. ProjectDependencies.Core];

    [Fact]
    public void The_list_of_core_projects_matches_src_core() =>
        Assert.Equal(ProjectDependencies.Core.Order(StringComparer.Ordinal), ProjectFile.FindProjects("src/core").Keys);

    [Theory]
    [MemberData(nameof(Core))]
    public void A_core_project_references_no_clock_IO_task_thread_or_randomness(string project) =>
        Assert.Empty(PurityChecker.FindImpurities(CompiledAssembly.Load(project)));

    [Theory]
    [MemberData(nameof(Core))]
    public void A_core_project_references_no_package_except_Protobuf(string project) =>
        Assert.All(CompiledAssembly.Load(project).Assemblies, name =>
            Assert.True(
                name.StartsWith("System.", StringComparison.Ordinal)
                    || name.StartsWith("Cairn.", StringComparison.Ordinal)
                    || name is "Google.Protobuf",
                $"{project} uses {name}"
            )
        );

    /// <summary>
    /// The check must detect a type that appears only in a signature, and a member that appears only in a method body.
    /// This assembly has both.
    /// </summary>
    [Theory]
    [InlineData("System.Diagnostics.Stopwatch")]
    [InlineData("System.Threading.Tasks.ValueTask")]
    [InlineData("System.Guid.NewGuid")]
    [InlineData("System.Environment.get_TickCount64")]
    public void An_impure_assembly_is_detected(string impurity) =>
        Assert.Contains(
            impurity,
            PurityChecker.FindImpurities(CompiledAssembly.Load(typeof(PurityCheckerTests).Assembly.GetName().Name!))
        );

    private interface IImpure
    {
        void OnlyInASignature(Stopwatch stopwatch, ValueTask task);

        static string InABody() => Guid.NewGuid().ToString() + Environment.TickCount64;
    }
}
