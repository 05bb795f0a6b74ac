using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Documentation;

/// <summary>
/// What the documents tell people to type works when it is typed, from top to bottom, on a host where nothing was installed before.
/// </summary>
public sealed class PageTests
{
    [Theory]
    [InlineData("README.md")]
    [InlineData("docs/operations.md", "docs/volumes.md")]
    [InlineData("docs/operations.md until Look at a cluster", "docs/health.md", "docs/keys.md", "docs/linked.md")]
    public async Task The_commands_of_the_documents_work(params string[] pages)
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "a host of its own needs root");
        string root = AppContext.BaseDirectory;
        while (!File.Exists(Path.Combine(root, "Cluster.sln")))
        {
            root = Path.GetDirectoryName(root)!;
        }

        DirectoryInfo work = Directory.CreateTempSubdirectory("cairn-pages-");
        try
        {
            string script = Path.Combine(work.FullName, "script");
            await File.WriteAllTextAsync(script, PageScript.Of(root, pages));
            ProgramRun run = await CairnProgram.RunAsync(
                Path.Combine(AppContext.BaseDirectory, "Documentation/host"),
                [Path.GetDirectoryName(CairnProgram.PathOf("cairn"))!, root, work.FullName, script]);
            Assert.True(run.ExitCode == 0, $"{run.Error}\n{run.Output}");
        }
        finally
        {
            work.Delete(recursive: true);
        }
    }
}
