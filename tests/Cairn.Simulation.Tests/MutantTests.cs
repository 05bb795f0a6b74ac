using Cairn.Simulation.Mutants;

namespace Cairn.Simulation.Tests;

/// <summary>
/// A simulator that misses an injected bug proves nothing. To run all mutants, use scripts/soak mutants.
/// </summary>
public sealed class MutantTests
{
    [Fact]
    public void Every_mutant_still_applies_to_the_core()
    {
        string root = FindRepositoryRoot();
        foreach (SourcePatch patch in MutantSearch.ReadAll(root))
        {
            foreach (string file in patch.Files)
            {
                string source = File.ReadAllText(Path.Combine(root, file));
                Assert.NotEqual(source, patch.Apply(file, source));
            }
        }
    }

    [Fact]
    [Soak]
    public void Every_mutant_still_applies_to_the_core_and_compiles() =>
        Assert.Empty(
            MutantSearch
                .ReadAll(FindRepositoryRoot())
                .SelectMany(static p => MutantCore.FindErrors(FindRepositoryRoot(), p))
        );

    [Theory]
    [InlineData("02-ack-before-replicas")]
    [InlineData("04-past-intervals-ignored")]
    [InlineData("19-uncommitted-read")]
    [Soak]
    public void An_injected_bug_is_detected(string name)
    {
        SourcePatch patch = MutantSearch.ReadAll(FindRepositoryRoot()).Single(p => p.Name == name);
        MutantSearch hunt = MutantSearch.Run(FindRepositoryRoot(), patch, firstSeed: 1, histories: 200, threads: 2);
        Assert.True(hunt.Found is not null, $"{patch.Bug} Not detected in {hunt.Histories} runs.");
    }

    private static string FindRepositoryRoot()
    {
        string? directory = AppContext.BaseDirectory;
        while (directory is not null && !File.Exists(Path.Combine(directory, "Cluster.sln")))
        {
            directory = Path.GetDirectoryName(directory);
        }

        return directory ?? throw new InvalidOperationException("the tests are running outside the repository");
    }
}
